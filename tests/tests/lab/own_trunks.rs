//! Two servers that have a hand-made trunk between the addresses that their nodes advertise.

use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{CONTEXT, Host, Lab, all_objects, fed_node_binary};
use fed_tests::phone::{Phone, Transport};

use crate::runner::{Case, full, gate};
use crate::support::parties::hear_each_other;
use crate::support::{DEADLINE, append_config, no_channels};
use crate::topologies::{NAMED, PAIR, PLAIN};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&PAIR).once(a_trunk_by_address_and_the_federation_each_get_their_calls),
        gate(&PAIR).once(a_mark_from_a_foreign_address_is_a_strangers_request),
        full(&NAMED).once(a_trunk_by_user_name_works_between_named_nodes),
        full(&PLAIN).once(sites_join_with_a_trunk_that_registers).consuming(),
        full(&PLAIN)
            .once(sites_join_with_a_wizard_that_matches_a_network)
            .consuming(),
        full(&PAIR)
            .once(doctors_remedy_separates_trunks_that_share_an_address)
            .consuming(),
        full(&PAIR)
            .once(an_include_of_fed_trunk_works_until_it_hides_own_numbers)
            .consuming(),
    ]
}

#[derive(Clone, Copy)]
enum Style {
    Address,
    UserName,
    Registering,
    Wizard,
}

/// Gives both servers the trunk `old`. A 9 dials over it, and each number rings the own phone at the other end.
fn link(lab: &Lab, style: Style) -> Result<()> {
    for (host, other) in both_ways(lab) {
        let (sip, ip) = (other.sip(), other.ip);
        let endpoint = "[old]\ntype=endpoint\ncontext=from-old\nallow=ulaw\ndirect_media=no\naors=old\n";
        let account = "from_user=old\nauth=old\noutbound_auth=old\n[old]\ntype=auth\nusername=old\npassword=secret\n";
        let aor = format!("[old]\ntype=aor\ncontact=sip:{sip}\n");
        let (file, text) = match style {
            Style::Address => (
                "pjsip.conf",
                format!("{endpoint}{aor}[old]\ntype=identify\nendpoint=old\nmatch={ip}\n"),
            ),
            Style::UserName => ("pjsip.conf", format!("{endpoint}{account}{aor}")),
            Style::Registering => (
                "pjsip.conf",
                format!(
                    "{endpoint}{account}[old]\ntype=aor\nmax_contacts=1\nremove_existing=yes\n\
                     [old]\ntype=registration\noutbound_auth=old\nserver_uri=sip:{sip}\nclient_uri=sip:old@{sip}\n"
                ),
            ),
            Style::Wizard => (
                "pjsip_wizard.conf",
                format!(
                    "[old]\ntype=wizard\nremote_hosts={sip}\nidentify/match=10.77.0.8/29\nendpoint/context=from-old\n\
                     endpoint/allow=ulaw\nendpoint/direct_media=no\n"
                ),
            ),
        };
        append_config(lab, host, file, &text)?;
        let dialplan = format!(
            "[{CONTEXT}](+)\nexten => _9X.,1,Dial(PJSIP/${{EXTEN:1}}@old,20)\n\
             [old-numbers]\nexten => _X.,1,Dial(PJSIP/{},20)\n[from-old]\ninclude => old-numbers\n",
            own_phone(host)
        );
        append_config(lab, host, "extensions.conf", &dialplan)?;
        host.asterisk.cli("module reload res_pjsip.so")?;
        host.asterisk.cli("dialplan reload")?;
    }
    Ok(())
}

fn both_ways(lab: &Lab) -> [(&Host, &Host); 2] {
    [(&lab.hosts[0], &lab.hosts[1]), (&lab.hosts[1], &lab.hosts[0])]
}

fn own_phone(host: &Host) -> String {
    host.name.replace('h', "static")
}

