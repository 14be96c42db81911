//! `check calls`, `doctor`, `where` and `setup`.

mod causes;
mod database;
mod exam;
mod experience;
pub(crate) mod setup;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, all_objects, run};
use fed_tests::phone::Transport;
use serde_json::Value;

use crate::runner::{Case, at_edge, full, gate, stress};
use crate::support::office::{add, ringing_user, takes};
use crate::support::{DEADLINE, Roles};
use crate::topologies::{EMPTY, OFFICE, PAIR};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).once(test_calls_pass_and_leave_nothing_and_blocked_audio_is_named),
        at_edge().once(test_calls_pass_and_leave_nothing_and_blocked_audio_is_named),
        full(&PAIR).once(test_calls_pass_over_encrypted_trunks).consuming(),
        full(&PAIR)
            .once(test_calls_use_a_codec_that_has_a_tone)
            .owning("trunk_codecs"),
        gate(&OFFICE).serial(a_server_that_cannot_write_queues_hosts_none),
        gate(&OFFICE).serial(where_says_why_a_phone_was_refused),
        full(&exam::EXAM).once(exam::each_fault_of_calls_is_named).consuming(),
        full(&exam::EXAM)
            .once(exam::each_fault_of_the_installation_is_named)
            .consuming(),
        full(&exam::EXAM)
            .once(causes::the_cause_is_named_and_not_its_effects)
            .consuming(),
        gate(&experience::OBSERVED)
            .once(experience::an_ordinary_office_has_no_finding_and_a_refusing_provider_shows_in_every_tool)
            .consuming(),
        stress(&experience::OBSERVED)
            .once(experience::a_busy_office_has_no_finding)
            .consuming(),
        full(&experience::OBSERVED)
            .once(experience::muted_listeners_are_no_finding_and_a_provider_that_takes_no_number_is_one)
            .consuming(),
        gate(&OFFICE).both(experience::a_phone_hears_its_echo_and_is_tested_on_request),
        at_edge().far(experience::a_phone_hears_its_echo_and_is_tested_on_request),
        full(&experience::OBSERVED)
            .once(experience::phones_that_do_not_respond_or_send_no_audio_are_named)
            .consuming(),
        full(&experience::OBSERVED)
            .once(experience::a_trunk_that_cannot_register_is_named_with_asterisks_words)
            .consuming(),
        full(&experience::OBSERVED)
            .once(experience::a_replica_behind_a_tunnel_that_drops_large_packets_is_named)
            .consuming(),
        full(&EMPTY)
            .once(setup::a_server_that_the_leader_cannot_reach_stops_first_and_ipv6_alone_is_enough)
            .consuming(),
        full(&database::ONLY_TABLES)
            .once(database::a_pbx_with_endpoints_only_in_tables_joins_and_keeps_its_tables)
            .consuming(),
        full(&EMPTY)
            .once(setup::a_pbx_in_roots_folder_is_set_up_in_one_run_and_gets_its_files_back)
            .consuming(),
        full(&EMPTY)
            .once(setup::three_servers_need_one_command_each)
            .consuming(),
    ]
}

/// The exit code and the output of a command.
fn outcome(host: &Host, line: &str) -> Result<(i32, String)> {
    let output = host.node()?.try_run(&Vec::from_iter(line.split(' ')))?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok((output.status.code().context("killed")?, text))
}

fn is_green(check: &Value, servers: usize) -> Result<()> {
    let calls = all_objects(&check["calls"]);
    let works = |call: &&Value| {
        ["signalling", "audio_out", "audio_back", "keys"]
            .iter()
            .all(|part| call[part] == true)
    };
    let is_whole = calls.len() == servers * (servers - 1) && all_objects(&check["servers"]).len() == servers;
    ensure!(
        is_whole && calls.iter().all(works) && all_objects(&check["problems"]).is_empty(),
        "{check}"
    );
    Ok(())
}

