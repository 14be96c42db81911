//! `config export`, `diff` and `apply` on real nodes, and imports that exceed one batch.

use std::fmt::Write as _;
use std::process::Stdio;

use fed_core::kinds;
use rand::prelude::*;
use serde_json::{Value, json};

use crate::records::{fails, import, prints, run};
use crate::sounds::wav;
use crate::support::{Federation, Node, Said, until, write_private};

pub(crate) const OFFICE: &str = include_str!("../../../docs/office.yaml");
const SECRETS: [(&str, &str); 7] = [
    ("ALICE_PASSWORD", "alice-correct-horse"),
    ("BOB_PASSWORD", "bob-correct-horse"),
    ("CAROL_PASSWORD", "carol-correct-horse"),
    ("TRUNK_PASSWORD", "trunk-correct-horse"),
    ("ALICE_PIN", "048291"),
    ("BOB_PIN", "593027"),
    ("CAROL_PIN", "716482"),
];

/// One node that has made its own initial writes, so that only the test changes its revision.
pub(crate) fn idle_federation() -> Federation {
    let federation = Federation::start(1);
    until("the node has opened its session", || {
        federation.nodes[0].log().contains("its session is open").then_some(())
    });
    federation
}

/// Runs `config ARGS` in the node's folder, where `office.yaml` holds `file`.
pub(crate) fn config(node: &Node, args: &str, file: &str) -> Said {
    write_private(&node.dir.join("office.yaml"), file);
    std::fs::write(node.dir.join("welcome.wav"), wav(1, 1)).unwrap();
    let mut command = node.way(&node.program).command();
    command.arg("config").args(args.split(' '));
    command.current_dir(&node.dir).envs(SECRETS).stdin(Stdio::null());
    Said::of(command.output().unwrap())
}

#[track_caller]
pub(crate) fn apply(node: &Node, file: &str) -> Said {
    config(node, "apply office.yaml", file).ok()
}

fn diff(node: &Node, file: &str) -> Said {
    config(node, "diff office.yaml", file)
}

/// With secrets.
fn export(node: &Node) -> String {
    run(node, "config export --with-secrets").ok().out
}

fn revision(node: &Node) -> Value {
    node.json(&["status"])["revision"].clone()
}

/// The revision of the last change. A comparison of secrets also takes a revision, for its entry in the audit log.
pub(crate) fn last_change(node: &Node) -> Value {
    let entries = node.json(&["audit", "list"]);
    let mut entries = entries.as_array().unwrap().iter();
    let change = entries.rfind(|entry| !entry["what"][0].as_str().unwrap().starts_with("read "));
    change.unwrap()["revision"].clone()
}

fn stored(node: &Node) -> Value {
    node.json(&["config", "export"])
}

/// The example with these replacements, in turn.
#[track_caller]
fn office_with(replacements: &[(&str, &str)]) -> String {
    replacements.iter().fold(OFFICE.to_owned(), |file, (old, new)| {
        assert!(file.contains(old), "{old}");
        file.replace(old, new)
    })
}

fn line_of(file: &str, text: &str) -> usize {
    file.lines().position(|line| line.contains(text)).unwrap() + 1
}

/// The cases share one node, and each leaves the example on it.
#[test]
fn the_example_office_is_managed_from_its_file() {
    let federation = idle_federation();
    let node = &federation.nodes[0];
    applies_in_any_order_and_only_once(node);
    let original = export(node);
    for case in [
        an_export_is_stable_and_keeps_the_secrets_that_it_omits,
        what_users_set_is_kept_unless_the_file_names_it,
        only_prune_deletes,
        numbers_are_swapped_and_objects_renamed,
        an_invalid_file_writes_nothing_and_its_errors_name_their_lines,
        a_half_applied_file_is_completed,
        an_upload_to_the_console_reads_no_files_and_keeps_its_role,
    ] {
        case(node);
        assert_eq!(export(node), original);
    }
}