/// Places one call, which must arrive on `endpoint` and carry audio both ways.
fn talk((caller, from): (&Phone, &Host), dialled: &str, (callee, to): (&Phone, &Host), endpoint: &str) -> Result<()> {
    let mut call = caller.call(from.sip(), dialled)?;
    call.wait_answer(DEADLINE)
        .with_context(|| format!("{dialled} from {} over {endpoint}", from.name))?;
    let incoming = callee.incoming(DEADLINE)?;
    hear_each_other((caller, call.rtp()), (callee, incoming.rtp()))?;
    let channels = to.asterisk.channels()?;
    let is_there = |channel: &String| channel.contains(&format!("PJSIP/{endpoint}"));
    ensure!(channels.iter().any(is_there), "not on {endpoint}: {channels:?}");
    call.hang_up()?;
    no_channels(&[from, to])
}

fn old_trunk_works(lab: &Lab) -> Result<()> {
    let phone = |host: &Host| -> Result<Phone> {
        let phone = lab.phone_of(&own_phone(host), Transport::Udp)?;
        phone.register(host.sip()).map(|_| phone)
    };
    let ([first, second], (one, other)) = ([phone(&lab.hosts[0])?, phone(&lab.hosts[1])?], both_ways(lab)[0]);
    talk((&first, one), "9911", (&second, other), "old-")?;
    talk((&second, other), "9911", (&first, one), "old-")?;
    first.unregister(one.sip())?;
    second.unregister(other.sip()).map(drop)
}

fn federation_works(lab: &Lab, endpoint: &str) -> Result<()> {
    let user = |at: usize| -> Result<(Phone, String)> {
        let (id, number) = (lab.name("user"), lab.number());
        lab.add_user(at, &id, &["--number", &number])?;
        Ok((lab.registered(&id, Transport::Udp, at)?, number))
    };
    let (users, hosts) = ([user(0)?, user(1)?], &lab.hosts);
    for (from, to) in [(0, 1), (1, 0)] {
        let (callee, number) = &users[to];
        for dialled in [number, &format!("7{}", callee.id())] {
            talk((&users[from].0, &hosts[from]), dialled, (callee, &hosts[to]), endpoint)?;
        }
    }
    Ok(())
}

/// The grade of `doctor`'s check of trunks, what it has seen, and its remedy.
fn diagnosis(host: &Host) -> Result<[String; 3]> {
    let report: serde_json::Value = serde_json::from_slice(&host.node()?.try_run(&["-o", "json", "doctor"])?.stdout)?;
    let mut rows = all_objects(&report["checks"]).into_iter();
    let row = rows.find(|row| row["check"] == "trunks between the servers");
    let row = row.with_context(|| report.to_string())?;
    Ok(["grade", "seen", "mend"].map(|field| row[field].as_str().unwrap_or_default().to_owned()))
}

fn doctor_fails(host: &Host, cause: &str, remedy: &str) -> Result<()> {
    let [grade, seen, mend] = diagnosis(host)?;
    let is_named = grade == "fail" && seen.contains(cause) && mend.starts_with(remedy);
    ensure!(is_named, "at {}: {grade}: {seen}: {mend}", host.name);
    Ok(())
}

fn doctor_passes(host: &Host) -> Result<()> {
    let found = diagnosis(host)?;
    ensure!(found[0] == "ok", "at {}: {found:?}", host.name);
    Ok(())
}

fn both_work(lab: &Lab) -> Result<()> {
    federation_works(lab, "fed-node-")?;
    old_trunk_works(lab)
}

/// Waits until each Asterisk identifies the other by its mark alone, or by its address alone.
fn wait_identified(lab: &Lab, by_mark: bool) -> Result<()> {
    both_ways(lab).into_iter().try_for_each(|(host, other)| {
        eventually(DEADLINE, || {
            let shown = host.asterisk.cli("pjsip show identifies like fed-node")?;
            let found = (shown.contains("fed-from-"), shown.contains(&other.ip.to_string()));
            ensure!(found == (by_mark, !by_mark), "at {}: {shown}", host.name);
            Ok(())
        })
    })
}

fn native_nodes(lab: &Lab) -> Result<usize> {
    let nodes = lab.hosts[0].node()?.run(&["node", "list", "-o", "json"])?;
    Ok(nodes.matches("native_legs").count() - nodes.matches("native_legs:").count())
}

fn restart_asterisk(host: &mut Host) -> Result<()> {
    host.asterisk.kill()?;
    host.restart_asterisk()
}

