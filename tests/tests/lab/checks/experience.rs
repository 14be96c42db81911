//! Faults that only real calls and phones show. Every tool must name each, and none once calls work again.

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Version::{V16, V22};
use fed_tests::lab::{Host, Lab, Setup, http_request};
use fed_tests::phone::{Behaviour, Phone, Transport};

use super::exam::{findings, names};
use super::outcome;
use crate::support::carrier::{self, Scripted, contains, refused, talk};
use crate::support::parties::speak_for;
use crate::support::records::numbered;
use crate::support::{DEADLINE, Roles, User, no_channels};
use crate::topologies::Topology;

pub(super) static OBSERVED: Topology = Topology {
    name: "observed",
    start: || carrier::connect(Lab::start_federated(&[V22, V16, V22].map(Setup::labelled))?),
};

/// Longer than the six seconds after which a leg's audio is first read.
const LONG_CALL_PACKETS: u64 = 400;

/// `doctor` makes every server inspect itself, and `status` lists the problems of all.
fn is_clear(host: &Host) -> Result<()> {
    outcome(host, "doctor")?;
    let status = host.node()?.json(&["status"])?;
    ensure!(status["findings"].is_null(), "{:#}", status["findings"]);
    Ok(())
}

fn says(host: &Host, command: &str, (expected, part): (i32, &str)) -> Result<()> {
    let (code, text) = outcome(host, command)?;
    ensure!(code == expected, "`{command}` exits with {code}: {text}");
    contains(&text, part)
}

fn long_call(caller: &User, callee: &User) -> Result<()> {
    let (mut call, _answered) = (caller.connect(&callee.number)?, callee.incoming()?);
    speak_for(call.rtp(), LONG_CALL_PACKETS)?;
    call.hang_up()
}

pub(super) fn an_ordinary_office_has_no_finding_and_a_refusing_provider_shows_in_every_tool(
    lab: &mut Lab,
) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let provider = Scripted::new(t, &[t.near], "")?;
    t.run("setting set emergency_numbers 911")?;
    t.run(&format!(
        "outbound-route add sos --pattern 911 --trunk {}",
        provider.trunk
    ))?;
    let outside = carrier::route(t, &format!("--trunk {}", provider.trunk))? + "5550100";
    let (ann, mut bob) = (t.user("ann", t.near, "")?, t.offline_user("bob", "")?);
    let (cat, away) = (t.user("cat", t.far, "")?, t.offline_user("away", "")?);
    bob.phone.use_private_address();
    t.register(&mut bob, t.far)?;
    long_call(&ann, &bob)?;

    let (place, ip) = t.lab.extra_place("scanner", t.lab.free_octet())?;
    for name in [&ann.id, &away.id, "100"].repeat(2) {
        ensure!(
            Phone::new(&place, ip, name, "guess", Transport::Udp)?
                .register(t.near.sip())
                .is_err()
        );
    }
    for (phone, number, status) in [
        (&cat.phone, &cat.number, 486),
        (&cat.phone, &cat.number, 603),
        (&provider.phone, &outside, 404),
        (&provider.phone, &outside, 603),
    ] {
        phone.behave(Behaviour::Refuse(status));
        (0..3).try_for_each(|_| ann.call(number)?.wait_refusal(DEADLINE).map(drop))?;
        is_clear(t.third)?;
    }
    cat.phone.behave(Behaviour::Ring);
    for _ in 0..3 {
        let mut call = ann.call(&cat.number)?;
        call.wait_ringing(DEADLINE)?;
        call.cancel()?;
        ann.call("59999")?.wait_refusal(DEADLINE)?;
        ann.call(&away.number)?.wait_refusal(DEADLINE)?;
    }
    is_clear(t.third)?;
    says(t.near, "health", (0, "h1 is healthy"))?;
    let (_, all) = outcome(t.near, "doctor --all")?;
    for check in [
        "audio",
        "calls to phones",
        "Asterisk's log",
        "Asterisk's limits",
        "replication",
    ] {
        contains(&all, &format!("ok    {check}: "))?;
    }
    ensure!(!outcome(t.near, "doctor")?.1.contains("ok    "));

    provider.phone.behave(Behaviour::Refuse(403));
    (0..3).try_for_each(|_| refused(ann.call(&outside)?, 503))?;
    says(t.far, "doctor", (9, "the last 3 calls with SIP 403, all to one number"))?;
    ensure!(!findings(t.near, "doctor")?.contains("emergency"));
    (1..3).try_for_each(|digit| refused(ann.call(&format!("{outside}{digit}"))?, 503))?;
    let seen = format!("at h1, trunk {} is rejected", provider.trunk);
    eventually(DEADLINE, || says(t.far, "status", (0, &seen)))?;
    says(t.far, "doctor", (10, &seen))?;
    says(t.near, "doctor", (10, "emergency numbers whose trunks all fail: 911"))?;
    says(t.near, "health", (0, "h1 stays in service, but"))?;
    let (_, metrics) = http_request(&t.near.namespace, 7402, "GET", "/metrics", None)?;
    contains(&metrics, "fed_node_failures{check=\"trunks\"} 1")?;

    provider.phone.behave(Behaviour::Answer);
    provider.phone.forget_incoming();
    talk(ann.call(&outside)?, &ann.phone, &provider.phone)?;
    eventually(DEADLINE, || is_clear(t.third))
}

