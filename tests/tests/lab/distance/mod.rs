//! Three real Asterisks at sites 80, 160 and 250 ms apart, with default settings.

mod links;

use std::net::UdpSocket;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Host, Lab, Located, Version, finish, http_request, leader};
use fed_tests::phone::{Phone, Transport};
use fed_tests::{both_hear, eventually};

use crate::runner::{Case, stress};
use crate::topologies::Topology;

const DEADLINE: Duration = Duration::from_secs(60);
const METRICS_PORT: u16 = 7402;
const RING: Duration = Duration::from_secs(15);

/// The founder is the farthest from a majority.
const ROUND_TRIPS_MS: [(usize, usize, u64); 3] = [(0, 1, 160), (0, 2, 250), (1, 2, 80)];

/// Three servers with [`ROUND_TRIPS_MS`] between them.
static DISTANCE: Topology = Topology {
    name: "distance",
    start,
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        stress(&DISTANCE)
            .once(placement)
            .named("leadership_leaves_the_farthest_site_and_status_shows_round_trips"),
        stress(&DISTANCE)
            .once(call_and_move)
            .named("a_call_follows_a_phone_that_moves_between_continents"),
        stress(&DISTANCE)
            .once(offline)
            .named("an_offline_user_takes_the_offline_forward_at_a_distant_or_isolated_node"),
        stress(&DISTANCE)
            .once(clocks)
            .named("calls_cross_between_servers_whose_clocks_are_minutes_apart")
            .consuming(),
        stress(&DISTANCE)
            .once(third_voter)
            .named("two_servers_and_a_voter_without_asterisk_survive_the_loss_of_a_server")
            .consuming(),
    ]
}

fn start() -> Result<Lab> {
    let lab = Lab::start_federated(&[Version::V22, Version::V16, Version::V22])?;
    for (a, b, millis) in ROUND_TRIPS_MS {
        links::separate(&lab.hosts[a], &lab.hosts[b], Duration::from_millis(millis))?;
    }
    Ok(lab)
}

fn user(lab: &Lab, id: &str, options: &[&str], host: usize) -> Result<Phone> {
    lab.add_user(host, id, options)?;
    lab.registered(id, Transport::Udp, host)
}

fn talk(caller: &Phone, at: &Host, dialled: &str, called: &Phone) -> Result<()> {
    let mut call = caller.call(at.sip(), dialled)?;
    call.wait_answer(RING)
        .with_context(|| format!("calling {dialled} at {}", at.name))?;
    both_hear(&call, caller, &called.incoming(RING)?, called)?;
    call.hang_up()
}

/// The redirect server's reply to a query for the device.
fn query(host: &Host, device: &str) -> Result<String> {
    let socket = host.namespace.enter(|| UdpSocket::bind("127.0.0.1:0"))??;
    socket.set_read_timeout(Some(RING))?;
    let port = socket.local_addr()?.port();
    let request = format!(
        "OPTIONS sip:{device}@127.0.0.1 SIP/2.0\r\nVia: SIP/2.0/UDP 127.0.0.1:{port};branch=z9hG4bK{port}\r\n\
         From: <sip:lab@127.0.0.1>;tag=1\r\nTo: <sip:{device}@127.0.0.1>\r\nCall-ID: {port}\r\nCSeq: 1 OPTIONS\r\n\r\n"
    );
    socket.send_to(request.as_bytes(), ("127.0.0.1", host.redirect().port()))?;
    let mut reply = [0; 2_048];
    let length = socket.recv(&mut reply)?;
    Ok(String::from_utf8_lossy(&reply[..length]).to_lowercase())
}

fn linearizable_reads(host: &Host) -> Result<String> {
    let (_, page) = http_request(&host.namespace, METRICS_PORT, "GET", "/metrics", None)?;
    let count = page.lines().find(|line| line.starts_with("fed_raft_read_rounds_total"));
    Ok(count.context("no read counter")?.to_owned())
}

fn placement(lab: &mut Lab) -> Result<()> {
    leader(&lab.hosts[1..], DEADLINE)?;
    for (a, b, millis) in ROUND_TRIPS_MS {
        eventually(DEADLINE, || {
            let status = lab.hosts[a].node()?.json(&["status"])?;
            ensure!(
                status["quorum"] == true && status["members"][b]["round_trip_ms"].as_u64() >= Some(millis),
                "{status}"
            );
            Ok(())
        })?;
    }
    let text = lab.hosts[0].node()?.run(&["status"])?;
    ensure!(text.contains("round trips: h2 "), "{text}");
    Ok(())
}