fn edit(host: &Host, file: &str, old: &str, new: &str) -> Result<()> {
    let path = host.asterisk.etc().join(file);
    let text = fs::read_to_string(&path)?;
    ensure!(text.contains(old), "{file} lacks {old}");
    Ok(fs::write(path, text.replace(old, new))?)
}

/// As an Asterisk that was started with the stanzas of an earlier release.
fn start_without_the_order(lab: &mut Lab) -> Result<()> {
    for host in &mut lab.hosts {
        edit(
            host,
            "pjsip.conf",
            "endpoint_identifier_order=header,ip,username,anonymous\n",
            "",
        )?;
        restart_asterisk(host)?;
    }
    lab.wait_healthy(DEADLINE)?;
    wait_identified(lab, false)
}

fn write_stanzas(host: &Host) -> Result<()> {
    host.node()?.run(&["asterisk-config", "--write"]).map(drop)
}

fn is_registered(host: &Host) -> Result<()> {
    eventually(DEADLINE, || {
        let shown = host.asterisk.cli("pjsip show registrations")?;
        ensure!(shown.contains(" Registered"), "at {}: {shown}", host.name);
        Ok(())
    })
}

/// Each Asterisk restarts once, the founder's first.
fn join(lab: &mut Lab) -> Result<()> {
    old_trunk_works(lab).context("before joining")?;
    lab.federate(&fed_node_binary()?)?;
    lab.hosts[0]
        .node()?
        .run(&["setting", "set", "dialplan_context", CONTEXT])?;
    lab.hosts.iter_mut().try_for_each(restart_asterisk)?;
    lab.wait_healthy(DEADLINE)?;
    wait_identified(lab, true)
}

fn a_trunk_by_address_and_the_federation_each_get_their_calls(lab: &mut Lab) -> Result<()> {
    link(lab, Style::Address)?;
    both_work(lab)
}

/// The trunk's dialplan would refuse it with 403, for want of a capability.
fn a_mark_from_a_foreign_address_is_a_strangers_request(lab: &mut Lab) -> Result<()> {
    wait_identified(lab, true)?;
    for host in &lab.hosts {
        let shown = host.asterisk.cli("pjsip show identifies like fed-node")?;
        let mark = shown.split([':', '@']).find(|word| word.starts_with("fed-from-"));
        let phone = lab.phone(mark.context("no mark")?, "none", Transport::Udp)?;
        let ended = phone.call(host.sip(), "ann~a")?.wait_refusal(DEADLINE)?;
        ensure!(ended.status == 401, "{} at {}", ended.status, host.name);
        ensure!(
            host.asterisk.log_lines("Not match Endpoint ACL")? > 0,
            "the mark was not read"
        );
    }
    Ok(())
}

fn a_trunk_by_user_name_works_between_named_nodes(lab: &mut Lab) -> Result<()> {
    link(lab, Style::UserName)?;
    both_work(lab)?;
    for host in &lab.hosts {
        doctor_passes(host)?;
    }
    for (host, other) in both_ways(lab) {
        let rejected = |ip| host.asterisk.log_lines(&format!("<sip:fed-node@{ip}>' failed for"));
        // `doctor` also probes its own Asterisk, which does not know it.
        ensure!(rejected(host.ip)? > 0, "{} logs no rejected probe", host.name);
        ensure!(
            rejected(other.ip)? == 0,
            "{} takes the probes of {} for a stranger's",
            host.name,
            other.name
        );
    }
    Ok(())
}

fn sites_join_with_a_trunk_that_registers(lab: &mut Lab) -> Result<()> {
    link(lab, Style::Registering)?;
    lab.hosts.iter().try_for_each(is_registered)?;
    join(lab)?;
    // Asterisk gives up for good after a 404.
    is_registered(&lab.hosts[1])?;
    both_work(lab)?;

    let host = &mut lab.hosts[0];
    host.node_mut()?.kill()?;
    restart_asterisk(host)?;
    is_registered(host)?;
    wait_identified(lab, true).context("from the standby configuration")?;
    old_trunk_works(lab)?;
    lab.hosts[0].restart_node()?;
    lab.wait_healthy(DEADLINE)?;
    both_work(lab)
}