fn test_calls_pass_and_leave_nothing_and_blocked_audio_is_named(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.third, "")?);
    let since = std::time::UNIX_EPOCH.elapsed()?.as_secs();
    let started = std::time::Instant::now();
    let check = t.near.node()?.json(&["check", "calls"])?;
    println!("check calls took {:.1?}", started.elapsed());
    is_green(&check, 3)?;
    for (server, host) in all_objects(&check["servers"]).into_iter().zip(&lab.hosts) {
        let hosted = if host.setup.edge { Value::Null } else { true.into() };
        ensure!(
            server["bridge"] == true
                && server["sound"] == true
                && server["queue"] == hosted
                && server["mailbox"] == hosted,
            "{server}"
        );
        ensure!(!host.asterisk.cli("queue show")?.contains("fed_check"));
        ensure!(!host.asterisk.cli("dialplan show fed-users")?.contains("fedcheck"));
    }
    ensure!(ann.phone.invites() + bob.phone.invites() == 0, "a phone rang");

    // The records of a later call show that those of the test calls would have arrived.
    ann.connect(&bob.number)?.hang_up()?;
    let query = format!("SELECT channel, caller_device, application FROM cdr WHERE started >= {since}");
    let records = eventually(DEADLINE, || {
        let records = t.near.node()?.run(&["sql", &query])?;
        ensure!(records.contains(&ann.id), "{records}");
        Ok(records)
    })?;
    ensure!(
        !records.contains("Local/") && !records.contains("AGI") && !records.contains("Hangup"),
        "{records}"
    );

    t.far
        .namespace
        .drop_incoming(&format!("ip saddr {} udp dport 10000-20000", t.near.ip))?;
    let (code, text) = outcome(t.third, "check calls h1 h2")?;
    t.far.namespace.accept_incoming()?;
    ensure!(
        code == 10 && text.matches("FAIL  ").count() >= 1 && !text.contains("h3"),
        "{text}"
    );
    ensure!(
        text.contains("RTP from h1 does not reach h2") && text.matches("fix:").count() == 1,
        "{text}"
    );
    let (code, text) = outcome(t.near, "check calls h9")?;
    ensure!(code == 3 && text.contains("no node"), "{code}: {text}");
    Ok(())
}

fn test_calls_pass_over_encrypted_trunks(lab: &mut Lab) -> Result<()> {
    let node = lab.hosts[0].node()?;
    eventually(DEADLINE, || node.run(&["setting", "set", "trunk_encryption", "on"]))?;
    for host in &lab.hosts {
        crate::support::office::shows(host, "pjsip show transports", "fed-tls")?;
    }
    node.run(&["drift"])?;
    is_green(&node.json(&["check", "calls"])?, 2)?;
    lab.hosts[1].asterisk.cli("module unload -f res_srtp.so")?;
    let (code, text) = outcome(&lab.hosts[1], "doctor")?;
    ensure!(code == 10 && text.contains("res_srtp.so is not running"), "{text}");
    Ok(())
}

fn test_calls_use_a_codec_that_has_a_tone(lab: &mut Lab) -> Result<()> {
    let node = lab.hosts[0].node()?;
    node.run(&["setting", "set", "trunk_codecs", "g729,ulaw"])?;
    is_green(&node.json(&["check", "calls"])?, 2)?;
    node.run(&["setting", "set", "trunk_codecs", "g729"])?;
    let (code, text) = outcome(&lab.hosts[0], "check calls")?;
    ensure!(code == 9 && text.contains("cannot generate the test tone"), "{text}");
    Ok(())
}

/// As after `make install`, where Asterisk's folder is root's.
fn a_server_that_cannot_write_queues_hosts_none(t: &Roles<'_>) -> Result<()> {
    let (ann, agent) = (t.user("ann", t.far, "")?, ringing_user(t, "agent", t.near)?);
    let (etc, account) = (t.far.asterisk.etc(), t.far.asterisk.account());
    let shell = |script: &str| run("sh", &["-ec", &format!("cd {}; {script}", etc.display())]);
    shell("rm -f fed-queues.conf; chown root .; chmod 755 .")?;
    let result = (|| {
        let (name, number) = add(t, "queue", &format!("--member {} --node {}", agent.id, t.far.name))?;
        let mut call = ann.connect(&number)?;
        takes(&agent, &call, &ann)?;
        call.hang_up()?;
        let (code, text) = outcome(t.near, "doctor")?;
        ensure!(
            code == 10 && text.contains(&format!("{} cannot run queues", t.far.name)),
            "{text}"
        );

        t.far.node()?.run(&["asterisk-config", "--write"])?;
        eventually(DEADLINE, || {
            let route = t.run(&format!("route {number} --from {} --explain", ann.id))?;
            ensure!(route.contains(&format!("is hosted at {}", t.far.name)), "{route}");
            Ok(())
        })?;
        takes(&agent, &ann.connect(&number)?, &ann)?;
        t.run(&format!("queue remove {name} --yes")).map(drop)
    })();
    shell(&format!("chown {}:{} . fed-*.conf", account.uid, account.gid))?;
    result
}

fn where_says_why_a_phone_was_refused(t: &Roles<'_>) -> Result<()> {
    let mut bob = t.offline_user("bob", "")?;
    let says = |expected: &str| {
        eventually(DEADLINE, || {
            let text = t.run(&format!("where {}", bob.number))?;
            ensure!(text.contains(expected), "{text}");
            Ok(())
        })
    };
    let from = format!("from {}", t.lab.phones_ip());
    for (account, reason) in [(&bob.id, "wrong password"), (&bob.number, "that is no device id")] {
        let phone = t.lab.phone(account, "mistyped", Transport::Udp)?;
        ensure!(phone.register(t.far.sip()).is_err());
        says(&format!("{} refused {account} {from}", t.far.name))?;
        says(reason)?;
    }
    t.register(&mut bob, t.far)?;
    ensure!(!t.run(&format!("where {}", bob.id))?.contains("refused"));
    Ok(())
}
