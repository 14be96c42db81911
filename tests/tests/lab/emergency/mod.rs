//! An emergency call gets through if any trunk that could carry it works.

mod effects;
mod features;
mod removal;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, Provisioning};
use fed_tests::machine::Stolen;
use fed_tests::phone::{Behaviour, Call, Incoming};

use crate::runner::{Case, gate};
use crate::support::carrier::{PASSWORD, Public, Scripted, contains, has_global, password, reaches, refused, talk};
use crate::support::{DEADLINE, Roles, User, append_config, kill_server, no_channels, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).both(a_silent_or_stalled_provider_is_left_and_a_slow_one_is_called_again),
        gate(&OFFICE).both(a_trunk_that_ignores_probes_is_tried_last),
        gate(&OFFICE).both(a_call_waits_for_a_trunk_that_is_still_being_loaded),
        gate(&OFFICE).once(a_relay_without_its_trunk_lets_other_trunks_go_first_and_then_waits),
        gate(&OFFICE).both(a_starting_server_leaves_other_numbers_to_the_own_dialplan),
        gate(&OFFICE)
            .once(an_iax2_trunk_whose_probe_has_failed_is_still_called)
            .owning("mute-iax sos-iax"),
        gate(&OFFICE)
            .once(features::with_every_feature_on_the_call_its_alerts_and_the_call_back_get_through)
            .consuming(),
        gate(&OFFICE).both(doctor_has_asterisk_try_the_standby_configuration),
        gate(&OFFICE).once(a_restarted_asterisk_carries_the_first_emergency_call_that_it_authenticates),
        gate(&OFFICE).once(a_relayed_call_waits_for_the_server_of_its_trunk),
        gate(&OFFICE).once(a_dead_server_costs_two_seconds_and_then_none),
        gate(&OFFICE)
            .once(servers_that_restart_without_any_fed_node_carry_emergency_calls)
            .consuming(),
        gate(&OFFICE)
            .once(removal::a_removed_server_carries_emergency_calls_until_it_learns_and_never_registers_again)
            .consuming(),
    ]
}

/// The setting `emergency_progress_timeout` in these cases.
const PROGRESS: Duration = Duration::from_secs(4);
const SILENCE: Duration = Duration::from_secs(2);
/// Makes fed-node seem to die just after it has connected, which delays the standby loader by several seconds.
const LATE_LOADER: &str = "[globals]\nFED_NODE_OWNER=${EPOCH} died\n";

/// Adds a route over these trunks for a new emergency number, and returns the number.
pub(crate) fn route(t: &Roles<'_>, trunks: &[&str]) -> Result<String> {
    // The two roles of a case share the setting.
    static SETTING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let number = format!("9{}", t.number());
    {
        let _turn = SETTING.lock();
        t.lab
            .own(&format!("{number} emergency_numbers emergency_progress_timeout"));
        let numbers = Vec::from_iter(t.lab.owned().into_iter().filter(|name| name.starts_with('9')));
        t.run(&format!("setting set emergency_numbers 112,{}", numbers.join(",")))?;
    }
    t.run(&format!(
        "setting set emergency_progress_timeout {}",
        PROGRESS.as_secs()
    ))?;
    let flags: Vec<_> = trunks.iter().map(|trunk| format!("--trunk {trunk}")).collect();
    t.run(&format!(
        "outbound-route add {number} --pattern {number} {}",
        flags.join(" ")
    ))?;
    for host in &t.lab.hosts {
        has_global(host, &format!("FED_SOS_{number}"), trunks[0])?;
    }
    Ok(number)
}

fn converse(mut call: Call, caller: &User, incoming: &Incoming, provider: &Scripted) -> Result<()> {
    call.wait_answer(DEADLINE)?;
    call.rtp().wait_voice(&provider.phone, DEADLINE)?;
    incoming.rtp().wait_voice(&caller.phone, DEADLINE)?;
    call.hang_up()?;
    incoming.wait_hang_up(DEADLINE).map(drop)
}

