//! Voicemail audio when nodes leave or are lost.

use std::fs;

use serde_json::{Value, json};

use crate::records::{fails, prints, run};
use crate::support::{Federation, Node, scrape, until};
use crate::voicemail::{add_message, add_record, audio, audio_file, trigger_upkeep};

fn id_of(node: &Node) -> String {
    node.json(&["status"])["node"].to_string()
}

fn has_audio(node: &Node, id: &str) -> bool {
    fs::read(audio_file(node, id)).is_ok_and(|file| file == audio())
}

fn give(node: &Node, id: &str, audio: &[u8]) {
    fs::create_dir_all(node.data_dir().join("voicemail")).unwrap();
    fs::write(audio_file(node, id), audio).unwrap();
}

fn doctor(node: &Node) -> Value {
    let report = node.setup(&["-o", "json", "doctor"]).json();
    let mut checks = report["checks"].as_array().unwrap().iter();
    checks.find(|row| row["check"] == "voicemail copies").unwrap().clone()
}

fn until_down(asked: &Node, name: &str) {
    until("the node is down", || {
        run(asked, "status")
            .out
            .contains(&format!("{name} is down"))
            .then_some(())
    });
}

#[test]
fn two_learners_that_share_all_copies_leave_at_once_and_no_audio_is_lost() {
    let mut federation = Federation::start(4);
    let mut fifth = Node::new(&federation.nodes[0].dir, "n5");
    fifth.setup(&["join", &federation.nodes[0].invitation()]).ok();
    fifth.run();
    until("n5 is up", || {
        run(&fifth, "status").out.contains("5 of 5 nodes up").then_some(())
    });
    let (staying, fourth) = federation.nodes.split_at_mut(3);
    let fourth = &mut fourth[0];
    fourth.add_user("alice", "1001").ok();
    let ids = ["one", "two", "three"].map(|name| add_message(fourth, name, false));
    ids.iter().for_each(|id| give(&fifth, id, &audio()));
    prints(
        fourth,
        "leave --dry-run",
        "3 voicemail recording(s) are copied to other nodes",
    );

    std::thread::scope(|scope| {
        for node in [&*fourth, &fifth] {
            scope.spawn(move || run(node, "leave --yes").ok());
        }
    });
    for id in &ids {
        assert!(staying.iter().filter(|node| has_audio(node, id)).count() >= 2, "{id}");
    }
    assert_eq!((fourth.ends(), fifth.ends()), (0, 0));
}

#[test]
fn a_node_stays_until_another_one_has_an_undamaged_copy() {
    let mut federation = Federation::start(2);
    let [first, second] = &mut federation.nodes[..] else {
        panic!()
    };
    first.add_user("alice", "1001").ok();
    // A file in place of the folder: the first node can store no audio.
    let folder = first.data_dir().join("voicemail");
    fs::write(&folder, "").unwrap();
    let id = add_message(second, "one", false);
    fails(second, "leave --yes", 3, "cannot hand over its voicemail audio");
    prints(first, "status", "2 of 2 nodes up");

    fs::remove_file(folder).unwrap();
    give(first, &id, b"damaged");
    run(second, "leave --yes").ok();
    assert!(has_audio(first, &id));
}

#[test]
fn a_damaged_copy_is_found_without_being_played() {
    let mut federation = Federation::start(3);
    let [first, second, third] = &mut federation.nodes[..] else {
        panic!()
    };
    first.add_user("alice", "1001").ok();
    let id = add_record(first, "one", false);
    third.kill();
    give(second, &id, &audio());
    give(third, &id, b"damaged");
    give(first, &id, &audio());
    third.run();
    until("the damaged file is set aside", || {
        audio_file(third, &id).with_extension("damaged").exists().then_some(())
    });
}

