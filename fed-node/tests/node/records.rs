//! Record kinds on real nodes: every kind of the registry, then profiles and device options as users meet them.

use fed_core::kinds::{self, Body};
use fed_core::records::Role;
use fed_node::cli::ha1;
use fed_node::config::Secret;
use fed_proto::client as pb;
use serde_json::json;
use tokio::runtime::Runtime;
use tonic::Code;

use crate::support::{Federation, Node, Said, client, records, until, write_private};

/// Runs a command line, with the password `secret` on stdin if it asks for one.
pub(crate) fn run(node: &Node, line: &str) -> Said {
    let args: Vec<&str> = line.split(' ').collect();
    if line.contains("--password-stdin") {
        node.hears(&args, "secret\n")
    } else {
        node.asks(&args)
    }
}

#[track_caller]
pub(crate) fn fails(node: &Node, line: &str, code: i32, why: &str) {
    let said = run(node, line);
    assert!(said.code == code && said.err.contains(why), "{line}: {said:?}");
}

#[track_caller]
pub(crate) fn prints(node: &Node, line: &str, text: &str) {
    let said = run(node, line).ok();
    assert!(said.out.contains(text), "{line}: no {text:?} in {said:?}");
}

/// The command line that imports `csv`.
pub(crate) fn import(node: &Node, noun: &str, csv: &str) -> String {
    let file = node.dir.join("import.csv");
    write_private(&file, csv);
    format!("{noun} import {}", file.display())
}

fn digest(name: &str, password: &str) -> String {
    ha1(name, "federated", &Secret::new(password))
}

#[test]
fn every_kind_has_api_roles_audit_watch_export_and_backup() {
    // A floating address needs two candidates.
    let federation = Federation::start(2);
    let node = &federation.nodes[0];
    run(
        node,
        "user add example --auth-name 0004f2aabbcc --mailbox 1 --password-stdin",
    )
    .ok();
    crate::sounds::store_example_audio(node);
    let runtime = Runtime::new().unwrap();
    let mut clients = [Role::Reader, Role::Operator, Role::Admin].map(|role| {
        let token = std::fs::read_to_string(node.token(role.name(), &["--role", role.name()])).unwrap();
        (role, runtime.block_on(records(node, &token)))
    });
    let mut exports = Vec::new();
    // No client may write the mirror of a home.
    for schema in kinds::all().iter().filter(|schema| !schema.name.starts_with("home-")) {
        let id = match schema.name {
            "phone" => "001565aabbcc",
            "ban" | "floating-address" => "192.0.2.1",
            _ => "example",
        };
        let (kind, id) = (schema.name.to_owned(), id.to_owned());
        // The leader writes too, so the first put need not be the next entry.
        let mut written = None;
        let mut redacted: Body = serde_json::from_str(schema.example).unwrap();
        schema.redact(&mut redacted);
        for (role, api) in clients.iter_mut().rev() {
            let denied = |least| (!role.holds(least)).then_some(Code::PermissionDenied);
            let put = pb::PutRecordRequest {
                kind: kind.clone(),
                id: id.clone(),
                body: schema.example.to_owned(),
                expect: None,
            };
            let put = runtime.block_on(api.put_record(put));
            written = written.or(put.as_ref().ok().map(|reply| reply.get_ref().revision));
            assert_eq!(
                put.err().map(|error| error.code()),
                denied(schema.access.write),
                "{kind} {role}"
            );
            let delete = pb::DeleteRecordRequest {
                kind: kind.clone(),
                id: "absent".to_owned(),
                expect: None,
            };
            let delete = runtime.block_on(api.delete_record(delete)).unwrap_err();
            assert_eq!(delete.code(), denied(schema.access.write).unwrap_or(Code::NotFound));
            let get = pb::GetRecordRequest {
                kind: kind.clone(),
                id: id.clone(),
                ..Default::default()
            };
            let got = runtime
                .block_on(api.get_record(get))
                .map(|reply| reply.into_inner().body);
            assert_eq!(
                got.map_err(|error| error.code()),
                denied(schema.access.read).map_or(Ok(json!(redacted).to_string()), Err)
            );
        }
        let described = runtime
            .block_on(clients[2].1.list_kinds(pb::ListKindsRequest::default()))
            .unwrap();
        let described = described
            .get_ref()
            .kinds
            .iter()
            .find(|found| found.name == kind)
            .unwrap();
        assert_eq!((described.count, described.fields.len()), (1, schema.fields.len()));
        let (event, before) = (format!("{}_put", kind.replace('-', "_")), written.unwrap() - 1);
        let watched = run(node, &format!("-o json watch --after {before} --count 1")).ok().out;
        assert!(watched.contains(&event) && !watched.contains("record/"), "{watched}");
        prints(node, &format!("audit list --since {before}"), &format!("{event} {id}"));
        prints(node, &format!("{kind} list"), &id);
        let plain = run(node, &format!("{kind} export")).ok().out;
        let flag = if schema.has_secrets() { " --with-secrets" } else { "" };
        let command = format!("{kind} export{flag}");
        let export = run(node, &command).ok().out;
        assert_eq!(plain != export, schema.has_secrets(), "{plain}");
        // The second import must keep the secrets.
        for file in [&export, &plain] {
            prints(node, &import(node, &kind, file), "imported: 1");
        }
        exports.push((command, export));
    }

    let root = tempfile::tempdir().unwrap();
    write_private(&root.path().join("key"), "a key of some length\n");
    let files = format!("{0}/backup --key-file {0}/key", root.path().display());
    run(node, &format!("backup create {files}")).ok();
    let mut restored = Node::new(root.path(), "restored");
    restored
        .setup(&format!("backup restore {files} --yes").split(' ').collect::<Vec<_>>())
        .ok();
    restored.run();
    until("a quorum", || {
        (restored.json(&["status"])["quorum"] == true).then_some(())
    });
    for (command, export) in exports {
        assert_eq!(run(&restored, &command).ok().out, export);
    }
    fails(&restored, "profile remove example --yes", 3, "is in use by");
}