/// Waits until no timer of an emergency call runs at the server.
fn timers_end(host: &Host) -> Result<()> {
    eventually(DEADLINE, || {
        let channels = host.asterisk.cli("core show channels concise")?;
        ensure!(!channels.contains("fed-emergency-timer"), "{channels}");
        Ok(())
    })
}

fn a_silent_or_stalled_provider_is_left_and_a_slow_one_is_called_again(t: &Roles<'_>) -> Result<()> {
    let (first, second) = (Scripted::new(t, &[t.near], "")?, Scripted::new(t, &[t.near], "")?);
    let number = route(t, &[&first.trunk, &second.trunk])?;
    // Asterisk repeats an INVITE that got no response, and the phone must still know it.
    let mut ignored = Vec::new();
    for (caller, place) in [
        (t.user("ann", t.near, "")?, "local"),
        (t.user("bob", t.far, "")?, "relayed"),
    ] {
        for (behaviour, least, most) in [
            (Behaviour::Ignore, Duration::from_secs(1), SILENCE),
            (Behaviour::Stall, PROGRESS - Duration::from_millis(500), PROGRESS),
        ] {
            first.phone.behave(behaviour);
            second.phone.behave(Behaviour::Answer);
            let (stolen, call) = (Stolen::from_now(), caller.call(&number)?);
            let failed = first.phone.incoming(DEADLINE)?;
            let taken = second
                .phone
                .incoming(3 * most)
                .with_context(|| format!("{place}, {behaviour:?}"))?;
            let lost = taken.at - failed.at;
            println!("    {place}, {behaviour:?}: the next trunk after {lost:.1?}");
            ensure!(
                least <= lost && lost <= most + stolen.so_far(),
                "{place}, {behaviour:?}: {lost:?}"
            );
            if behaviour == Behaviour::Stall {
                failed.wait_cancel(DEADLINE)?;
            }
            converse(call, &caller, &taken, &second)?;
            ignored.push(failed);
        }

        second.phone.behave(Behaviour::Refuse(503));
        for behaviour in [Behaviour::Ignore, Behaviour::Stall] {
            first.phone.behave(behaviour);
            let (call, failed) = (caller.call(&number)?, first.phone.incoming(DEADLINE)?);
            if behaviour == Behaviour::Stall {
                failed.wait_cancel(DEADLINE)?;
            }
            second.phone.incoming(DEADLINE)?;
            let again = first
                .phone
                .incoming(DEADLINE)
                .with_context(|| format!("{place}, {behaviour:?}: no second attempt"))?;
            again.answer()?;
            converse(call, &caller, &again, &first)?;
            ignored.push(failed);
        }

        first.phone.behave(Behaviour::Ring);
        let (before, call) = (second.phone.invites(), caller.call(&number)?);
        let ringing = first.phone.incoming(DEADLINE)?;
        [t.near, t.far].into_iter().try_for_each(timers_end)?;
        ringing.answer()?;
        converse(call, &caller, &ringing, &first)?;
        ensure!(second.phone.invites() == before, "{place}: a ringing call was given up");
    }
    Ok(())
}

fn a_trunk_that_ignores_probes_is_tried_last(t: &Roles<'_>) -> Result<()> {
    let (first, second) = (Scripted::new(t, &[t.near], "")?, Scripted::new(t, &[t.near], "")?);
    first.phone.ignore_options();
    t.run(&format!("provider set {} --qualify 10", first.trunk))?;
    let (number, ann, bob) = (
        route(t, &[&first.trunk, &second.trunk])?,
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
    );
    reaches(t, &first.trunk, "unreachable")?;
    talk(ann.call(&number)?, &ann.phone, &second.phone)?;
    ensure!(first.phone.invites() == 0, "the trunk that looks down came first");
    second.phone.behave(Behaviour::Refuse(503));
    for caller in [&ann, &bob] {
        talk(caller.call(&number)?, &caller.phone, &first.phone)?;
    }
    Ok(())
}

