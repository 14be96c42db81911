//! Edge nodes on Asterisk 16 and 22.

mod services;
mod support;

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Baresip, Lab, Setup, Version};
use fed_tests::phone::Transport;

use support::{CORE, DEADLINE, EDGES, User, has_endpoint, run, wait_gone, wait_state};

use crate::runner::{Case, full, gate};
use crate::topologies::Topology;

/// A member on Asterisk 22, and edges on 16 and 22.
static EDGE: Topology = Topology {
    name: "edge",
    start: || {
        let edge = |version| Setup {
            edge: true,
            call_records: true,
            ..Setup::labelled(version)
        };
        let lab = Lab::start_federated(&[Setup::labelled(Version::V22), edge(Version::V16), edge(Version::V22)])?;
        run(&lab, "feature-codes add default").map(|_| lab)
    },
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&EDGE)
            .once(baresip_is_moved_to_an_edge_and_drained_from_it)
            .owning("sip.test quick"),
        gate(&EDGE).once(an_unknown_user_registers_at_once_calls_both_ways_and_moves),
        gate(&EDGE).once(an_edge_holds_no_key_and_only_its_own_users_digests),
        full(&EDGE).once(doctor_finds_a_healthy_edge_unbroken_and_a_stopped_one_broken),
        full(&EDGE)
            .once(services::forwards_groups_queues_and_rooms_reach_other_servers)
            .owning("sales help board"),
        full(&EDGE).once(services::lamps_pickup_and_texts_work_between_edges),
        full(&EDGE)
            .once(services::an_outbound_call_uses_a_members_trunk_and_is_parked_and_recorded)
            .owning("carrier main out lot"),
        gate(&EDGE)
            .once(services::emergency_calls_need_no_fed_node)
            .owning("dispatch sos emergency_numbers"),
        full(&EDGE).once(services::a_desk_at_an_edge_acts_for_its_guest),
        full(&EDGE).once(services::voicemail_is_left_and_heard_at_a_member),
        full(&EDGE).once(a_cut_off_edge_serves_its_users_through_restarts_and_catches_up),
        full(&EDGE)
            .once(edges_follow_a_new_leader_and_a_removed_one_withdraws)
            .consuming(),
    ]
}

fn restore(lab: &mut Lab) -> Result<()> {
    lab.network.heal()?;
    (0..lab.hosts.len()).try_for_each(|host| wait_state(lab, host, "up"))?;
    EDGES
        .iter()
        .try_for_each(|edge| lab.hosts[*edge].wait_lease(true, DEADLINE))
}

fn an_unknown_user_registers_at_once_calls_both_ways_and_moves(lab: &mut Lab) -> Result<()> {
    let (mut ann, bob) = (User::offline(lab, "ann", &[])?, User::at(lab, "bob", CORE)?);
    for edge in EDGES {
        let (host, previous) = (&lab.hosts[edge], &lab.hosts[ann.host]);
        ensure!(!has_endpoint(host, &ann)?);
        ann.move_to(lab, edge)?;
        wait_gone(previous, &ann)?;
        ann.talks_to(lab, &bob)?;
        bob.talks_to(lab, &ann)?;
        ensure!(!has_endpoint(host, &bob)?, "a callee was provisioned");
        let ended = ann.call(lab, "2999")?.wait_refusal(DEADLINE)?;
        ensure!(ended.status == 404, "{ended:?}");
        for name in ["nobody", bob.phone.id()] {
            ensure!(lab.phone(name, "wrong", Transport::Udp)?.register(host.sip()).is_err());
        }
    }
    let drift = eventually(DEADLINE, || run(lab, "drift"))?;
    ensure!(drift.contains("h2") && drift.contains("h3"), "{drift}");
    run(lab, &format!("user remove {} --yes", ann.phone.id()))?;
    wait_gone(&lab.hosts[ann.host], &ann)?;
    eventually(DEADLINE, || {
        ann.register(lab, EDGES[1]).err().context("a deleted user registers")
    })
    .map(drop)
}

fn an_edge_holds_no_key_and_only_its_own_users_digests(lab: &mut Lab) -> Result<()> {
    let (ann, bob, cat) = (
        User::at(lab, "ann", EDGES[0])?,
        User::at(lab, "bob", EDGES[1])?,
        User::offline(lab, "cat", &[])?,
    );
    ann.talks_to(lab, &bob)?;
    let folder = lab.hosts[ann.host].node()?.data_dir();
    let saved = eventually(DEADLINE, || {
        let text = String::from_utf8_lossy(&fs::read(folder.join("security/edge-map"))?).into_owned();
        text.contains(bob.phone.id())
            .then_some(text)
            .context("the callee is not saved")
    })?;
    let export = run(lab, "user export")?;
    let digest = |user: &User| {
        let mut rows = export.lines().filter(|row| row.starts_with(user.phone.id()));
        rows.find_map(|row| row.split(',').find(|field| field.len() == 32))
            .context("no digest in the export")
    };
    ensure!(saved.contains(digest(&ann)?) && !saved.contains(digest(&bob)?) && !saved.contains(cat.phone.id()));
    let cluster_key = fs::read_to_string(lab.hosts[CORE].node()?.data_dir().join("security/cluster.key"))?;
    ensure!(!saved.contains(cluster_key.trim()) && !folder.join("cluster").exists());
    for file in fs::read_dir(folder.join("security"))? {
        let name = file?.file_name().to_string_lossy().into_owned();
        ensure!(
            ["ca.crt", "edge-map", "edge-map.new", "edge-token"].contains(&name.as_str()),
            "{name}"
        );
    }
    Ok(())
}