fn applies_in_any_order_and_only_once(node: &Node) {
    let empty = last_change(node);
    let said = diff(node, OFFICE);
    assert!(said.code == 7 && said.out.contains("+ queue support"), "{said:?}");
    assert!(SECRETS.iter().all(|(_, secret)| !said.out.contains(secret)), "{said:?}");
    config(node, "apply office.yaml --dry-run", OFFICE).ok();
    assert_eq!(last_change(node), empty);

    let mut sections = Vec::from_iter(OFFICE.split("\n\n"));
    // The comment and the anchor stay in front.
    sections[2..].shuffle(&mut StdRng::seed_from_u64(49));
    let said = apply(node, &sections.join("\n"));
    assert!(said.out.ends_with("applied\n"), "{said:?}");
    prints(node, "route 700 --from alice --explain", "menu main");
    prints(node, "route +12025550100 --explain", "schedule hours");
    prints(node, "voicemail export --with-secrets", "048291");

    let applied = last_change(node);
    assert_eq!(apply(node, OFFICE).out, "no changes\n");
    assert_eq!(
        config(node, "apply office.yaml --prune", OFFICE).ok().out,
        "no changes\n"
    );
    assert_eq!(diff(node, OFFICE).code, 0);
    assert_eq!(last_change(node), applied);
}

fn an_export_is_stable_and_keeps_the_secrets_that_it_omits(node: &Node) {
    let plain = run(node, "config export").ok().out;
    assert_eq!(run(node, "config export").ok().out, plain);
    assert!(SECRETS.iter().all(|(_, secret)| !plain.contains(secret)), "{plain}");
    assert!(!plain.contains("md5_ha1"), "{plain}");
    assert_eq!(
        config(node, "diff office.yaml --prune", &plain).ok().out,
        "no changes\n"
    );
    let before = revision(node);
    apply(node, &plain);
    assert_eq!(revision(node), before);

    let changed = plain
        .replace("max_channels: 4", "max_channels: 5")
        .replace("max_messages: 50", "max_messages: 60")
        .replace("    user: bob\n", "    user: bob\n    max_contacts: 7\n");
    let reader = node.token("reader", &["--role", "reader"]);
    let said = node.hears_as(&reader, &["config", "diff", "-"], "user: {alice: {name: A}}");
    assert!(said.code == 7 && said.out.contains("~ user alice"), "{said:?}");
    let said = node.hears_as(&reader, &["config", "apply", "-"], "user: {alice: {name: A}}");
    assert_eq!(said.code, 3, "{said:?}");
    for file in [&changed, &plain] {
        let said = apply(node, file);
        assert!(said.out.contains("0 to add, 5 to change, 0 to delete"), "{said:?}");
    }
}

fn what_users_set_is_kept_unless_the_file_names_it(node: &Node) {
    apply(
        node,
        "user: {bob: {name: Bob, numbers: [1002], forward_busy: 1003, do_not_disturb: true}}\n\
         user-options: {bob: {paused: true}}",
    );
    run(node, "schedule set hours --switch closed").ok();
    let renamed = office_with(&[("name: Bob", "name: Robert"), ("12-25", "12-26")]);
    config(node, "apply office.yaml --prune", &renamed).ok();
    let now = stored(node);
    assert_eq!(
        now["user"]["bob"],
        json!({"name": "Robert", "numbers": ["1002"], "forward_busy": "1003", "do_not_disturb": true})
    );
    assert_eq!(now["schedule"]["hours"]["switch"], "closed");
    assert_eq!(now["user-options"]["bob"]["paused"], true);
    let without = run(node, "config export --omit-live-state").ok().out;
    assert!(
        ["forward_busy", " switch:", "paused"]
            .iter()
            .all(|name| !without.contains(name))
    );

    let named = office_with(&[
        ("name: Bob", "name: Bob, forward_busy: null, do_not_disturb: false"),
        ("    open_to:", "    switch: null\n    open_to:"),
    ]);
    apply(node, &named);
    run(node, "user-options remove bob --yes").ok();
}

fn only_prune_deletes(node: &Node) {
    run(node, "user add dave --number 1004 --password-stdin").ok();
    run(node, "group add extra --number 500 --member dave").ok();
    let before = last_change(node);
    let said = apply(node, OFFICE);
    assert!(said.err.contains("kept without --prune"), "{said:?}");
    assert_eq!(diff(node, OFFICE).code, 0);
    assert_eq!(config(node, "diff office.yaml --prune", OFFICE).code, 7);
    let said = config(node, "apply office.yaml --prune", OFFICE);
    assert!(said.code == 2 && said.err.contains("--yes"), "{said:?}");
    for object in ["- user dave", "- device dave", "- group extra"] {
        assert!(said.out.contains(object), "{said:?}");
    }
    assert_eq!(last_change(node), before);
    config(node, "apply office.yaml --prune --yes", OFFICE).ok();
}

