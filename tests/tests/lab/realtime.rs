//! Realtime provisioning. The office and the lab of `calls` each have a realtime server too.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Account, Host, Lab, Provisioning, Setup, Version};
use fed_tests::phone::{Behaviour, Phone, Transport};

use crate::runner::{Case, Slot, full, gate};
use crate::topologies::{Topology, realtime};

const DEADLINE: Duration = Duration::from_secs(40);

/// Asterisk 22 and 16, both with realtime provisioning.
static REALTIME: Topology = Topology {
    name: "realtime",
    start: || Lab::start_federated(&[Version::V22, Version::V16].map(|version| realtime(Setup::labelled(version)))),
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        on_each_host(
            gate(&REALTIME),
            devices_are_loaded_on_use_and_raise_events_after_a_reload,
        ),
        on_each_host(full(&REALTIME), a_changed_password_and_a_removal_apply_at_once),
        on_each_host(full(&REALTIME), profiles_apply_and_rejected_options_are_reported).owning("p0 p1"),
        on_each_host(full(&REALTIME), every_variable_of_a_profile_is_set).owning("v0 v1"),
        on_each_host(full(&REALTIME), message_counts_are_published_only_for_loaded_devices),
        on_each_host(gate(&REALTIME), only_asterisk_reads_the_file_and_logs_no_digest),
        on_each_host(full(&REALTIME), phones_register_and_call_without_fed_node),
        on_each_host(
            full(&REALTIME),
            switching_in_either_direction_keeps_registrations_and_lamps,
        )
        .consuming(),
    ]
}

fn on_each_host(slot: Slot, body: impl Fn(&mut Lab, usize) -> Result<()> + Send + Sync + 'static) -> Case {
    slot.adapt(body, |lab, body| {
        (0..2).try_for_each(|at| body(lab, at).with_context(|| format!("at h{}", at + 1)))
    })
}

fn command(host: &Host, words: &str) -> Result<String> {
    host.node()?.run(&Vec::from_iter(words.split(' ')))
}

fn wait_for_output(host: &Host, words: &str, text: &str) -> Result<()> {
    eventually(DEADLINE, || {
        let output = host.node()?.try_run(&Vec::from_iter(words.split(' ')))?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(printed.contains(text), "no {text:?} in `{words}`: {printed}");
        Ok(())
    })
}

/// Adds a user with the number `3<id>`.
fn add(lab: &Lab, at: usize, case: usize) -> Result<Phone> {
    let id = format!("2{case}{at}");
    lab.add_user(at, &id, &["--number", &format!("3{id}")])?;
    lab.phone_of(&id, Transport::Udp)
}

fn call(caller: &Phone, host: &Host, callee: &Phone) -> Result<()> {
    let mut call = caller.call(host.sip(), &format!("3{}", callee.id()))?;
    call.wait_answer(DEADLINE)
        .with_context(|| format!("calling {} at {}", callee.id(), host.name))?;
    let incoming = callee.incoming(DEADLINE)?;
    call.hang_up()?;
    incoming.wait_hang_up(DEADLINE).map(drop)
}

fn is_loaded(host: &Host, phone: &Phone) -> Result<bool> {
    let (status, _) = host.asterisk.ari("GET", &format!("/endpoints/PJSIP/{}", phone.id()))?;
    ensure!(matches!(status, 200 | 404), "the endpoint at {}: {status}", host.name);
    Ok(status == 200)
}

fn stale_routes(host: &Host) -> Result<u64> {
    let (_, page) = fed_tests::lab::http_request(&host.namespace, 7402, "GET", "/metrics", None)?;
    let count = page
        .lines()
        .find_map(|line| line.strip_prefix("fed_node_stale_routes_total "));
    Ok(count.context("no counter of stale routes")?.parse()?)
}

fn has_contact(host: &Host, phone: &Phone) -> Result<bool> {
    Ok(host.asterisk.contacts()?.iter().any(|(id, _)| id == phone.id()))
}

fn wait_for_no_contact(host: &Host, phone: &Phone) -> Result<()> {
    eventually(DEADLINE, || {
        ensure!(!has_contact(host, phone)?, "{} still has the contact", host.name);
        Ok(())
    })
}

/// Stops Asterisk cleanly, so that it saves its latest contacts.
fn restart(host: &mut Host) -> Result<()> {
    host.asterisk.process()?.stop(DEADLINE)?;
    host.restart_asterisk()
}

fn devices_are_loaded_on_use_and_raise_events_after_a_reload(lab: &mut Lab, at: usize) -> Result<()> {
    let (caller, phone) = (add(lab, at, 0)?, add(lab, at, 1)?);
    let (host, other) = (&lab.hosts[at], &lab.hosts[1 - at]);
    lab.register(&phone, at)?;
    ensure!(is_loaded(host, &phone)?, "not loaded where it registered");
    ensure!(!is_loaded(other, &phone)?, "loaded at {} without use", other.name);
    // Only a node that routes from an unconfirmed replica looks for a remote callee locally, which loads the device.
    let before = stale_routes(other)?;
    call(&caller, other, &phone)?;
    let (loaded, stale) = (is_loaded(other, &phone)?, stale_routes(other)? > before);
    ensure!(!loaded || stale, "the call loaded its callee at {}", other.name);
    lab.register(&phone, 1 - at).context("moving")?;
    wait_for_no_contact(host, &phone)?;
    host.asterisk.cli("module reload res_pjsip.so")?;
    lab.register(&phone, at).context("returning")?;
    ensure!(
        !host.node()?.said()?.contains("reloading res_pjsip"),
        "tracking needed a repair"
    );
    eventually(DEADLINE, || lab.expect_no_drift(2))
}