fn doctor_finds_a_healthy_edge_unbroken_and_a_stopped_one_broken(lab: &mut Lab) -> Result<()> {
    let node = lab.hosts[EDGES[1]].node_mut()?;
    // `try_run` would pass --server.
    let doctor = format!("{} doctor --all", node.shell());
    let report = || {
        anyhow::Ok(String::from_utf8(
            Command::new("sh").args(["-c", &doctor]).output()?.stdout,
        )?)
    };
    eventually(DEADLINE, || {
        let report = report()?;
        ensure!(report.contains("is serving") && !report.contains("FAIL"), "{report}");
        ensure!(!report.contains("fed-node does not answer"), "{report}");
        Ok(())
    })?;
    node.process()?.stop(DEADLINE)?;
    let stopped = report();
    node.start()?;
    ensure!(stopped?.contains("FAIL  fed-node: this edge node is not serving"));
    Ok(())
}

fn baresip_is_moved_to_an_edge_and_drained_from_it(lab: &mut Lab) -> Result<()> {
    let caller = User::at(lab, "ann", CORE)?;
    run(lab, "domain add sip.test --ttl 1")?;
    run(lab, "profile add quick --set aor.minimum_expiration=5")?;
    lab.add_user(CORE, "bea", &["--profile", "quick"])?;
    run(lab, "user move bea --to h2")?;
    let bea = Baresip::by_name(lab, "bea", "bea.user.sip.test", 8)?;
    eventually(DEADLINE, || lab.hosts[CORE].expect_located("bea", &lab.hosts[1]))?;
    for command in ["user move bea --to h3", "node drain h3"] {
        let report = run(lab, &format!("{command} --deadline 60s"))?;
        ensure!(report.contains("1 of 1 phones moved"), "{command}: {report}");
        let mut call = caller.connect(lab, "bea")?;
        bea.hears()?;
        call.hang_up()?;
    }
    run(lab, "node undrain h3")?;
    run(lab, "user remove bea --yes").map(drop)
}

fn a_cut_off_edge_serves_its_users_through_restarts_and_catches_up(lab: &mut Lab) -> Result<()> {
    let edge = EDGES[0];
    let (mut ann, mut bob, mut cat) = (
        User::at(lab, "ann", edge)?,
        User::at(lab, "bob", edge)?,
        User::at(lab, "cat", edge)?,
    );
    cat.move_to(lab, CORE)?;
    let mut stranger = User::offline(lab, "dan", &[])?;
    lab.network.cut("h1", "h2")?;
    wait_state(lab, edge, "down")?;
    ann.talks_to(lab, &bob)?;
    ensure!(stranger.register(lab, edge).is_err());

    lab.hosts[edge].node_mut()?.kill()?;
    lab.hosts[edge].wait_lease(false, DEADLINE)?;
    ann.register(lab, edge)?;
    ann.talks_to(lab, &bob).context("without fed-node")?;

    lab.hosts[edge].asterisk.kill()?;
    lab.hosts[edge].node_mut()?.start()?;
    lab.hosts[edge].restart_asterisk()?;
    lab.hosts[edge].wait_lease(true, DEADLINE)?;
    for user in [&mut ann, &mut bob, &mut cat] {
        user.register(lab, edge)?;
    }
    ann.talks_to(lab, &cat).context("after both restarts")?;

    // During the partition one user has moved to the edge, and one moves away.
    bob.move_to(lab, CORE)?;
    restore(lab)?;
    wait_gone(&lab.hosts[edge], &bob)?;
    cat.wait_located(lab)?;
    bob.talks_to(lab, &cat)?;
    stranger.move_to(lab, edge)?;
    eventually(DEADLINE, || run(lab, "drift")).map(drop)
}

fn edges_follow_a_new_leader_and_a_removed_one_withdraws(lab: &mut Lab) -> Result<()> {
    let mut voters = Vec::new();
    for (name, shift) in [("v1", 10), ("v2", 20)] {
        let mut voter = lab.hosts[CORE].prepare_node(name, shift)?;
        voter.run(&["join", &lab.hosts[CORE].node()?.invitation()?])?;
        voter.start_with(&["--asterisk-enabled=false"])?;
        voters.push(voter);
        eventually(DEADLINE, || run(lab, &format!("node lead {name}")))?;
    }
    // The member no longer leads, so its requests to the edges are relayed, and theirs to it.
    eventually(DEADLINE, || run(lab, "drift"))?;
    let (ann, cat) = (User::at(lab, "ann", EDGES[0])?, User::at(lab, "cat", CORE)?);
    ann.phone.send_text(lab.hosts[ann.host].sip(), &cat.number, "hello")?;
    cat.phone.wait_request("MESSAGE", "hello", DEADLINE)?;

    voters[1].kill()?;
    for edge in ["h2", "h3"] {
        eventually(DEADLINE, || run(lab, &format!("logs --node {edge}")))?;
    }
    restore(lab)?;
    let mut bob = User::at(lab, "bob", EDGES[1])?;
    ann.talks_to(lab, &bob)?;

    run(lab, "leave h3 --yes")?;
    let removed = lab.hosts[EDGES[1]].node_mut()?;
    eventually(DEADLINE, || {
        (!removed.is_running())
            .then_some(())
            .context("the removed edge still runs")
    })?;
    ensure!(removed.said()?.contains("was removed") && !removed.data_dir().join("security/edge-map").exists());
    ensure!(bob.register(lab, EDGES[1]).is_err());
    ann.call(lab, &bob.number)?.wait_refusal(DEADLINE).map(drop)
}