fn an_iax2_trunk_whose_probe_has_failed_is_still_called(lab: &mut Lab) -> Result<()> {
    let (t, public, carrier) = (&Roles::new(lab, 0, 1), Public::new(lab)?, &lab.controls[0]);
    carrier.asterisk.cli("module unload chan_iax2.so")?;
    t.run(&format!(
        "provider add mute-iax --host {} --protocol iax2 --qualify 600",
        carrier.ip
    ))?;
    let password = password(t, PASSWORD)?;
    t.run(&format!(
        "trunk add sos-iax --provider mute-iax --node h3 --username iax-h3 {password} --caller-id 15550303"
    ))?;
    let (number, ann) = (route(t, &["sos-iax"])?, t.user("ann", t.third, "")?);
    let unreachable = reaches(t, "sos-iax", "unreachable");
    carrier.asterisk.cli("module load chan_iax2.so")?;
    unreachable?;
    public.receives(ann.call(&number)?, &ann.phone, &format!("iax-h3 {number} 15550303"))
}

fn a_call_waits_for_a_trunk_that_is_still_being_loaded(t: &Roles<'_>) -> Result<()> {
    let provider = Scripted::new(t, &[t.near], "")?;
    let number = route(t, &[&provider.trunk])?;
    call_while_missing(t, &provider, &t.user("ann", t.near, "")?, &number, || Ok(()))
}

fn a_relay_without_its_trunk_lets_other_trunks_go_first_and_then_waits(lab: &mut Lab) -> Result<()> {
    for (relay, origin) in [(0, 1), (1, 0)] {
        let t = &Roles::new(lab, relay, origin);
        let (provider, refusing) = (Scripted::new(t, &[t.near], "")?, Scripted::new(t, &[t.third], "")?);
        refusing.phone.behave(Behaviour::Refuse(503));
        let number = route(t, &[&provider.trunk, &refusing.trunk])?;
        let fails_over = || refusing.phone.incoming(DEADLINE).map(drop);
        call_while_missing(t, &provider, &t.user("bob", t.far, "")?, &number, fails_over)?;
        ensure!(refusing.phone.invites() == 1, "the relay did not wait for its trunk");
    }
    Ok(())
}

/// Makes a call while `t.near` lacks the provider's trunk, which returns after a failed attempt and `meanwhile`.
fn call_while_missing(
    t: &Roles<'_>,
    provider: &Scripted,
    caller: &User,
    number: &str,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let endpoint = format!("fed-line-{}", provider.trunk);
    let path = format!("/asterisk/config/dynamic/res_pjsip/endpoint/{endpoint}");
    // fed-node repairs it, and verifies it next after five seconds.
    t.near.asterisk.ari("DELETE", &path)?;
    eventually(DEADLINE, || {
        ensure!(
            t.near.asterisk.ari("GET", &path)?.0 == 200,
            "the trunk was not repaired"
        );
        Ok(())
    })?;
    t.near.asterisk.ari("DELETE", &path)?;
    let call = caller.call(number)?;
    eventually(DEADLINE, || {
        ensure!(
            t.near.asterisk.log_lines(&format!("'{endpoint}' was not found"))? > 0,
            "no attempt has failed"
        );
        Ok(())
    })?;
    meanwhile()?;
    // Any change makes fed-node write the endpoint again.
    t.run(&format!("provider set {} --codec ulaw", provider.trunk))?;
    talk(call, &caller.phone, &provider.phone).map(drop)
}