fn sites_join_with_a_wizard_that_matches_a_network(lab: &mut Lab) -> Result<()> {
    link(lab, Style::Wizard)?;
    join(lab)?;
    both_work(lab)?;
    ensure!(native_nodes(lab)? == 2, "native legs are off");
    lab.hosts[0].node()?.run(&["check", "calls"])?;
    lab.hosts.iter().try_for_each(doctor_passes)
}

fn doctors_remedy_separates_trunks_that_share_an_address(lab: &mut Lab) -> Result<()> {
    let rewrite = "fed-node asterisk-config --write, then: systemctl restart asterisk";
    link(lab, Style::UserName)?;
    start_without_the_order(lab)?;
    for (host, other) in both_ways(lab) {
        doctor_fails(host, &format!("old is at the address of {}", other.name), rewrite)?;
        let identify = format!("[old]\ntype=identify\nendpoint=old\nmatch={}\n", other.ip);
        append_config(lab, host, "pjsip.conf", &identify)?;
        host.asterisk.cli("core reload")?;
        doctor_fails(host, &format!("old matches all calls from {}", other.name), rewrite)?;
    }
    wait_without_native_legs(lab)?;
    let checked = lab.hosts[0].node()?.try_run(&["check", "calls"])?;
    let said = String::from_utf8([checked.stdout, checked.stderr].concat())?;
    ensure!(
        said.contains("at h1, your own endpoint old matches") && !said.contains("allow SIP"),
        "{said}"
    );

    for host in &mut lab.hosts {
        write_stanzas(host)?;
        restart_asterisk(host)?;
    }
    lab.wait_healthy(DEADLINE)?;
    wait_identified(lab, true)?;
    lab.hosts.iter().try_for_each(doctor_passes)?;
    both_work(lab)?;

    let node = lab.hosts[0].node()?;
    node.run(&["setting", "set", "locate", "direct"])?;
    for host in &lab.hosts {
        eventually(DEADLINE, || {
            doctor_fails(host, "old matches", "fed-node setting unset locate")
        })?;
    }
    node.run(&["setting", "unset", "locate"])?;
    wait_identified(lab, true)?;
    lab.hosts.iter().try_for_each(doctor_passes)?;
    both_work(lab)
}

/// A leg that arrives on an own trunk could not be hooked later.
fn wait_without_native_legs(lab: &Lab) -> Result<()> {
    eventually(DEADLINE, || {
        ensure!(native_nodes(lab)? == 0, "native legs are on");
        Ok(())
    })
}

/// An upgraded server, whose Asterisk has only reloaded the new stanzas.
fn an_include_of_fed_trunk_works_until_it_hides_own_numbers(lab: &mut Lab) -> Result<()> {
    let (numbers, include) = ("include => old-numbers\n", "include => fed-trunk\n");
    let replace = |lab: &Lab, old: &str, new: &str| {
        lab.hosts.iter().try_for_each(|host| {
            edit(host, "extensions.conf", old, new)?;
            host.asterisk.cli("dialplan reload").map(drop)
        })
    };
    link(lab, Style::Address)?;
    start_without_the_order(lab)?;
    replace(lab, numbers, &format!("{numbers}{include}"))?;
    for host in &lab.hosts {
        doctor_fails(host, "old matches all calls", "fed-node asterisk-config").context("behind _X.")?;
        write_stanzas(host)?;
        host.asterisk.cli("core reload")?;
    }
    replace(lab, "[old-numbers]\nexten => _X.,", "[old-numbers]\nexten => 911,")?;
    wait_without_native_legs(lab)?;
    lab.hosts.iter().try_for_each(doctor_passes)?;
    // Asterisk 16 may choose either endpoint.
    federation_works(lab, "")?;

    lab.hosts.iter_mut().try_for_each(restart_asterisk)?;
    lab.wait_healthy(DEADLINE)?;
    wait_identified(lab, true)?;
    both_work(lab)?;
    replace(lab, &format!("{numbers}{include}"), &format!("{include}{numbers}"))?;
    for host in &lab.hosts {
        let remedy = "remove the include of fed-trunk from [from-old]";
        doctor_fails(host, "refuses the calls from [from-old] to [old-numbers]", remedy)?;
    }
    replace(lab, include, "")?;
    lab.hosts.iter().try_for_each(doctor_passes)?;
    old_trunk_works(lab)
}