fn a_changed_password_and_a_removal_apply_at_once(lab: &mut Lab, at: usize) -> Result<()> {
    let (host, old) = (&lab.hosts[at], add(lab, at, 2)?);
    lab.register(&old, at)?;
    host.node()?
        .run_with_input(&["device", "set", old.id(), "--password-stdin"], "another-password")?;
    ensure!(old.register(host.sip()).is_err(), "the old password works");
    let new = lab.phone(old.id(), "another-password", Transport::Udp)?;
    new.register(host.sip())?;
    command(host, &format!("user remove {} --yes", new.id()))?;
    ensure!(new.register(host.sip()).is_err(), "a removed device registers");
    wait_for_no_contact(host, &new)?;
    host.asterisk.cli("module reload res_pjsip.so")?;
    lab.register(&add(lab, at, 2)?, at).context("added again").map(drop)
}

fn profiles_apply_and_rejected_options_are_reported(lab: &mut Lab, at: usize) -> Result<()> {
    let (host, phone) = (&lab.hosts[at], add(lab, at, 3)?);
    let id = phone.id();
    command(
        host,
        &format!("profile add p{at} --set deny=0.0.0.0/0 --set permit=192.0.2.0/24"),
    )?;
    command(host, &format!("device set {id} --profile p{at}"))?;
    ensure!(phone.register(host.sip()).is_err(), "the ACL is ignored");
    command(host, &format!("profile set p{at} --set permit={}", lab.phones_ip()))?;
    lab.register(&phone, at)?;
    let before = phone.questions();
    // Asterisk 16 has no tenantid. The command may fail for that reason, after making the change.
    let change = format!("profile set p{at} --set aor.qualify_frequency=1 --set tenantid=a --set set_var=A=1;B=2");
    wait_for_output(host, &change, "")?;
    if lab.hosts[1].asterisk.version().number() == 16 {
        wait_for_output(&lab.hosts[1], "status", "does not accept tenantid")?;
    }
    eventually(DEADLINE, || {
        ensure!(phone.questions() > before + 2, "the phone is not qualified");
        Ok(())
    })?;
    command(host, &format!("user remove {id} --yes")).map(drop)
}

fn every_variable_of_a_profile_is_set(lab: &mut Lab, at: usize) -> Result<()> {
    let (host, caller, callee) = (&lab.hosts[at], add(lab, at, 90)?, add(lab, at, 91)?);
    let variables = ["FIRST=a,(b", "EMPTY=", "CHANNEL(language)=de", "__LAST=[x=y"];
    command(
        host,
        &format!("profile add v{at} --set set_var={}", variables.join(";")),
    )?;
    command(host, &format!("device set {} --profile v{at}", caller.id()))?;
    lab.register(&callee, at)?;
    let mut call = caller.call(host.sip(), &format!("3{}", callee.id()))?;
    call.wait_answer(DEADLINE)?;
    let channels = host.asterisk.cli("core show channels concise")?;
    let is_callers = |name: &&str| name.starts_with(&format!("PJSIP/{}-", caller.id()));
    let channel = channels.split(['!', '\n']).find(is_callers).context("no channel")?;
    let shown = host.asterisk.cli(&format!("core show channel {channel}"))?;
    call.hang_up()?;
    for variable in ["FIRST=a,(b\n", "EMPTY=\n", "Language: de\n", "LAST=[x=y\n"] {
        ensure!(shown.contains(variable), "no {variable:?} in {shown}");
    }
    eventually(DEADLINE, || command(host, "drift"))?;
    command(host, &format!("user remove {} --yes", caller.id())).map(drop)
}

fn leave_messages(caller: &Phone, host: &Host, owners: &[Phone]) -> Result<()> {
    let calls = owners
        .iter()
        .map(|owner| caller.call(host.sip(), &format!("3{}", owner.id())));
    let mut calls = calls.collect::<Result<Vec<_>>>()?;
    calls
        .iter_mut()
        .try_for_each(|call| call.wait_answer(DEADLINE).map(drop))?;
    let mut enough = Vec::new();
    for call in &calls {
        call.rtp().wait_prompt("beep", DEADLINE)?;
        enough.push(call.rtp().sent() + 75);
    }
    calls.iter_mut().zip(enough).try_for_each(|(call, enough)| {
        eventually(DEADLINE, || {
            (call.rtp().sent() >= enough)
                .then_some(())
                .context("the phone is silent")
        })?;
        call.hang_up()
    })
}