fn numbers_are_swapped_and_objects_renamed(node: &Node) {
    let swapped = office_with(&[
        ("1001", "X1"),
        ("1002", "1001"),
        ("X1", "1002"),
        ("\"600\"", "X2"),
        ("\"700\"", "\"600\""),
        ("X2", "\"700\""),
    ]);
    apply(node, &swapped);
    let now = stored(node);
    assert_eq!(now["user"]["alice"]["numbers"], json!(["1002"]));
    assert_eq!(now["queue"]["support"]["number"], json!(["700"]));
    assert_eq!(diff(node, &swapped).code, 0);
    apply(node, OFFICE);

    // Each new object takes the number, DID or pattern of the one that it replaces.
    let renamed = office_with(&[
        ("carol", "caroline"),
        ("support", "help"),
        ("  office:", "  front:"),
        ("national", "domestic"),
        ("carrier", "telco"),
        ("welcome:", "hello:"),
        ("greeting: welcome", "greeting: hello"),
    ]);
    assert_eq!(config(node, "apply office.yaml", &renamed).code, 3);
    for file in [&renamed, OFFICE] {
        config(node, "apply office.yaml --prune --yes", file).ok();
        assert_eq!(config(node, "diff office.yaml --prune", file).code, 0);
    }
}

fn an_invalid_file_writes_nothing_and_its_errors_name_their_lines(node: &Node) {
    let before = last_change(node);
    for (last, code, at, why) in [
        ("group:\n  last:\n    membr: [bob]", 2, "membr", "did you mean member?"),
        (
            "group:\n  last:\n    member: [bob]\n    strategy: x",
            2,
            "strategy",
            "strategy",
        ),
        ("group:\n  last:\n    member: [nobody]", 3, "last:", "nobody"),
        (
            "group:\n  last:\n    member: [bob]\n    number: [600]",
            3,
            "last:",
            "600",
        ),
        (
            "room:\n  last:\n    number: [900]\n    pin: {env: NO_SUCH_PIN}",
            2,
            "NO_SUCH",
            "is not set",
        ),
        ("group:\n  last:\n    number: [*97]", 2, "*97", "quote a text"),
    ] {
        let file = office_with(&[("name: Alice", "name: Alicia")]) + last;
        for verb in ["apply", "diff"] {
            let said = config(node, &format!("{verb} office.yaml"), &file);
            let place = format!("office.yaml: line {}: ", line_of(&file, at));
            assert!(
                said.code == code && said.err.contains(&place) && said.err.contains(why),
                "{place}{why}: {said:?}"
            );
        }
    }
    assert_eq!(last_change(node), before);
}

fn a_half_applied_file_is_completed(node: &Node) {
    for line in [
        "inbound-route remove office",
        "schedule remove hours",
        "device remove carol",
    ] {
        run(node, &format!("{line} --yes")).ok();
    }
    // A number that was given up for a swap, and not taken yet.
    run(node, "user set bob --number was-1002").ok();
    let said = apply(node, OFFICE);
    assert!(said.out.contains("3 to add, 1 to change, 0 to delete"), "{said:?}");
}

/// Runs the commands as the console does.
fn an_upload_to_the_console_reads_no_files_and_keeps_its_role(node: &Node) {
    let token = std::fs::read_to_string(node.token("upload", &["--role", "reader", "--without-certificate"])).unwrap();
    let refusal = "not in an upload";
    for (args, upload, why) in [
        ("config apply -", "voicemail: {bob: {pin: {env: BOB_PIN}}}", refusal),
        ("config apply -", "sound: {new: {audio: {file: welcome.wav}}}", refusal),
        (
            "voicemail import -",
            "[default]\n1002 => 4711,Bob\n#include more.conf\n",
            refusal,
        ),
        ("config apply -", "user: {new: {}}", "role"),
    ] {
        let path = node.dir.join("upload");
        write_private(&path, upload);
        let mut command = node.way(&node.program).command();
        command.args(args.split(' ')).current_dir(&node.dir).envs(SECRETS);
        command.env("FED_CONSOLE_SESSION", token.trim());
        let said = Said::of(command.stdin(std::fs::File::open(path).unwrap()).output().unwrap());
        assert!(said.code != 0 && said.err.contains(why), "{upload}: {said:?}");
    }
}