#[test]
fn missing_copies_are_reported_and_keep_a_stopped_node_from_being_removed() {
    let mut federation = Federation::start(3);
    let [first, second, third] = &mut federation.nodes[..] else {
        panic!()
    };
    first.add_user("alice", "1001").ok();
    let reader = first.token("reader", &["--role", "reader"]);
    let id = add_record(first, "one", false);
    third.kill();
    until_down(first, "n3");
    for line in ["leave n3 --yes", "leave n3 --dry-run", "plan leave n3"] {
        fails(
            first,
            line,
            3,
            "last copy of 1 voicemail recording(s) (users include alice)",
        );
    }
    prints(first, "leave n3 --cut-off --dry-run", "last copy of 1 voicemail");
    let metric = |copies: u8| {
        let sample = format!("fed_node_voicemail_underreplicated{{copies=\"{copies}\"}} 1\n");
        [&*first, &*second].iter().any(|node| scrape(node).contains(&sample))
    };
    until("the lost message is counted", || metric(0).then_some(()));
    for node in [&*first, &*second] {
        prints(node, "status", "1 with no reachable copy (users include alice)");
    }
    let shown = first.asks_as(&reader, &["status"]).ok().out;
    assert!(
        shown.contains("1 with no reachable copy") && !shown.contains("alice"),
        "{shown}"
    );
    assert_eq!(doctor(second)["grade"], "fail");

    // One copy, which cannot be repaired: the second node has a file in place of its folder.
    let folder = second.data_dir().join("voicemail");
    fs::write(&folder, "").unwrap();
    give(first, &id, &audio());
    until("the single copy is counted", || metric(1).then_some(()));
    prints(second, "status", "1 with only one copy");
    assert_eq!(doctor(first)["grade"], "warn");

    fs::remove_file(folder).unwrap();
    run(first, "leave n3 --yes").ok();
    until("the repair is counted", || {
        let copies = &second.json(&["status"])["voicemail"];
        (*copies == json!({"messages": 1, "with_one_copy": 0, "without_copy": 0, "users": []})).then_some(())
    });
    assert_eq!(doctor(first)["grade"], "ok");
}

#[test]
fn cutting_off_a_node_saves_its_audio_and_resolves_its_pending_messages() {
    let federation = Federation::start(3);
    let [first, second, third] = &federation.nodes[..] else {
        panic!()
    };
    first.add_user("alice", "1001").ok();
    let receipts = |node: &Node, ids: &[&str]| {
        let flags: String = ids.iter().map(|id| format!(" --messages {id}")).collect();
        run(node, &format!("voicemail-receipts add {}{flags}", id_of(node))).ok();
    };
    let id = |name| fed_core::kinds::VoiceMessage::id(&fed_core::ids::UserId::new("alice").unwrap(), name);
    let [lost, copied, waiting] = ["lost", "copied", "waiting"].map(id);
    receipts(third, &[&lost, &copied]);
    receipts(second, &[&waiting]);
    add_message(third, "lost", true);
    add_message(first, "copied", true);
    add_message(second, "waiting", true);
    let stored = add_message(third, "stored", false);

    run(first, "leave n3 --cut-off --yes").ok();
    assert!(has_audio(first, &stored) || has_audio(second, &stored));
    let states = || {
        let messages = first.json(&["voicemail", "messages", "alice"]);
        [&lost, &copied, &waiting].map(|id| {
            let found = messages
                .as_array()
                .unwrap()
                .iter()
                .find(|message| message["id"] == **id);
            found.map_or(Value::Null, |message| message["state"].clone())
        })
    };
    let expected = [Value::Null, json!("new"), json!("pending")];
    until("the orphans are resolved", || (states() == expected).then_some(()));
    trigger_upkeep(first, "other");
    assert_eq!(states(), expected, "a member's pending message is left to that member");
    let receipts = run(first, "voicemail-receipts export").ok().out;
    assert!(
        !receipts.contains(&lost),
        "its recording would be collected again: {receipts}"
    );

    run(
        first,
        &format!("voicemail save {stored} {}/saved.wav", first.dir.display()),
    )
    .ok();
    until("the export is audited with message and user", || {
        let entry = format!("read voicemail audio {stored} of user alice");
        run(first, "audit list").out.contains(&entry).then_some(())
    });
}