fn message_counts_are_published_only_for_loaded_devices(lab: &mut Lab, at: usize) -> Result<()> {
    let (caller, id) = (add(lab, at, 7)?, format!("28{at}"));
    lab.add_user(at, &id, &["--number", &format!("3{id}"), "--mailbox", "1"])?;
    let phone = lab.phone_of(&id, Transport::Udp)?;
    let (host, other) = (&lab.hosts[at], &lab.hosts[1 - at]);
    leave_messages(&caller, other, std::slice::from_ref(&phone))?;
    let lamp = phone.subscribe(other.sip(), "message-summary", &id)?;
    lamp.wait_for("Voice-Message: 1/0", DEADLINE)?;

    // Asterisk has a topic for each mailbox that was published.
    let is_known = |host: &Host| anyhow::Ok(host.asterisk.cli("stasis show topics")?.contains(&format!("/{id}@fed")));
    ensure!(is_known(other)? && !is_known(host)?, "published without a device");
    // That count is now older than the device's first use here.
    lab.register(&phone, at)?;
    phone.wait_request("NOTIFY", "Voice-Message: 1/0", DEADLINE)?;
    let lamp = phone.subscribe(host.sip(), "message-summary", &id)?;
    lamp.wait_for("Voice-Message: 1/0", DEADLINE).map(drop)
}

fn only_asterisk_reads_the_file_and_logs_no_digest(lab: &mut Lab, at: usize) -> Result<()> {
    let host = &mut lab.hosts[at];
    let account = fs::metadata(format!("/proc/{}", host.asterisk.process()?.pid()))?;
    ensure!(account.uid() != 0, "Asterisk runs as root");
    for (name, mode) in [
        ("", 0o2750),
        ("devices.db", 0o640),
        ("devices.db-wal", 0o640),
        ("devices.db-shm", 0o660),
    ] {
        let file = host.asterisk.realtime_folder().join(name).metadata()?;
        ensure!(
            (file.uid(), file.gid(), file.mode() & 0o7777) == (Account::FED_NODE.uid, account.gid(), mode),
            "{name}: {file:?}"
        );
    }
    eventually(DEADLINE, || {
        let (status, _) = host
            .asterisk
            .ari("GET", "/asterisk/config/dynamic/res_pjsip/auth/fed-publisher")?;
        ensure!(status == 200, "no auth has been pushed");
        Ok(())
    })?;
    ensure!(host.asterisk.log_lines("md5_cred")? == 0, "a digest was logged");
    wait_for_output(host, "doctor --all", "ok    provisioning")
}

fn phones_register_and_call_without_fed_node(lab: &mut Lab, at: usize) -> Result<()> {
    let (early, late) = (add(lab, at, 4)?, add(lab, at, 5)?);
    let host = &mut lab.hosts[at];
    host.node_mut()?.process()?.pause()?;
    let registered = early.register(host.sip()).context("with a frozen node");
    host.node_mut()?.kill()?;
    restart(host)?;
    let called = late.register(host.sip()).and_then(|_| call(&early, host, &late));
    host.restart_node()?;
    registered.and(called)?;
    for phone in [&early, &late] {
        eventually(DEADLINE, || {
            lab.hosts[1 - at].expect_located(phone.id(), &lab.hosts[at])
        })?;
    }
    lab.wait_healthy(DEADLINE)
}

fn switching_in_either_direction_keeps_registrations_and_lamps(lab: &mut Lab, at: usize) -> Result<()> {
    let phone = add(lab, at, 6)?;
    lab.register(&phone, at)?;
    // More than the tracker lists at once.
    let mut owners = Vec::new();
    for id in (0..9).map(|count| format!("29{count}{at}")) {
        lab.add_user(at, &id, &["--number", &format!("3{id}"), "--mailbox", "1"])?;
        let owner = lab.phone_of(&id, Transport::Udp)?;
        owner.behave(Behaviour::Refuse(486));
        lab.register(&owner, at)?;
        owners.push(owner);
    }
    for mode in [Provisioning::Push, Provisioning::Realtime] {
        let host = &mut lab.hosts[at];
        let report = host.install_provisioning(mode)?;
        ensure!(report.contains("restart Asterisk"), "{report}");
        let again = command(host, "asterisk-config --write")?;
        ensure!(!again.contains("written"), "the mode is not kept: {again}");
        wait_for_output(host, "doctor", &format!("{} is installed, but", mode.name()))?;
        restart(host)?;
        lab.wait_healthy(DEADLINE)?;
        let (host, other) = (&lab.hosts[at], &lab.hosts[1 - at]);
        eventually(DEADLINE, || other.expect_located(phone.id(), host)).context(mode.name())?;
        let exists = host.asterisk.realtime_folder().join("devices.db").exists();
        ensure!(
            exists == (mode == Provisioning::Realtime),
            "{mode:?}: the file exists: {exists}"
        );
    }
    leave_messages(&phone, &lab.hosts[at], &owners)?;
    for owner in &owners {
        owner
            .wait_request("NOTIFY", "Voice-Message: 1/0", DEADLINE)
            .context(owner.id().to_owned())?;
    }
    Ok(())
}
