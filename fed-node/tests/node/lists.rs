//! Lists, queues and YAML in the forms in which administrators keep them.

use serde_json::{Value, json};

use crate::configuration::{OFFICE, apply, config, idle_federation};
use crate::http::Curl;
use crate::records::{fails, prints, run};
use crate::support::{Federation, Node, Said, write_private};

fn office() -> Federation {
    let federation = idle_federation();
    apply(&federation.nodes[0], OFFICE);
    federation
}

fn import(node: &Node, noun: &str, name: &str, text: &str) -> Said {
    let file = node.dir.join(name);
    write_private(&file, text);
    run(node, &format!("{noun} import {}", file.display()))
}

/// The exported records of a kind.
fn records(node: &Node, kind: &str) -> Value {
    node.json(&["config", "export"])[kind].take()
}

#[test]
fn dids_are_read_with_blanks_and_with_the_destinations_of_freepbx() {
    let federation = office();
    let node = &federation.nodes[0];
    let said = import(
        node,
        "inbound-route",
        "a.csv",
        "id,did,to\nhall,+1 202 555 0142,alice\n",
    );
    assert!(said.code == 2 && said.err.contains("+1 202 555 0142"), "{said:?}");

    let list = "extension,destination,description\n2025550131,\"from-did-direct,1002,1\",Bob\n\
        2025550132,\"ext-queues,600,1\",Help\n2025550133,\"ext-local,vmb1003,1\",Box\n2025550134,\"ivr-7,s,1\",Menu\n";
    let said = import(node, "inbound-route", "b.csv", list).ok();
    assert!(
        said.err.contains("2025550134") && said.err.contains("ivr-7"),
        "{said:?}"
    );
    import(node, "inbound-route", "c.txt", "(202) 555-0135;1001\n").ok();
    run(node, "inbound-route set 2025550135 --did 2025550135 --did 2025550139").ok();
    import(node, "inbound-route", "c.txt", "1,2025550135,1001\n").ok();
    let routes = records(node, "inbound-route");
    for (last, to) in [(1, "bob"), (2, "queue:support"), (3, "mailbox:carol"), (5, "alice")] {
        assert_eq!(routes[format!("202555013{last}")]["to"], to, "{routes}");
    }
    assert!(routes["2025550134"].is_null());
    assert_eq!(routes["2025550135"]["did"], json!(["2025550135", "2025550139"]));
}

#[test]
fn phones_are_read_by_mac_address_vendor_and_extension() {
    let federation = office();
    let node = &federation.nodes[0];
    let list =
        "Extension;Model;MAC Address;Brand\n1001;T54W;00:00:5E:00:53:A1;YEALINK\n1002;VVX 250;0000.5e00.53a2;Polycom\n";
    import(node, "phone", "phones.csv", list).ok();
    let phones = records(node, "phone");
    assert_eq!(phones["00005e0053a1"]["model"], "T54W");
    for (mac, vendor, device) in [("00005e0053a1", "yealink", "alice"), ("00005e0053a2", "poly", "bob")] {
        assert_eq!(
            [&phones[mac]["vendor"], &phones[mac]["device"]],
            [vendor, device],
            "{phones}"
        );
    }
}