#[test]
fn doctor_names_emergency_numbers_that_do_not_leave_through_a_route() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let after = |line: &str| {
        run(node, line).ok();
        let report = node.setup(&["-o", "json", "doctor"]).json();
        let mut checks = report["checks"].as_array().unwrap().iter();
        let check = checks.find(|check| check["check"] == "emergency routes");
        check.map_or_else(String::new, |check| format!("{} {}", check["grade"], check["seen"]))
    };
    for line in ["provider add p --host 127.0.0.1", "trunk add t --provider p"] {
        run(node, line).ok();
    }
    run(node, "user add ann --number 110 --password-stdin").ok();
    assert!(
        run(node, "site add s --emergency-trunk t")
            .ok()
            .err
            .contains("110 reaches an extension")
    );
    run(node, "site remove s --yes").ok();
    fails(node, "setting set emergency_numbers 11[02]", 2, "110 is an extension");
    for (line, grade, end) in [
        (
            "outbound-route add a --pattern 0X. --trunk t",
            "warn",
            "not been chosen; 110 reach an extension instead",
        ),
        ("user set ann --number 1100", "warn", "have not been chosen"),
        ("setting set emergency_numbers 11[02]", "warn", "route: 110, 112"),
        ("outbound-route remove a --yes", "warn", "route: 110, 112"),
        // This node has no Asterisk.
        (
            "outbound-route add b --pattern 112 --trunk t",
            "warn",
            "route: 110; emergency numbers whose trunks run at no live node: 112",
        ),
    ] {
        let found = after(line);
        assert!(
            found.contains(grade) && found.ends_with(&format!("{end}\"")),
            "{line}: {found}"
        );
    }
}

#[test]
fn profiles_are_edited_at_any_node_and_bad_input_changes_nothing() {
    let federation = Federation::start(3);
    let node = &federation.nodes[1];
    let options = || federation.nodes[2].json(&["profile", "show", "srtp"])["options"].clone();
    run(
        node,
        "profile add srtp --set media_encryption=sdes --set aor.qualify_frequency=30",
    )
    .ok();
    run(node, "user add alice --profile srtp --password-stdin").ok();
    let edit = "profile set srtp --set language=de --unset aor.qualify_frequency";
    prints(
        node,
        &format!("{edit} --dry-run"),
        "aor.qualify_frequency: 30 -> (none)\n  language: de",
    );
    prints(
        node,
        "user remove alice --dry-run",
        "device-options alice would be deleted",
    );
    for (line, code, why) in [
        ("profile add srtp", 3, "profile srtp exists"),
        ("profile add a/b", 2, "id of profile a/b"),
        ("profile set srtp", 2, "--unset"),
        ("profile set srtp --set langauge=de", 2, "did you mean language?"),
        ("profile set srtp --set aors=x", 2, "option aors of profile srtp"),
        ("profile set srtp --set language", 2, "KEY=VALUE"),
        ("profile set srtp --set language=de --set language=fr", 2, "twice"),
        ("profile set srtp --unset language", 2, "not set"),
        (
            "profile set absent --set language=de",
            4,
            "profile absent does not exist",
        ),
        ("profile remove srtp", 2, "--yes"),
        ("profile remove srtp --yes", 3, "in use by device-options alice"),
        (
            "user add bob --profile absent --password-stdin",
            4,
            "profile absent does not exist",
        ),
        ("user show bob", 4, "user bob does not exist"),
        ("setting set record/profile/srtp {}", 2, "no such setting"),
        ("setting unset record/profile/srtp", 2, "not valid"),
        ("setting get record/profile/srtp", 4, "does not exist"),
    ] {
        fails(node, line, code, why);
    }
    fails(
        node,
        &import(node, "profile", "id,options\nsrtp,{}\nother,[]\n"),
        2,
        "line 3",
    );
    fails(
        node,
        &import(node, "profile", "id,option\nsrtp,{}\n"),
        2,
        "no column \"option\"",
    );
    let spreadsheet = import(node, "profile", "\u{feff}ID;Options\r\nfax;\r\n;\r\n \r\n");
    prints(node, &format!("{spreadsheet} --dry-run"), "profile fax would be");
    for line in ["setting list", "audit list"] {
        let out = run(node, line).ok().out;
        assert!(!out.contains("record/"), "{out}");
    }
    assert_eq!(
        options(),
        json!({"aor.qualify_frequency": "30", "media_encryption": "sdes"})
    );
    run(node, edit).ok();
    assert_eq!(options(), json!({"language": "de", "media_encryption": "sdes"}));
    assert_eq!(node.json(&["user", "show", "alice"])["devices"][0]["profile"], "srtp");
    run(node, "device set alice --profile=").ok();
    run(node, "profile remove srtp --yes").ok();
    assert_eq!(node.json(&["profile", "list"]), json!([]));
    federation.hashes_agree();
}