/// Twelve pairs call without a pause, across all servers. Every other callee is behind NAT.
pub(super) fn a_busy_office_has_no_finding(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let pair = |index: usize| {
        let (caller, mut callee) = (t.user("ann", &t.lab.hosts[index % 3], "")?, t.offline_user("bob", "")?);
        if index.is_multiple_of(2) {
            callee.phone.use_private_address();
        }
        t.register(&mut callee, &t.lab.hosts[index / 4])?;
        Ok((caller, callee))
    };
    let pairs = (0..12).map(pair).collect::<Result<Vec<_>>>()?;
    let work = |(caller, callee): &(User, User)| {
        callee.phone.behave(Behaviour::Answer);
        (0..5).try_for_each(|_| talk(caller.call(&callee.number)?, &caller.phone, &callee.phone).map(drop))?;
        long_call(caller, callee)?;
        callee.phone.behave(Behaviour::Refuse(486));
        (0..3).try_for_each(|_| refused(caller.call(&callee.number)?, 486))?;
        callee.phone.forget_incoming();
        refused(caller.call("59999")?, 404)
    };
    std::thread::scope(|scope| {
        let start = |pair| scope.spawn(move || (0..4).try_for_each(|_| work(pair)));
        let workers = Vec::from_iter(pairs.iter().map(start));
        while !workers.iter().all(|worker| worker.is_finished()) {
            is_clear(t.third)?;
        }
        workers.into_iter().try_for_each(|of| of.join().expect("no panic"))
    })?;
    is_clear(t.third)
}

pub(super) fn muted_listeners_are_no_finding_and_a_provider_that_takes_no_number_is_one(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (_, room) = numbered(t, "room", &format!("--node {}", t.far.name))?;
    let ann = t.user("ann", t.far, "")?;
    let listeners = [t.near, t.near, t.far, t.far].map(|host| t.user("listener", host, ""));
    let listeners = listeners.into_iter().collect::<Result<Vec<_>>>()?;
    listeners.iter().for_each(|listener| listener.phone.mute());
    let calls = listeners.iter().chain([&ann]).map(|user| user.connect(&room));
    let mut calls = calls.collect::<Result<Vec<_>>>()?;
    speak_for(calls[listeners.len()].rtp(), LONG_CALL_PACKETS)?;
    is_clear(t.third)?;
    calls.iter_mut().try_for_each(|call| call.hang_up())?;

    let provider = Scripted::new(t, &[t.near], "")?;
    let prefix = carrier::route(t, &format!("--trunk {}", provider.trunk))?;
    let dial = |digit: u8| ann.call(&format!("{prefix}555010{digit}"));
    provider.phone.behave(Behaviour::Refuse(480));
    (0..5).try_for_each(|_| dial(0)?.wait_refusal(DEADLINE).map(drop))?;
    is_clear(t.third)?;
    (1..5).try_for_each(|digit| dial(digit)?.wait_refusal(DEADLINE).map(drop))?;
    says(t.third, "doctor", (9, "has refused the last 5 number(s)"))?;
    provider.phone.behave(Behaviour::Answer);
    provider.phone.forget_incoming();
    talk(dial(0)?, &ann.phone, &provider.phone)?;
    is_clear(t.third)
}

pub(super) fn a_phone_hears_its_echo_and_is_tested_on_request(t: &Roles<'_>) -> Result<()> {
    let (bob, away) = (t.user("bob", t.far, "")?, t.offline_user("away", "")?);
    let mut call = bob.connect("*42")?;
    call.rtp().wait_voice(&bob.phone, DEADLINE)?;
    call.hang_up()?;

    let command = format!("check phone {}", bob.number);
    std::thread::scope(|scope| {
        let check = scope.spawn(|| t.member(t.near).node()?.json(&Vec::from_iter(command.split(' '))));
        let answered = bob.incoming()?;
        contains(answered.invite.header("From").unwrap_or_default(), "Test call")?;
        answered.rtp().wait_prompt("digits/5", DEADLINE)?;
        answered.rtp().press("5")?;
        answered.wait_hang_up(DEADLINE)?;
        let row = &check.join().expect("no panic")?["calls"][0];
        ensure!(
            row["audio_out"] == true && row["audio_back"] == true && row["to"] == *bob.id,
            "{row}"
        );
        Ok(())
    })?;
    bob.phone.behave(Behaviour::Refuse(486));
    says(t.member(t.near), &command, (9, "is busy"))?;
    says(
        t.member(t.near),
        &format!("check phone {}", away.id),
        (3, "is registered"),
    )
}

