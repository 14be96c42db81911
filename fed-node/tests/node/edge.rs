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
