//! Tokens against real nodes: with and without their certificates, and where nobody can tell whether one still holds.

use std::path::Path;

use crate::roles::refused;
use crate::support::{Federation, until, write_private};

#[test]
fn the_text_of_a_token_is_worth_nothing_without_its_certificate_unless_it_was_made_so() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let [whole, other] = ["whole", "other"].map(|name| node.token(name, &["--role", "reader"]));
    node.asks_as(&whole, &["status"]).ok();
    let read = |file: &Path| std::fs::read_to_string(file).unwrap();
    let (whole, other) = (read(&whole), read(&other));
    let (token, certificate) = whole.split_once('\n').unwrap();
    let (_, others) = other.split_once('\n').unwrap();
    let stolen = node.dir.join("stolen");
    write_private(&stolen, token);
    refused(node, &stolen, &["status"], "requires its client certificate");
    write_private(&stolen, &format!("{token}\n{others}"));
    refused(node, &stolen, &["status"], "token is unknown");
    // Half of it is said to be half, before anybody is asked.
    write_private(&stolen, &format!("{token}\n{}", &certificate[..certificate.len() / 2]));
    let said = node.asks_as(&stolen, &["status"]);
    assert!(
        said.code == 2 && said.err.contains("the whole output of `fed-node token create`"),
        "{said:?}"
    );

    let plain = node.token("plain", &["--role", "reader", "--without-certificate"]);
    assert_eq!(read(&plain).lines().count(), 1);
    node.asks_as(&plain, &["status"]).ok();
    let listed = node.json(&["token", "list"]);
    let bound = listed.as_array().unwrap().iter().map(|token| {
        let name = token["name"].as_str().unwrap();
        (name.to_owned(), token["certificate"].as_bool().unwrap())
    });
    let bound: std::collections::BTreeMap<String, bool> = bound.collect();
    assert!(bound["whole"] && bound["other"] && !bound["plain"], "{listed}");
}

#[test]
fn what_cannot_be_taken_back_is_given_to_no_token_while_nobody_can_tell_whether_it_holds() {
    let mut federation = Federation::start(2);
    federation.nodes[0].add_user("alice", "1001").ok();
    let admin = federation.nodes[0].token("admin", &["--role", "admin"]);
    federation.nodes[1].kill();
    let node = &federation.nodes[0];
    until("n1 knows that it has no quorum", || {
        let said = node.asks_as(&admin, &["user", "export"]);
        (said.code != 0 && said.err.contains("was revoked")).then_some(())
    });
    let file = node.dir.join("map.fedbackup");
    let key = node.dir.join("key");
    write_private(&key, "a key of some length\n");
    let backup = [
        "backup",
        "create",
        file.to_str().unwrap(),
        "--key-file",
        key.to_str().unwrap(),
    ];
    let said = node.asks_as(&admin, &backup);
    assert!(said.code == 5 && said.err.contains("was revoked"), "{said:?}");
    // Whoever is at the node has its files anyway. That it was done is written down when it can be.
    let digests = node.asks(&["user", "export"]).ok();
    assert!(digests.out.contains("alice"), "{digests:?}");
    federation.nodes[1].run();
    let node = &federation.nodes[0];
    until("the log has who read digests", || {
        let log = node.json_if_ok(&["audit", "list"])?;
        let read = |entry: &&serde_json::Value| entry["what"].to_string().contains("read digests");
        log.as_array()?
            .iter()
            .find(read)
            .map(|entry| assert_eq!(entry["who"], "local"))
    });
}