pub(super) fn phones_that_do_not_respond_or_send_no_audio_are_named(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let phones = t.lab.phones_ip();

    t.far.namespace.drop_incoming(&format!("ip saddr {phones}"))?;
    let mut calls = [ann.call(&bob.number)?, ann.call(&bob.number)?];
    calls
        .iter_mut()
        .try_for_each(|call| call.wait_refusal(2 * DEADLINE).map(drop))?;
    eventually(DEADLINE, || {
        names(t.near, "doctor", &format!("({}): they do not respond", bob.id))
    })?;
    says(t.near, &format!("where {}", bob.id), (0, "unreachable"))?;
    ensure!(!findings(t.near, "doctor")?.contains("calls between servers"));
    t.far.namespace.accept_incoming()?;
    // Asterisk calls no contact that has failed its last qualify.
    t.far.asterisk.cli(&format!("pjsip qualify {}", bob.id))?;
    eventually(DEADLINE, || {
        contains(&t.far.asterisk.cli("pjsip show contacts")?, " Avail ")
    })?;
    bob.phone.forget_incoming();
    long_call(&ann, &bob)?;
    is_clear(t.near)?;
    says(t.near, &format!("where {}", bob.id), (0, "registered"))?;

    t.far
        .namespace
        .drop_incoming(&format!("ip saddr {phones} udp dport 10000-20000"))?;
    (0..2).try_for_each(|_| long_call(&ann, &bob))?;
    let found = findings(t.near, "doctor")?;
    contains(
        &found,
        "at h2, in the last 2 calls, no audio arrived from the phones in 10.77.0.0/24",
    )?;
    ensure!(
        found.matches("no audio").count() == 1,
        "the link is blamed too: {found}"
    );
    says(t.far, "health", (9, "h2 is unhealthy"))?;
    says(t.near, "health", (0, "h1 stays in service"))?;
    says(t.near, &format!("check phone {}", bob.id), (10, "no audio from"))?;
    t.far.namespace.accept_incoming()?;
    bob.phone.forget_incoming();
    long_call(&ann, &bob)?;
    is_clear(t.near)?;

    t.far
        .namespace
        .drop_incoming(&format!("ip saddr {} udp dport 10000-20000", t.near.ip))?;
    (0..2).try_for_each(|_| long_call(&ann, &bob))?;
    names(t.near, "doctor", "at h2, in the last 2 calls, no audio arrived from h1")?;
    t.far.namespace.accept_incoming()?;
    says(t.near, "check calls", (0, "ok"))?;
    is_clear(t.near)?;

    let mistyped = t.lab.phone(&ann.id, "mistyped", Transport::Udp)?;
    (0..2).for_each(|_| drop(mistyped.register(t.near.sip())));
    eventually(DEADLINE, || {
        names(t.near, "doctor", &format!("refuses {} from", ann.id))
    })?;
    ann.phone.register(t.near.sip())?;
    eventually(DEADLINE, || is_clear(t.near))?;
    no_channels(&[t.near, t.far])
}

pub(super) fn a_trunk_that_cannot_register_is_named_with_asterisks_words(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let password = carrier::password(t, "canary-mistyped")?;
    t.run(&format!(
        "trunk add own --provider sip --node h1 --username sip-h1 --register {password}"
    ))?;
    t.run("provider add gone --host gone.invalid")?;
    t.run("trunk add lost --provider gone --node h2")?;
    eventually(2 * DEADLINE, || {
        let (_, text) = outcome(t.third, "doctor")?;
        ensure!(!text.contains("canary"), "{text}");
        ["at h1, trunk own is rejected", "log:  ", "at h2, trunk lost is"]
            .iter()
            .try_for_each(|part| contains(&text, part))
    })?;
    ["own", "lost"]
        .iter()
        .try_for_each(|id| t.run(&format!("trunk remove {id} --yes")).map(drop))?;
    eventually(DEADLINE, || is_clear(t.third))
}

pub(super) fn a_replica_behind_a_tunnel_that_drops_large_packets_is_named(lab: &mut Lab) -> Result<()> {
    let leader = fed_tests::lab::leader(&lab.hosts, DEADLINE)?;
    let t = &Roles::new(lab, leader, (leader + 1) % 3);
    t.far.namespace.drop_incoming("iif != lo meta length > 1300")?;
    let rows = (0..100).map(|_| format!("{},{}\n", t.name("idle"), t.number()));
    let file = t.lab.folder().join("tunnel-users.csv");
    std::fs::write(&file, format!("user,numbers\n{}", String::from_iter(rows)))?;
    t.run(&format!("user import {}", file.display()))?;
    let seen = format!("heartbeats pass between {} and the leader, but", t.far.name);
    for host in [t.near, t.far] {
        eventually(DEADLINE, || names(host, "doctor", &seen))?;
    }
    eventually(DEADLINE, || says(t.far, "health", (9, &seen)))?;
    eventually(DEADLINE, || says(t.near, "health", (0, &seen)))?;
    t.far.namespace.accept_incoming()?;
    eventually(DEADLINE, || is_clear(t.near))
}