#[test]
fn the_digest_follows_the_authentication_name_on_every_path() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let has = |name: &str, password: &str| {
        let row = &node.json(&["user", "export"])[0];
        let stated = if name == "alice" { "" } else { name };
        assert_eq!(
            (&row["auth_name"], &row["md5_ha1"]),
            (&json!(stated), &json!(digest(name, password)))
        );
    };
    run(node, "profile add office").ok();
    run(node, "user add alice --auth-name mac1 --password-stdin").ok();
    run(node, "device set alice --codec alaw --profile office").ok();
    fails(node, "device set alice --auth-name mac2", 2, "needs the password");
    fails(node, "device set alice --auth-name a:b", 2, "auth_name");
    fails(
        node,
        "device-options set alice --auth-name mac2",
        3,
        "needs the password",
    );
    fails(node, "device-options remove alice --yes", 3, "needs the password");
    Runtime::new().unwrap().block_on(async {
        // A client that predates authentication names can keep the digest, but not replace it with a wrong one.
        let mut api = client(node, &node.local_token()).await;
        let get = pb::GetRequest {
            id: "alice".to_owned(),
            ..Default::default()
        };
        let stored = api.get_device(get).await.unwrap().into_inner().device.unwrap();
        for (md5_ha1, error) in [
            (String::new(), None),
            (digest("mac1", "secret"), None),
            (digest("alice", "new"), Some(Code::FailedPrecondition)),
        ] {
            let device = Some(pb::Device {
                md5_ha1,
                ..stored.clone()
            });
            let put = api.put_device(pb::PutDeviceRequest { device, expect: None }).await;
            assert_eq!(put.err().map(|error| error.code()), error);
        }
    });
    has("mac1", "secret");
    run(node, &import(node, "user", "user,password\nalice,imported\n")).ok();
    has("mac1", "imported");
    run(node, "device set alice --password-stdin").ok();
    has("mac1", "secret");

    let export = run(node, "user export").ok().out;
    prints(node, &import(node, "user", &export), "0 added, 0 changed");
    fails(
        node,
        &import(node, "user", &export.replace("mac1", "mac2")),
        2,
        "previous auth_name",
    );
    fails(
        node,
        &import(node, "user", &export.replace("office", "absent")),
        2,
        "profile absent",
    );
    let cleared = import(node, "user", &export.replace("office", ""));
    prints(node, &format!("{cleared} --dry-run"), "profile: office -> (none)");
    prints(node, &cleared, "1 changed");
    assert_eq!(run(node, "user export").ok().out, export.replace("office", ""));
    run(node, "user remove alice --yes").ok();
    assert_eq!(node.json(&["device-options", "list"]), json!([]));
    run(node, &import(node, "user", &export)).ok();
    assert_eq!(run(node, "user export").ok().out, export);

    run(node, "device set alice --auth-name= --password-stdin").ok();
    has("alice", "secret");
}

#[test]
fn more_device_options_than_a_page_survive_import_and_export() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let lines: Vec<String> = (0..1001).map(|n| format!("u{n:04},mac{n},secret")).collect();
    run(
        node,
        &import(node, "user", &format!("user,auth_name,password\n{}", lines.join("\n"))),
    )
    .ok();
    let rows = node.json(&["user", "export"]);
    for n in 0..lines.len() {
        assert_eq!(rows[n]["auth_name"], format!("mac{n}"));
    }
}

