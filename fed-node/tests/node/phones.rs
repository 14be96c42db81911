//! What administrators do with phones and bans. The lab tries them with real calls.

use crate::records::{fails, import, prints, run};
use crate::support::Federation;

#[test]
fn a_phone_owns_its_devices_password_through_changes_and_imports() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    for user in ["ann", "bob"] {
        run(node, &format!("user add {user} --password-stdin")).ok();
    }
    let revision = |device: &str| node.json(&["device", "show", device])["revision"].as_u64().unwrap();
    let secrets = || node.json(&["phone", "export", "--with-secrets"])[0].clone();
    let changes = |line: &str| {
        let before = ["ann", "bob"].map(revision);
        run(node, line).ok();
        [revision("ann") != before[0], revision("bob") != before[1]]
    };
    let add = "phone add 00-15-65-AA-BB-CC --vendor snom --device ann";
    fails(node, &add.replace("ann", "nobody"), 4, "does not exist");
    fails(node, &add.replace("snom", "acme"), 2, "yealink");
    fails(node, &format!("{add} --enrol soon"), 2, "such as 2h");
    assert_eq!(
        changes(&format!("{} --dry-run", add.replace("snom", "poly"))),
        [false, false]
    );
    assert_eq!(changes(add), [false, false]);
    fails(node, "phone url 001565aabbcc", 4, "provisioning is off");
    assert_eq!(changes("phone set 0015.65aa.bbcc --vendor yealink"), [true, false]);
    let first = secrets();
    assert_eq!(changes("phone set 001565aabbcc --lamp 100"), [false, false]);
    let with_lamp = secrets();
    assert_eq!(with_lamp["password"], first["password"]);
    assert_eq!(changes("device set ann --codec alaw"), [true, false]);
    assert_eq!(
        changes(&import(node, "phone", &run(node, "phone export").ok().out)),
        [false, false]
    );
    assert_eq!(secrets(), with_lamp);
    let blank = "id,url_token,password\n001565aabbcc,,\n";
    assert_eq!(changes(&import(node, "phone", blank)), [false, false]);
    assert_eq!(secrets(), with_lamp);
    fails(
        node,
        "phone set 001565aabbcc --password-file=",
        2,
        "a value is required",
    );
    fails(node, "user remove ann --yes", 3, "in use by phone 001565aabbcc");

    assert_eq!(changes("phone set 001565aabbcc --device bob"), [false, true]);
    assert_ne!(secrets()["password"], first["password"]);
    run(node, "device set ann --password-stdin").ok();
    fails(node, "device set bob --password-stdin", 3, "phone set 001565aabbcc");
    run(node, "phone add 000413000001 --vendor snom --device ann").ok();
    assert_eq!(changes("phone lock-out 000413000001 --yes"), [true, false]);
}

#[test]
fn a_ban_covers_an_ipv6_network_in_any_spelling() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    run(node, "ban add 2001:DB8:0:1::7 --until 2h").ok();
    prints(node, "ban show 2001:db8:0:1:ffff::1", "2001-db8-0-1--");
    run(node, "ban add ::ffff:192.0.2.9").ok();
    fails(node, "ban add 192.0.2.9", 3, "exists");
    fails(node, "ban add scanner", 2, "IP address");
    run(node, "ban remove 2001-db8-0-1-- --yes").ok();
}