#[test]
fn an_export_of_every_kind_fills_another_federation() {
    // A floating address needs two candidates.
    let federations = [Federation::start(2), Federation::start(2)];
    let [first, second] = federations.each_ref().map(|federation| &federation.nodes[0]);
    let mut file = json!({
        "setting": {"hop_limit": "5"},
        "user": {"example": {"name": "Müller: #1", "numbers": ["0049"], "preferred_nodes": ["n1"]}},
        "device": {"example": {"user": "example", "password": "correct-horse"}},
    });
    let kinds = || kinds::all().iter().filter(|schema| !schema.internal);
    for schema in kinds() {
        let id = match schema.name {
            "phone" => "001565aabbcc",
            "ban" | "floating-address" => "192.0.2.1",
            _ => "example",
        };
        file[schema.name][id] = serde_json::from_str(schema.example).unwrap();
    }
    file["sound"]["example"]["audio"] = json!({"file": "welcome.wav"});
    let file = format!("{file:#}");
    apply(first, &file);
    assert_eq!(diff(first, &file).ok().out, "no changes\n");
    let sections = stored(first);
    assert!(kinds().all(|schema| sections[schema.name].is_object()), "{sections}");
    for flags in ["", " --with-secrets", " --omit-live-state"] {
        let exported = run(first, &format!("config export{flags}")).ok().out;
        assert_eq!(
            config(first, "diff office.yaml --prune", &exported).ok().out,
            "no changes\n"
        );
    }

    let said = config(second, "apply office.yaml", &export(first));
    assert!(said.code == 2 && said.err.contains("export with --sounds"), "{said:?}");
    let sounds = first.dir.join("audio");
    let command = format!("config export --with-secrets --sounds {}", sounds.display());
    let exported = run(first, &command).ok().out;
    apply(second, &exported);
    assert_eq!(export(second), export(first));
    std::fs::remove_dir_all(&sounds).unwrap();
    assert_eq!(run(second, &command).ok().out, exported);
    assert_eq!(std::fs::read(sounds.join("example.wav")).unwrap(), wav(1, 1));

    config(second, "apply office.yaml --prune --yes", "{}").ok();
    let left = stored(second);
    assert_eq!(Vec::from_iter(left.as_object().unwrap().keys()), ["ban", "setting"]);
}

#[test]
fn more_rows_than_a_batch_holds_are_applied_exported_and_imported() {
    const USERS: usize = 4_100;
    let federation = idle_federation();
    let node = &federation.nodes[0];
    let mut file = String::new();
    for (section, fields) in [("user", "{}"), ("voicemail", "{max_messages: 50}")] {
        writeln!(file, "{section}:").unwrap();
        (0..USERS).for_each(|n| writeln!(file, "  u{n:04}: {fields}").unwrap());
    }
    let empty = revision(node);
    let said = config(node, "apply office.yaml", &format!("{file}  unknown: {{}}\n"));
    let place = format!("line {}: ", 2 * USERS + 3);
    assert!(said.code == 3 && said.err.contains(&place), "{said:?}");
    assert_eq!(revision(node), empty);
    apply(node, &file);

    let exported = run(node, "voicemail export").ok().out;
    assert_eq!(exported.lines().count(), USERS + 1);
    let applied = revision(node);
    prints(node, &import(node, "voicemail", &exported), "imported: 4100");
    let changed = exported.replace(",50,", ",60,");
    assert_ne!(changed, exported);
    let invalid = import(node, "voicemail", &changed.replace("u4099", "unknown"));
    fails(node, &invalid, 3, "line 4101: ");
    assert_eq!(revision(node), applied);
    run(node, &import(node, "voicemail", &changed)).ok();
    assert_eq!(run(node, "voicemail export").ok().out, changed);
}