#[test]
fn a_new_federation_qualifies_phones_until_that_is_unset() {
    let mut federation = Federation::start(1);
    let node = &mut federation.nodes[0];
    prints(node, "setting get qualify_frequency", "25");
    run(node, "setting unset qualify_frequency").ok();
    node.terminate();
    node.run();
    federation.settle(1);
    let node = &federation.nodes[0];
    node.add_user("alice", "1001").ok();
    assert_eq!(node.json(&["setting", "get", "qualify_frequency"])["set"], false);
}

#[test]
fn bad_input_for_services_names_the_record() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    for line in [
        "user add ann --number 101 --password-stdin",
        "group add inner --number 500 --member ann --overflow 101",
        "group add outer --member group:inner",
        "queue add help --number 600 --member ann --overflow 500",
        "feature-codes add default --set pull=*12",
        "class add lobby",
        "user add bob --no-device --service-class lobby --forward-busy 600",
        "user add night --no-device --number 102",
        "group add reception --member ann --overflow 102",
    ] {
        let said = run(node, line).ok();
        assert!(!said.err.contains("warning"), "{line}: {said:?}");
    }
    // Refusals are audited, so the revision advances even though no record changes.
    let state = || {
        let nouns = ["user", "group", "queue", "room", "class", "feature-codes"];
        let exports = nouns.map(|noun| node.asks(&[noun, "export"]).ok().out);
        (exports, node.json(&["setting", "list"]))
    };
    let before = state();
    for (line, why) in [
        ("queue set help --member nobody", "user nobody does not exist"),
        ("room add r --number 101", "101 already leads to user ann"),
        ("room add r --number *78", "*78 is in use by feature-codes default"),
        ("user set ann --number 600", "600 is in use by queue help"),
        (
            "user set ann --forward-busy 600",
            "user ann -> queue help -> group inner -> user ann",
        ),
        (
            "group set inner --member group:outer --dry-run",
            "group inner -> group outer -> group inner",
        ),
        ("user remove ann --yes", "user ann is in use by group inner"),
        ("user remove night --yes", "user night is in use by group reception"),
        ("room add hall --number 112", "112 is an emergency number"),
        ("setting set emergency_progress_timeout 1", "from 2 to 30"),
        ("setting set reconnect yes", "use off, phones or all"),
        ("setting set reconnect_timeout 0", "from 5 to 300"),
        ("feature-codes set default --set pull=112", "112 is an emergency number"),
        ("group remove inner --yes", "group inner: it is in use by queue help"),
        ("queue remove help --yes", "queue help: it is in use by user bob"),
        ("class remove lobby --yes", "class lobby: it is in use by user bob"),
        ("queue add HELP --number 601", "differs only in case from help"),
        ("room add r --number h", "reserved extension"),
        (
            "room add r --number 900 --node nowhere",
            "room r: node nowhere does not exist",
        ),
        ("room add r", "number of room r"),
        ("group set inner --strategy random", "all, in-order, round-robin"),
        ("class add c --allow 0[9", "allow of class c"),
        ("class add c --feature fax", "feature of class c"),
        ("feature-codes set default --set pul=*13", "did you mean pull?"),
        ("feature-codes set default --set pull=*721", "followed by a number"),
        ("setting set emergency_numbers 112,police", "setting emergency_numbers"),
    ] {
        let said = run(node, line);
        assert!(said.code != 0 && said.err.contains(why), "{line}: {said:?}");
    }
    assert_eq!(state(), before);
    prints(node, "route 600", "1. wait in the queue (help)");
    prints(node, "route *12 --from ann --explain", "*12 is the feature code pull");
}

#[test]
fn a_floating_address_that_cannot_work_is_refused() {
    let federation = Federation::start(2);
    let node = &federation.nodes[0];
    let add = |rest: &str| format!("floating-address add {rest}");
    for (rest, why) in [
        ("224.0.0.1 --port 5080 --candidate n1 n2", "unicast IP address"),
        ("192.0.2.1 --port 5080 --candidate n1 n9", "node n9 does not exist"),
        ("192.0.2.1 --candidate n1 n2", "has its own SIP on port 5060"),
        ("2001:db8::1 --port 5080 --candidate n1 n2", "of the same family"),
    ] {
        fails(node, &add(rest), 2, why);
    }
    run(node, &add("192.0.2.1 --port 5080 --candidate n1 --candidate n2")).ok();
    fails(
        node,
        &add("198.51.100.1 --port 5080 --candidate n1 n2"),
        2,
        "router id 1",
    );
    let said = run(node, "floating-address rehearse 192.0.2.1");
    assert!(
        said.code != 0 && said.err.contains("no reachable node holds"),
        "{said:?}"
    );
}