/// FreePBX includes `fed-users` before its own routes.
fn a_starting_server_leaves_other_numbers_to_the_own_dialplan(t: &Roles<'_>) -> Result<()> {
    let context = t.name("pbx");
    let dialplan = format!(
        "[{context}]\ninclude => fed-users\ninclude => {context}-routes\n\
         [{context}-routes]\nexten => 933,1,Answer()\n same => n,Playback(hello-world)\n same => n,Wait(60)\n"
    );
    append_config(t.lab, t.near, "extensions.conf", &dialplan)?;
    t.near.asterisk.cli("dialplan reload")?;
    t.run(&format!("profile add {context} --set context={context}"))?;
    let (ann, bob) = (
        t.user("ann", t.near, &format!("--profile {context}"))?,
        t.user("bob", t.far, "")?,
    );
    // The variables as they are until fed-node has written all numbers.
    let variable = format!("FED_DEVICES_{}", bob.number);
    eventually(DEADLINE, || {
        contains(&crate::support::office::number_variable(t.near, &variable)?, &bob.id)
    })?;
    let set = |name: &str, value: &str| {
        t.near
            .asterisk
            .ari("POST", &format!("/asterisk/variable?variable={name}&value={value}"))
    };
    set("FED_NUMBERS_LOADED", "")?;
    t.near.asterisk.cli(&format!("database del fed-variables {variable}"))?;
    let calls = (|| {
        ann.connect("933")?.rtp().wait_prompt("hello-world", DEADLINE)?;
        refused(ann.call("934")?, 404)?;
        talk(ann.call(&bob.number)?, &ann.phone, &bob.phone).map(drop)
    })();
    t.near
        .asterisk
        .cli(&format!("database put fed-variables {variable} {}", bob.id))?;
    set("FED_NUMBERS_LOADED", "1")?;
    calls
}

/// The phone is registered at another server, and dials until it is no longer unknown.
fn a_restarted_asterisk_carries_the_first_emergency_call_that_it_authenticates(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let provider = Scripted::new(t, &[t.near, t.far, t.third], "")?;
    let number = route(t, &[&provider.trunk])?;
    let callers = [t.far, t.near, t.near].map(|host| t.user("ann", host, ""));
    for (at, ann) in callers.into_iter().enumerate() {
        let (ann, host) = (ann?, &mut lab.hosts[at]);
        host.asterisk.kill()?;
        host.restart_asterisk()?;
        let (booted, mut refusals) = (Instant::now(), 0);
        let (call, dialled) = loop {
            let (dialled, mut call) = (booted.elapsed(), ann.phone.call(host.sip(), &number)?);
            match call.wait_answer(DEADLINE).map(drop) {
                Err(error) if format!("{error:#}").contains("401") && dialled < DEADLINE => refusals += 1,
                answered => break answered.map(|()| (call, dialled)).context(host.name.clone())?,
            }
            // Fewer attempts than get an address banned.
            std::thread::sleep(Duration::from_millis(50) * refusals);
        };
        println!(
            "    {}: 401 for {dialled:.2?}, answered after {:.2?}",
            host.name,
            booted.elapsed()
        );
        ensure!(at != 2 || refusals == 0, "401 with realtime provisioning");
        converse(call, &ann, &provider.phone.incoming(DEADLINE)?, &provider)?;
        // A reload must not replace a route by the saved one, which may be older.
        let (asterisk, path) = (&host.asterisk, "/asterisk/variable?variable=FED_EMERGENCY_WAIT");
        asterisk.ari("POST", &format!("{path}&value=29"))?;
        asterisk.cli("dialplan reload")?;
        contains(&asterisk.ari("GET", path)?.1, "29")?;
        lab.wait_healthy(DEADLINE)?;
    }
    Ok(())
}