#[test]
fn flags_files_and_yaml_accept_the_same_spellings() {
    let federation = office();
    let node = &federation.nodes[0];
    run(
        node,
        "group add flags --number 511 --member 1001 --member 1002 --strategy In-Order",
    )
    .ok();
    import(
        node,
        "group",
        "g.csv",
        "id,number,member,strategy\ncsv,512,1001 1002,In-Order\n",
    )
    .ok();
    let file = "group: {yaml: {number: 513, member: [1001, 1002], strategy: In-Order}}\n\
        menu: {late: {greeting: welcome, key: {1: alice}}}\n\
        schedule: {shop: {hours: [Mon-Fri 09:00-17:00], time_zone: UTC, open_to: alice}}\n\
        inbound-route: {shop: {did: [+1 202 555 0121], to: 'schedule:shop'}}";
    apply(node, file);
    assert!(apply(node, file).out.contains("no changes"));
    let groups = records(node, "group");
    for id in ["flags", "csv", "yaml"] {
        assert_eq!(groups[id]["member"], json!(["alice", "bob"]), "{groups}");
        assert_eq!(groups[id]["strategy"], "in-order");
    }
    assert_eq!(records(node, "inbound-route")["shop"]["did"], json!(["+12025550121"]));

    for (file, why) in [
        ("device:\n  bob: {user: bob, password: '${BOB}'}", "{env: NAME}"),
        ("queue:\n  support:\n    exit_key: #\n", "quote"),
    ] {
        let said = config(node, "apply office.yaml", file);
        assert!(said.code == 2 && said.err.contains(why), "{said:?}");
    }
}

#[test]
fn queues_and_mailboxes_of_freepbx_keep_their_options() {
    let federation = office();
    let node = &federation.nodes[0];
    let queues = "[630]\nstrategy=ringall\nannounce-position=yes\nannounce-frequency=45\nautopause=yes\n\
        member=Local/1002@from-queue/n,3,Bob\nmember=Local/1003@from-queue/n,0,Carol\n";
    import(node, "queue", "queues.conf", queues).ok();
    let queue = &records(node, "queue")["630"];
    assert_eq!([&queue["announce_position"], &queue["auto_pause"]], [45, 1], "{queue}");
    assert!(queue["priority"].to_string().contains("bob="), "{queue}");

    let peer = |n| format!("[{n}]\ntype=friend\nhost=dynamic\nsecret=horse-of-{n}\nmailbox={n}@device\n");
    import(node, "user", "sip_additional.conf", &(peer(830) + &peer(831))).ok();
    import(
        node,
        "voicemail",
        "voicemail.conf",
        "[default]\n830 => 4830,Una,una@pbx.example\n",
    )
    .ok();
    let mailboxes = records(node, "voicemail");
    assert!(
        mailboxes["830"].to_string().contains("una@pbx.example") && mailboxes["831"].is_null(),
        "{mailboxes}"
    );

    let users = "User Extension,Secret,Voicemail Status\n840,horse-of-840,enable\n841,horse-of-841,disable\n";
    import(node, "user", "batch.csv", users).ok();
    let users = run(node, "user export").ok().out;
    assert!(users.contains("840@default") && !users.contains("841@"), "{users}");
}

#[test]
fn a_blocklist_of_100_000_numbers_is_imported_applied_exported_and_removed() {
    let federation = office();
    let node = &federation.nodes[0];
    let is_blocked = |n: u32| {
        let plan = run(node, &format!("route +12025550100 --from +4416{:08} --explain", n * 7));
        (plan.out + &plan.err).contains("blocks")
    };
    let list = |range: std::ops::Range<u32>| String::from_iter(range.map(|n| format!("+44 16 {:08};survey\n", n * 7)));
    import(
        node,
        "blocklist",
        "spam.txt",
        &format!("# callers\n{}", list(0..100_000)),
    )
    .ok();
    assert_eq!(
        [0, 399, 400, 99_999, 100_000].map(is_blocked),
        [true, true, true, true, false]
    );

    let exported = run(node, "config export").ok().out;
    assert_eq!(exported.matches("+4416").count(), 100_000);
    assert!(apply(node, &exported).out.contains("no changes"));
    prints(node, "blocklist list", "spam");
    run(node, "blocklist set spam --withheld true").ok();
    assert!(is_blocked(99_999));

    import(node, "blocklist", "spam.txt", &list(1_000..1_600)).ok();
    assert_eq!([0, 1_000, 1_599, 99_999].map(is_blocked), [false, true, true, false]);
    let api = Curl::tls(node, node.client).role(node, "operator");
    let shorter = r#"{"writes": [{"put": {"kind": "blocklist", "id": "spam", "body": {"caller": ["1900."]}}}]}"#;
    api.fails("POST /v1/batch", shorter, 409, "more callers");
    import(node, "blocklist", "spam.txt", &list(1_599..1_601).repeat(2)).ok();
    assert_eq!([1_000, 1_598, 1_600].map(is_blocked), [false, false, true]);

    import(node, "blocklist", "spam.txt", &list(1_000..1_600)).ok();
    run(node, "blocklist remove spam --yes").ok();
    fails(node, "blocklist show spam", 4, "spam");
    run(node, "blocklist add spam --caller 1900.").ok();
    assert_eq!([1_000, 1_599].map(is_blocked), [false; 2]);
    assert_eq!(records(node, "blocklist")["spam"]["caller"], json!(["1900."]));
}

