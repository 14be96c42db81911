//! Every mailbox that takes calls is listed, or is named as Asterisk's own.

use crate::records::{fails, prints, run};
use crate::support::Federation;

#[test]
fn a_mailbox_without_a_record_is_listed_shown_and_changed() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    for user in ["ann --mailbox 1001", "bob --mailbox 1002@default", "cat", "dan"] {
        run(node, &format!("user add {user} --password-stdin")).ok();
    }
    run(node, "voicemail add cat").ok();
    let listed = node.json(&["voicemail", "list"]);
    let ids = Vec::from_iter(listed.as_array().unwrap().iter().map(|mailbox| &mailbox["id"]));
    assert_eq!(ids, ["ann", "cat"]);
    let notes = run(node, "voicemail list").ok().err;
    assert!(notes.contains("1002@default of bob"), "{notes}");

    assert_eq!(node.json(&["voicemail", "show", "ann"])["max_messages"], 100);
    fails(node, "voicemail show bob", 4, "Asterisk's own");
    fails(node, "voicemail set bob --max-messages 7", 4, "Asterisk's own");
    fails(node, "voicemail show dan", 4, "does not exist");
    fails(node, "voicemail show nobody", 4, "does not exist");
    fails(node, "voicemail remove ann --yes", 4, "user set ann --mailbox ''");

    prints(node, "voicemail set ann --max-messages 7", "changed");
    assert_eq!(node.json(&["voicemail", "show", "ann"])["max_messages"], 7);
    let removed = run(node, "voicemail remove ann --yes").ok().err;
    assert!(removed.contains("will still take messages"), "{removed}");
    assert_eq!(node.json(&["voicemail", "show", "ann"])["max_messages"], 100);
}