/// The starting server does not know the caller's server yet, with realtime provisioning or with push.
fn a_relayed_call_waits_for_the_server_of_its_trunk(lab: &mut Lab) -> Result<()> {
    for (origin, starting, other) in [(1, 2, 0), (2, 0, 1)] {
        let t = &Roles::new(lab, origin, starting);
        let (provider, refusing) = (
            Scripted::new(t, &[t.far], "")?,
            Scripted::new(t, &[&t.lab.hosts[other]], "")?,
        );
        let number = route(t, &[&provider.trunk, &refusing.trunk])?;
        let ann = t.user("ann", t.near, "")?;
        for scripted in [&provider, &refusing] {
            scripted.phone.behave(Behaviour::Refuse(403));
        }
        refused(ann.call(&number)?, 503)?;
        let invites = [&provider, &refusing].map(|scripted| scripted.phone.invites());
        ensure!(invites == [1, 1], "a provider's refusal was retried: {invites:?}");
        provider.phone.incoming(DEADLINE)?;
        provider.phone.behave(Behaviour::Answer);
        for text in [&format!("fed-line-{}", provider.trunk), &number] {
            is_saved(t.far, text)?;
        }

        append_config(lab, &lab.hosts[starting], "extensions.conf", LATE_LOADER)?;
        let host = &mut lab.hosts[starting];
        host.node_mut()?.kill()?;
        host.asterisk.kill()?;
        host.restart_asterisk()?;
        talk(ann.call(&number)?, &ann.phone, &provider.phone).context(host.name.clone())?;
        ensure!(
            refusing.phone.invites() > 1,
            "the call did not fail over while it waited"
        );
        restore(lab)?;
    }
    Ok(())
}

fn a_dead_server_costs_two_seconds_and_then_none(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 1, 0);
    let (lost, also_lost) = (Scripted::new(t, &[t.third], "")?, Scripted::new(t, &[t.third], "")?);
    let spare = Scripted::new(t, &[t.far], "")?;
    let number = route(t, &[&lost.trunk, &also_lost.trunk, &spare.trunk])?;
    let (ann, variable) = (t.user("ann", t.near, "")?, format!("FED_SOS_{number}"));
    let takes = |most: Duration| {
        let (stolen, dialled, call) = (Stolen::from_now(), Instant::now(), ann.call(&number)?);
        let incoming = spare.phone.incoming(DEADLINE)?;
        let took = incoming.at - dialled;
        println!("    the spare trunk after {took:.1?}");
        ensure!(
            took <= most + stolen.so_far(),
            "the spare trunk was called after {took:?}"
        );
        converse(call, &ann, &incoming, &spare)
    };
    // Without its own fed-node, the caller's server does not learn of the failure.
    lab.hosts[1].node_mut()?.kill()?;
    kill_server(lab, 2)?;
    takes(SILENCE + Duration::from_secs(1)).context("unnoticed")?;
    lab.hosts[1].restart_node()?;
    has_global(&lab.hosts[1], &variable, &format!("\"relay|{}|", spare.trunk))?;
    takes(Duration::from_secs(1)).context("noticed")
}

