//! Edge nodes beside simulated Asterisks: credentials, CA rotation and damaged files. Calls are in the lab.

use std::fs;

use fed_ari::sim::SimVersion;

use crate::asterisk::Asterisks;
use crate::roles::refused;
use crate::support::{Federation, Node, until};

fn wait_for_state(member: &Node, state: &str) {
    until(&format!("the edge is {state}"), || {
        let edge = member.json_if_ok(&["status"])?["members"][1].clone();
        (edge["role"] == "edge" && edge["state"] == state).then_some(())
    });
}

#[test]
fn an_edge_has_no_other_rights_follows_a_ca_rotation_and_learns_of_its_removal() {
    let (asterisks, federation) = (Asterisks::start(&[SimVersion::V22]), Federation::start(1));
    let (member, root) = (&federation.nodes[0], tempfile::tempdir().unwrap());
    let (mut edge, token) = (Node::new(root.path(), "branch"), member.invitation());
    let join = |node: &Node| node.setup(&["join", "--edge", &token]);
    assert!(join(&edge).err.contains("needs an Asterisk"));
    edge.flags = vec!["--sip-advertise=192.0.2.9:5060".to_owned()];
    let said = join(&edge);
    assert!(said.code == 3 && said.err.contains("client.listen"), "{said:?}");
    asterisks.give(0, &mut edge);
    join(&edge).ok();
    assert_eq!(
        (join(&edge).code, edge.setup(&["init"]).code),
        (2, 2),
        "the folder is taken"
    );
    assert_eq!(
        Node::new(root.path(), "late").setup(&["join", &token]).code,
        3,
        "the token is used up"
    );
    edge.spawn();
    wait_for_state(member, "up");
    let security = edge.data_dir().join("security");
    for args in [&["user", "list"][..], &["user", "export"], &["token", "join"]] {
        refused(member, &security.join("edge-token"), args, "needs the role");
    }

    let authority = |node: &Node| fs::read_to_string(node.authority()).unwrap();
    let old = authority(&edge);
    fs::write(member.data_dir().join("security/new-authority"), "").unwrap();
    until("the edge trusts only the new CA", || {
        (!authority(&edge).contains(old.trim())).then_some(())
    });
    assert_eq!(edge.terminate().1, 0);
    wait_for_state(member, "down");
    fs::write(security.join("edge-map"), "damaged").unwrap();
    edge.spawn();
    wait_for_state(member, "up");
    assert!(edge.log().contains("failed to read the saved map"));

    edge.kill();
    member.asks(&["leave", "branch", "--yes"]).ok();
    edge.spawn();
    assert_eq!(edge.ends(), 3);
    assert!(!security.join("edge-map").exists());
    assert!(!member.asks(&["node", "list"]).ok().out.contains("branch"));
}

#[test]
fn an_offline_edge_follows_four_ca_rotations_and_needs_only_a_token_after_more() {
    let (asterisks, federation) = (Asterisks::start(&[SimVersion::V22]), Federation::start(1));
    let (member, root) = (&federation.nodes[0], tempfile::tempdir().unwrap());
    let mut edge = Node::new(root.path(), "branch");
    asterisks.give(0, &mut edge);
    let first_token = member.invitation();
    edge.setup(&["join", "--edge", &first_token]).ok();
    let authority = |node: &Node| fs::read_to_string(node.authority()).unwrap();
    let rotate = || {
        let old = authority(member);
        fs::write(member.data_dir().join("security/new-authority"), "").unwrap();
        until("the CA is replaced", || {
            (!authority(member).contains(old.trim())).then_some(())
        });
    };
    let first = authority(&edge);
    (0..4).for_each(|_| rotate());
    edge.spawn();
    wait_for_state(member, "up");
    edge.terminate();
    wait_for_state(member, "down");
    assert_eq!(authority(&edge), authority(member));

    // As if it had missed a fifth, and the replacement of every voter.
    rotate();
    fs::write(edge.authority(), &first).unwrap();
    let file = edge.data_dir().join("edge.json");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("[[1,", "[[99,")).unwrap();
    edge.spawn();
    until("it names the remedy", || {
        edge.log().contains("fed-node node trust TOKEN").then_some(())
    });
    let (token, other) = (member.invitation(), Federation::start(1));
    for (token, code, why) in [
        ("nonsense", 2, "invalid join token"),
        (&other.nodes[0].invitation(), 3, "another federation"),
        (&first_token, 5, "does not match the token"),
    ] {
        let said = edge.setup(&["node", "trust", token]);
        assert!(said.code == code && said.err.contains(why), "{said:?}");
    }
    assert_eq!(member.setup(&["node", "trust", &token]).code, 2);
    edge.setup(&["node", "trust", &token, "--dry-run"]).ok();
    assert_eq!(authority(&edge), first);

    edge.setup_hearing(&["node", "trust", "-"], &format!("{token}\n")).ok();
    assert_eq!(authority(&edge), authority(member));
    edge.terminate();
    edge.spawn();
    wait_for_state(member, "up");
}

#[test]
fn revoking_its_token_disconnects_a_running_edge() {
    let (asterisks, federation) = (Asterisks::start(&[SimVersion::V22]), Federation::start(1));
    let (member, root) = (&federation.nodes[0], tempfile::tempdir().unwrap());
    let mut edge = Node::new(root.path(), "branch");
    asterisks.give(0, &mut edge);
    edge.setup(&["join", "--edge", &member.invitation()]).ok();
    edge.spawn();
    wait_for_state(member, "up");

    let token = fs::read_to_string(edge.data_dir().join("security/edge-token")).unwrap();
    member.asks(&["token", "revoke", token.split('.').nth(1).unwrap()]).ok();
    wait_for_state(member, "down");
}