#[test]
fn the_record_routes_and_sql_show_a_long_blocklist_whole() {
    let federation = office();
    let node = &federation.nodes[0];
    let api = Curl::tls(node, node.client).role(node, "operator");
    let numbers = |count: u32| Vec::from_iter((0..count).map(|n| format!("+4416{n:08}")));
    import(node, "blocklist", "spam.txt", &numbers(600).join("\n")).ok();
    let is_everywhere = |count| {
        let all = json!(numbers(count));
        assert_eq!(api.ok("GET /v1/records/blocklist/spam", "")["body"]["caller"], all);
        assert_eq!(
            api.ok("GET /v1/records/blocklist", "")["records"][0]["body"]["caller"],
            all
        );
        assert_eq!(records(node, "blocklist")["spam"]["caller"], all);
        let rows = node.json(&["sql", "SELECT json_array_length(caller) FROM blocklists"]);
        assert_eq!(rows["rows"], json!([[count]]));
    };
    is_everywhere(600);
    // As the console writes.
    let put = json!({"put": {"kind": "blocklist", "id": "spam", "body": {"caller": numbers(500)}}});
    api.ok("POST /v1/batch", &json!({"writes": [put]}).to_string());
    is_everywhere(500);
    for count in [900, 401, 400, 450, 3] {
        api.ok(
            "PUT /v1/records/blocklist/spam",
            &json!({"caller": numbers(count)}).to_string(),
        );
        is_everywhere(count);
    }
}

#[test]
fn national_and_international_forms_of_a_number_are_the_same() {
    let federation = office();
    let node = &federation.nodes[0];
    let explain = |words: &str| {
        let plan = run(node, &format!("route {words} --explain"));
        plan.out + &plan.err
    };
    run(node, "setting set national_prefix +49=0").ok();
    fails(node, "setting set national_prefix 49", 2, "+49=0");
    run(node, "inbound-route add national --did 0305550100 --to alice").ok();
    run(node, "inbound-route add block --did +4930555XXXX --to bob").ok();
    run(node, "inbound-route add rest --did X. --to carol").ok();
    for (did, route) in [
        ("+49305550100", "national"),
        ("0049305550100", "national"),
        ("0305550111", "block"),
        ("+33305550100", "rest"),
    ] {
        let plan = explain(did);
        assert!(plan.contains(&format!("inbound-route {route},")), "{did}: {plan}");
    }

    // The last numbers are beyond the list's own record.
    let many = String::from_iter((0..500).map(|n| format!("+4940555{n:04}\n")));
    let list = format!("0900*\n00*\n+1*\n{many}0895550100\n");
    import(node, "blocklist", "spam.txt", &list).ok();
    run(node, "user-blocklist add alice --caller 0695550100").ok();
    for (caller, is_blocked) in [
        ("+499005550100", true),
        ("+49895550100", true),
        ("+49695550100", true),
        ("+33155550100", true),
        ("+491715550100", false),
    ] {
        let plan = explain(&format!("+49305550100 --from {caller}"));
        assert_eq!(plan.contains("blocks"), is_blocked, "{caller}: {plan}");
    }
}