fn servers_that_restart_without_any_fed_node_carry_emergency_calls(lab: &mut Lab) -> Result<()> {
    lab.set_provisioning(0, Provisioning::Realtime)?;
    lab.set_provisioning(2, Provisioning::Push)?;
    let (t, public) = (&Roles::new(lab, 0, 1), Public::new(lab)?);
    for site in 1..=2 {
        t.run(&format!(
            "trunk add sos-h{site} --provider sip --node h{site} --username sos-h{site} {} --register --caller-id 1555020{site}",
            password(t, PASSWORD)?
        ))?;
    }
    let number = route(t, &["sos-h1", "sos-h2"])?;
    t.run("class add nothing --allow 1")?;
    let users = [
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "--service-class nothing")?,
        t.user("cat", t.third, "")?,
    ];
    let fay = t.offline_user("fay", "")?;
    let (dan, eve) = (t.user("dan", t.third, "")?, t.offline_user("eve", "")?);
    for (host, text) in [(0, "sos-h1"), (1, &eve.id), (1, "sos-h2"), (2, &eve.id), (2, &number)] {
        is_saved(&lab.hosts[host], text)?;
    }

    // At one server the loader cannot pipeline.
    append_config(lab, &lab.hosts[1], "http.conf", "[general](+)\nsession_keep_alive=0\n")?;
    for host in [0, 2] {
        append_config(lab, &lab.hosts[host], "extensions.conf", LATE_LOADER)?;
    }
    lab.hosts[2].node_mut()?.kill()?;
    // Asterisk rejects one of the saved objects.
    let saved = lab.hosts[2].asterisk.realtime_folder().join("standby/3-objects.http");
    let path = |kind| format!("/{kind}/{} ", fay.id);
    fs::write(&saved, fs::read_to_string(&saved)?.replace(&path("auth"), &path("aor")))?;
    lab.hosts[0].node()?.run(&["user", "remove", &eve.id, "--yes"])?;
    for host in &mut lab.hosts {
        if host.node_mut()?.is_running() {
            host.node_mut()?.kill()?;
        }
        // A kill would lose the registrations of the last second.
        host.asterisk.process()?.stop(DEADLINE)?;
        host.asterisk.start()?;
    }
    lab.hosts[0].asterisk.wait_ready(2 * DEADLINE)?;
    let (early, expected) = (users[0].call(&number)?, format!("sos-h1 {number} 15550201"));
    public
        .receives(early, &users[0].phone, &expected)
        .context("before the trunks are loaded")?;
    for (host, user) in lab.hosts.iter_mut().zip(&users) {
        host.asterisk.wait_ready(2 * DEADLINE)?;
        eventually(DEADLINE, || user.phone.register(user.server)).context("without fed-node")?;
    }
    for host in &lab.hosts {
        has_global(host, "FED_STANDBY", r#""value":"""#)?;
        // The loader ends.
        no_channels(&[host])?;
    }
    let all_call = |when: &str| {
        for (user, site) in users.iter().zip([1, 2, 1]) {
            let expected = format!("sos-h{site} {number} 1555020{site}");
            public
                .receives(user.call(&number)?, &user.phone, &expected)
                .with_context(|| format!("{} {when}", user.id))?;
        }
        talk(users[2].call(&dan.number)?, &users[2].phone, &dan.phone).context(when.to_owned())
    };
    eventually(DEADLINE, || {
        let mut trunk_hosts = lab.hosts[..2].iter();
        trunk_hosts.try_for_each(|host| contains(&host.asterisk.cli("pjsip show registrations")?, " Registered"))
    })?;
    all_call("without fed-node")?;
    ensure!(fay.phone.register(dan.server).is_err(), "Asterisk has rejected nothing");

    restore(lab)?;
    let t = &Roles::new(lab, 0, 1);
    reaches(t, "sos-h1", "registered")?;
    reaches(t, "sos-h2", "registered")?;
    all_call("after fed-node has returned")?;
    fay.phone
        .register(dan.server)
        .context("the device that Asterisk rejected")?;
    ensure!(
        eve.phone.register(t.third.sip()).is_err(),
        "a removed user can still register"
    );
    ensure!(
        t.near.asterisk.log_lines(PASSWORD)? == 0,
        "Asterisk logged the trunk's password"
    );
    eventually(DEADLINE, || lab.expect_no_drift(3))
}

fn doctor_has_asterisk_try_the_standby_configuration(t: &Roles<'_>) -> Result<()> {
    let report = || anyhow::Ok(String::from_utf8(t.near.node()?.try_run(&["doctor", "--all"])?.stdout)?);
    contains(&report()?, "Asterisk can load it")?;
    let file = t.near.asterisk.realtime_folder().join("standby/2-trunks.http");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600))?;
    let unreadable = report();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640))?;
    contains(&unreadable?, "Asterisk cannot load")
}

/// Waits until the server's standby configuration contains `text`.
pub(crate) fn is_saved(host: &Host, text: &str) -> Result<()> {
    let folder = host.asterisk.realtime_folder().join("standby");
    eventually(DEADLINE, || {
        // Not the file that is still being written, which Asterisk would not load.
        let files = fs::read_dir(&folder)?.flatten().map(|file| file.path());
        let loaded = files.filter(|path| path.extension().is_some_and(|extension| extension == "http"));
        let mut texts = loaded.map(|path| fs::read_to_string(path).unwrap_or_default());
        ensure!(
            texts.any(|saved| saved.contains(text)),
            "{} has not saved {text}",
            host.name
        );
        Ok(())
    })
}
