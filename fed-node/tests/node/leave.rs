//! A node that leaves, and a leaving that was interrupted half-way.

use crate::asterisk::Asterisks;
use crate::support::{Federation, Insider, Node, client, until};
use fed_ari::sim::SimVersion;
use fed_core::command::Command;
use fed_core::ids::NodeId;
use fed_raft::MembersChange;

/// The first half of a leaving.
fn delete_record(insider: &Insider, id: u64) {
    let command = insider.asked(Command::DeleteNode { id: NodeId(id) });
    until("the record is deleted", || insider.propose(command.clone()).ok());
}

#[test]
fn a_leaving_that_was_interrupted_is_seen_and_can_be_finished_or_undone() {
    // The insider has no certificate.
    let mut federation = Federation::start_plain(2);
    let insider = Insider::join(&federation.nodes[0].peer_address());
    let third = insider.id().0;
    until("the third votes", || {
        let status = federation.nodes[0].json(&["status"]);
        let members = status["members"].as_array()?.clone();
        members
            .iter()
            .any(|m| m["id"] == third && m["role"] != "learner")
            .then_some(())
    });
    let second = federation.nodes[1].json(&["status"])["node"].as_u64().unwrap();

    // Who gave the order died between the two steps, and the node that was to leave is up: it puts its record back.
    delete_record(&insider, second);
    until("the record is back", || {
        (federation.nodes[0].asks(&["node", "show", "n2"]).code == 0).then_some(())
    });

    // The same with a node that is gone.
    federation.nodes[1].kill();
    until("its session has ended", || {
        let status = federation.nodes[0].json(&["status"]);
        let members = status["members"].as_array()?.clone();
        members
            .iter()
            .any(|m| m["id"] == second && m["up"] == false)
            .then_some(())
    });
    delete_record(&insider, second);
    let first = &federation.nodes[0];
    until("the node asked has it", || {
        (first.asks(&["node", "show", "n2"]).code == 4).then_some(())
    });
    assert!(first.asks(&["status"]).ok().out.contains("(no record)"));
    let drift = first.asks(&["drift"]);
    assert_eq!(drift.code, 8, "{drift:?}");
    assert!(drift.out.contains("repeat `fed-node leave`"), "{drift:?}");
    let by_name = first.asks(&["leave", "n2", "--yes"]);
    assert_eq!(by_name.code, 4, "{by_name:?}");
    assert!(
        by_name.err.contains("must be given by id") && by_name.err.contains(&second.to_string()),
        "{by_name:?}"
    );
    first.asks(&["leave", &second.to_string(), "--yes"]).ok();
    let status = first.json(&["status"]);
    assert!(
        status["members"].as_array().unwrap().iter().all(|m| m["id"] != second),
        "{status}"
    );
    let again = first.asks(&["leave", &second.to_string(), "--yes"]);
    assert_eq!(again.code, 4, "it is gone: {again:?}");
    insider.stop();
}

/// The leader closes a removed node's connections, so the reply to its request can be lost. It then asks again.
#[test]
fn a_learner_that_repeats_its_own_removal_learns_that_it_succeeded() {
    let federation = Federation::start_plain(3);
    let insider = Insider::join(&federation.nodes[0].peer_address());
    let id = insider.id();
    delete_record(&insider, id.0);
    for _ in 0..2 {
        insider.change(MembersChange::Remove(id)).unwrap();
    }
    insider.stop();
}

#[test]
fn a_leaving_without_a_quorum_changes_nothing_and_says_so() {
    let mut federation = Federation::start(3);
    federation.nodes[1].kill();
    federation.nodes[2].kill();
    let alone = &federation.nodes[0];
    until("the loss of the quorum is noticed", || {
        (alone.json(&["status"])["quorum"] == false).then_some(())
    });
    let refused = alone.asks(&["leave", "--yes"]);
    assert!(matches!(refused.code, 5 | 6), "{refused:?}");
    federation.nodes[1].run();
    federation.nodes[2].run();
    federation.settle(3);
    let name = federation.nodes[0].name.clone();
    until("nobody has left", || {
        (federation.nodes[1].asks(&["node", "show", &name]).code == 0).then_some(())
    });
}

#[test]
fn a_node_that_was_taken_out_while_it_was_down_says_so_and_ends() {
    let mut federation = Federation::start(3);
    federation.nodes[2].kill();
    until("it is gone", || {
        let left = federation.nodes[0].asks(&["leave", "n3", "--yes"]);
        (left.code == 0 || left.code == 4).then_some(())
    });
    let gone = &mut federation.nodes[2];
    gone.spawn();
    // The packaged service starts it again after 1, and not after 3.
    assert_eq!(gone.ends(), 3);
    let log = gone.log();
    assert!(
        log.contains("was removed from the cluster: empty its data folder and join again"),
        "{log}"
    );

    // It remembers, also when no member answers.
    federation.nodes[..2].iter_mut().for_each(Node::kill);
    let gone = &mut federation.nodes[2];
    gone.spawn();
    assert_eq!(gone.ends(), 3);
    assert!(gone.log().contains("recorded in"), "{}", gone.log());
    // A recovery makes it another federation's node.
    gone.setup(&["recover", "--yes"]).ok();
    gone.run();
}