fn call_and_move(lab: &mut Lab) -> Result<()> {
    let far = &lab.hosts[0];
    let (alice, bob) = (user(lab, "alice", &[], 0)?, user(lab, "bob", &[], 2)?);
    // 7bob is a plain `Dial(PJSIP/bob)`, which goes through the redirect server.
    for dialled in ["bob", "7bob"] {
        talk(&alice, far, dialled, &bob)?;
    }
    let moved = lab.registered("bob", Transport::Udp, 0)?;
    // Retried, because background work reads too.
    eventually(DEADLINE, || {
        let before = linearizable_reads(far)?;
        let reply = query(far, "bob")?;
        ensure!(reply.starts_with("sip/2.0 200") && !reply.contains("stale"), "{reply}");
        talk(&alice, far, "bob", &moved)?;
        ensure!(linearizable_reads(far)? == before, "a local call asked another site");
        Ok(())
    })?;
    ensure!(bob.invites() == 2, "the previous contact rang after the move");
    eventually(DEADLINE, || lab.expect_no_drift(3))
}

fn offline(lab: &mut Lab) -> Result<()> {
    let (caller, desk) = (
        user(lab, "caller", &[], 0)?,
        user(lab, "desk", &["--number", "3001"], 0)?,
    );
    let _colleague = user(lab, "colleague", &["--number", "3002"], 0)?;
    lab.add_user(0, "away", &["--forward-offline", "3001", "--forward-no-answer", "3002"])?;
    talk(&caller, &lab.hosts[0], "away", &desk)?;
    for host in &mut lab.hosts[1..] {
        host.node_mut()?.kill()?;
    }
    let isolated = eventually(DEADLINE, || {
        let reply = query(&lab.hosts[0], "desk")?;
        ensure!(reply.contains("stale"), "{reply}");
        Ok(())
    })
    .and_then(|()| talk(&caller, &lab.hosts[0], "away", &desk));
    for host in &mut lab.hosts[1..] {
        host.restart_node()?;
    }
    leader(&lab.hosts, DEADLINE)?;
    lab.wait_healthy(DEADLINE).and(isolated)
}

fn clocks(lab: &mut Lab) -> Result<()> {
    let library = lab.folder().join("ahead.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/distance/ahead.c");
    finish(
        Command::new("cc")
            .args(["-shared", "-fPIC", source, "-o"])
            .arg(&library),
    )?;
    let (early, late) = (user(lab, "early", &[], 0)?, user(lab, "late", &[], 1)?);
    lab.hosts[0].node_mut()?.kill()?;
    lab.hosts[0].node_mut()?.preload(&library);
    lab.hosts[0].restart_node()?;
    eventually(DEADLINE, || {
        ensure!(lab.hosts[0].locate("early")? == Located::Here, "not up yet");
        talk(&late, &lab.hosts[1], "early", &early)?;
        talk(&late, &lab.hosts[1], "7early", &early)?;
        talk(&early, &lab.hosts[0], "late", &late)
    })
}

fn third_voter(lab: &mut Lab) -> Result<()> {
    lab.hosts[0].asterisk.kill()?;
    let voter = lab.hosts[0].node_mut()?;
    voter.kill()?;
    voter.start_with(&["--asterisk-enabled=false"])?;
    voter.wait_ready(DEADLINE)?;
    lab.wait_healthy(DEADLINE)?;
    let (carol, dave) = (user(lab, "carol", &[], 1)?, user(lab, "dave", &[], 2)?);
    talk(&carol, &lab.hosts[1], "dave", &dave)?;
    let report = lab.hosts[1].node()?.try_run(&["doctor", "--all"])?.stdout;
    let report = String::from_utf8_lossy(&report);
    ensure!(
        report.contains("round trips: h1 ") && !report.contains("over UDP from h1"),
        "{report}"
    );

    lab.hosts[2].node_mut()?.kill()?;
    lab.hosts[2].asterisk.kill()?;
    let moved = lab.registered("dave", Transport::Udp, 1)?;
    let erin = user(lab, "erin", &[], 1)?;
    talk(&erin, &lab.hosts[1], "dave", &moved)
}