#[test]
fn a_leaving_that_is_refused_ends_nobodys_registration() {
    let mut federation = Federation::start(3);
    federation.nodes[0].add_user("alice", "1001").ok();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let bind = || fed_proto::client::BindRequest {
        device: "alice".to_owned(),
        contact: "sip:alice@192.0.2.1:5060".to_owned(),
        ..Default::default()
    };
    let n3 = &federation.nodes[2];
    until("alice is registered at n3", || {
        runtime.block_on(async { client(n3, &n3.local_token()).await.bind(bind()).await.ok() })
    });
    federation.nodes[1].kill();
    let [n1, _, n3] = &federation.nodes[..] else { panic!() };
    until("it is seen that n2 is down", || {
        let plan = n3.asks(&["plan", "leave"]);
        (plan.code == 3).then_some(())
    });
    let refused = n3.asks(&["leave", "--yes"]);
    assert!(refused.code == 3 && refused.err.contains("no majority"), "{refused:?}");
    assert!(n1.asks(&["where", "alice"]).ok().out.contains("192.0.2.1"));
    let log = n1.asks(&["audit", "list"]).ok().out;
    assert!(!log.contains("node_deleted"), "{log}");
}

#[test]
fn the_asterisk_of_a_node_that_is_out_forgets_the_federation_also_where_it_was_down() {
    let asterisks = Asterisks::start(&[SimVersion::V22, SimVersion::V16, SimVersion::V22, SimVersion::V22]);
    let mut federation = asterisks.federation();
    federation.nodes[0].add_user("alice", "1001").ok();
    let holds = |at: usize| {
        let asterisk = &asterisks.all[at];
        let objects = ["endpoint", "aor", "auth", "identify"].map(|kind| asterisk.object_ids(kind).len());
        let number = asterisk.global("FED_DEVICES_1001").unwrap_or_default();
        (objects.iter().sum::<usize>(), number)
    };
    until("alice is in all", || {
        (0..4).all(|at| holds(at).1 == "alice").then_some(())
    });
    federation.nodes[1].asks(&["leave", "--yes"]).ok();
    assert_eq!(federation.nodes[1].ends(), 0);
    assert_eq!(holds(1), (0, String::new()));

    // Without n4's vote the next death takes the quorum.
    until("three vote", || {
        let status = federation.nodes[0].json(&["status"]);
        let members = status["members"].as_array()?;
        let voters = members.iter().filter(|member| member["role"] != "learner");
        (voters.count() == 3).then_some(())
    });
    federation.nodes[2].kill();
    until("n3 is taken out", || {
        let left = federation.nodes[0].asks(&["leave", "n3", "--yes"]);
        (left.code == 0 || left.code == 4).then_some(())
    });
    assert_eq!(holds(2).1, "alice");
    federation.nodes[2].spawn();
    assert_eq!(federation.nodes[2].ends(), 3);
    assert_eq!(holds(2), (0, String::new()));
    assert_eq!(holds(0).1, "alice");
}

#[test]
fn one_that_was_let_in_and_never_came_is_shut_out_by_a_new_authority_as_leave_says() {
    let federation = Federation::start(1);
    let first = &federation.nodes[0];
    let ghost = Node::new(&first.dir, "ghost");
    ghost.setup(&["join", &first.invitation()]).ok();
    let identity = std::fs::read_to_string(ghost.data_dir().join("cluster/identity")).unwrap();
    let id = identity.lines().find_map(|line| line.strip_prefix("node ")).unwrap();
    let told = first.asks(&["leave", id, "--yes"]);
    assert!(
        told.code == 4 && told.err.contains("security/new-authority"),
        "{told:?}"
    );
}

#[test]
fn a_node_hands_over_its_recordings() {
    let mut federation = Federation::start(2);
    let (first, second) = (&federation.nodes[0], &federation.nodes[1]);
    let started = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let id = format!("{started}-{}", second.json(&["status"])["node"]);
    let (folder, audio) = (second.data_dir().join("recordings"), crate::sounds::wav(40, 0));
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join(format!("{id}~2-7.1~all~30~user~ann~1001~1002.wav")), &audio).unwrap();

    let plan = second.asks(&["leave", "--dry-run"]).ok().out;
    assert!(plan.contains("1 call recording(s) move"), "{plan}");
    // The other node cannot create its folder.
    std::fs::write(first.data_dir().join("recordings"), "").unwrap();
    crate::records::fails(second, "leave --yes", 3, "cannot hand over its call recordings");
    std::fs::remove_file(first.data_dir().join("recordings")).unwrap();
    second.asks(&["leave", "--yes"]).ok();
    federation.nodes[1].ends();

    let (first, saved) = (&federation.nodes[0], federation.nodes[0].dir.join("call.wav"));
    crate::records::prints(first, "recording list", &id);
    first.asks(&["recording", "save", &id, saved.to_str().unwrap()]).ok();
    assert!(std::fs::read(saved).unwrap() == audio);
    first.asks(&["recording", "erase", &id, "--yes"]).ok();
}

#[test]
fn a_list_of_recordings_says_when_there_are_more() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let (now, here) = (
        std::time::UNIX_EPOCH.elapsed().unwrap().as_millis(),
        node.json(&["status"])["node"].take(),
    );
    let folder = node.data_dir().join("recordings");
    std::fs::create_dir(&folder).unwrap();
    for age in 0..101 {
        let name = format!("{}-{here}~2-7.{age}~all~30~user~ann~{age}~1002.wav", now - age);
        std::fs::write(folder.join(name), crate::sounds::wav(40, 0)).unwrap();
    }
    let said = node.asks(&["-o", "json", "recording", "list"]).ok();
    assert_eq!(said.json().as_array().unwrap().len(), 100);
    assert!(said.err.contains("only the latest 100"), "{}", said.err);
    assert_eq!(node.asks(&["recording", "list", "77"]).ok().err, "");
}
