//! Voicemail without Asterisk: secrets, the command line, copies of audio and backups. Calls are in the lab.

use std::fs;
use std::path::{Path, PathBuf};

use fed_core::ids::UserId;
use fed_core::kinds::VoiceMessage;
use serde_json::json;

use crate::records::{fails, import, prints, run};
use crate::support::{Federation, Node, until, write_private};

/// Also the key of the fixture.
const BACKUP_KEY: &str = "a key of some length";
/// Frozen: the id of alice's recording `one`.
const ID: &str = "2bd806c9-7692c3ad3540bb80";

/// More than two chunks of a transfer between nodes. Also the audio in the fixture.
pub(crate) fn audio() -> Vec<u8> {
    (0..=250).cycle().take(600_000).collect()
}

pub(crate) fn audio_file(node: &Node, id: &str) -> PathBuf {
    node.data_dir().join(format!("voicemail/{id}.wav"))
}

fn secret(node: &Node, text: &str) -> String {
    let file = node.dir.join("secret");
    write_private(&file, text);
    file.display().to_string()
}

/// Gives alice a message without audio, and returns its id.
pub(crate) fn add_record(node: &Node, recording: &str, pending: bool) -> String {
    let user = UserId::new("alice").unwrap();
    let (id, message) = (VoiceMessage::id(&user, recording), VoiceMessage::new(&user, &audio()));
    let csv = format!(
        "id,user,bytes,sha256,pending\n{id},alice,{},{},{pending}\n",
        message.bytes, message.sha256
    );
    run(node, &import(node, "voicemail-message", &csv)).ok();
    id
}

/// Gives alice a message whose audio only this node has, and returns its id.
pub(crate) fn add_message(node: &Node, recording: &str, pending: bool) -> String {
    let id = add_record(node, recording, pending);
    fs::create_dir_all(node.data_dir().join("voicemail")).unwrap();
    let whole = node.dir.join("whole.wav");
    fs::write(&whole, audio()).unwrap();
    fs::rename(whole, audio_file(node, &id)).unwrap();
    id
}

/// Deletes another message, which makes each node check its files.
pub(crate) fn trigger_upkeep(node: &Node, recording: &str) {
    let id = add_message(node, recording, false);
    run(node, &format!("voicemail erase alice {id} --yes")).ok();
    until("deleted audio is removed", || {
        (!audio_file(node, &id).exists()).then_some(())
    });
}

fn expect_audio(node: &Node) {
    let file = node.dir.join("saved.wav");
    let save = format!("voicemail save {ID} {}", file.display());
    run(node, &save).ok();
    fails(node, &save, 2, "already exists");
    assert!(fs::read(&file).unwrap() == audio());
    fs::remove_file(file).unwrap();
}

fn expect_restored(backup: &Path) {
    let root = tempfile::tempdir().unwrap();
    let mut node = Node::new(root.path(), "restored");
    let key = secret(&node, BACKUP_KEY);
    node.setup(&[
        "backup",
        "restore",
        backup.to_str().unwrap(),
        "--key-file",
        &key,
        "--yes",
    ])
    .ok();
    node.run();
    until("the message is listed", || {
        (node.json_if_ok(&["voicemail", "messages", "alice"])?[0]["copies"] == json!(["restored"])).then_some(())
    });
    expect_audio(&node);
}

#[test]
fn a_committed_backup_with_audio_is_restored() {
    expect_restored(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/voicemail.fedbackup"));
}

#[test]
fn audio_is_copied_repaired_backed_up_and_kept_while_it_has_a_record() {
    let federation = Federation::start(3);
    let (nodes, origin) = (&federation.nodes, &federation.nodes[0]);
    origin.add_user("alice", "1001").ok();
    let create = |node: &Node, name: &str| {
        let (file, key) = (node.dir.join(name), secret(node, BACKUP_KEY));
        (
            run(
                node,
                &format!("-o json backup create {} --key-file {key}", file.display()),
            )
            .ok(),
            file,
        )
    };
    assert_eq!(create(origin, "empty").0.json()["format"], 1);
    assert_eq!(add_message(origin, "one", false), ID);
    let pending = add_message(origin, "two", true);
    let two_copies = || {
        let whole = |node: &&Node| fs::read(audio_file(node, ID)).is_ok_and(|file| file == audio());
        (nodes.iter().filter(whole).count() >= 2).then_some(())
    };
    let (said, backup) = create(&nodes[1], "whole");
    assert_eq!((&said.json()["format"], said.err.as_str()), (&json!(2), ""));
    expect_restored(&backup);
    trigger_upkeep(origin, "three");
    until("a second copy", two_copies);

    fs::write(audio_file(origin, ID), b"damaged").unwrap();
    expect_audio(origin);
    trigger_upkeep(origin, "four");
    until("the damaged copy is replaced", two_copies);
    assert!(audio_file(origin, &pending).exists());

    let reader = origin.token("reader", &["--role", "reader"]);
    let save = ["voicemail", "save", ID, "unused.wav", "--dry-run"];
    crate::roles::refused(origin, &reader, &save, "needs the role");
    nodes
        .iter()
        .for_each(|node| drop(fs::remove_file(audio_file(node, ID))));
    fails(origin, &save.join(" "), 3, "no reachable node has the audio");
    assert!(create(origin, "incomplete").0.err.contains(ID));

    fails(origin, "user remove alice --yes", 3, "in use by voicemail-message");
    fails(
        origin,
        &format!("voicemail erase alice {ID} other --yes"),
        4,
        "no message \"other\"",
    );
    fails(origin, "voicemail erase alice --all", 2, "--yes");
    prints(origin, "voicemail erase alice --all --dry-run", "would be deleted");
    prints(origin, "voicemail erase alice --all --yes", "deleted: 2");
    prints(origin, "voicemail erase alice --all --yes", "deleted: 0");
    run(origin, "user remove alice --yes").ok();
}

#[test]
fn secrets_are_checked_sealed_redacted_and_resealed() {
    const SECRETS: [(&str, &str); 2] = [("voicemail", "482913570264"), ("smtp", "canary-of-smtp")];
    let mut federation = Federation::start(1);
    let node = &mut federation.nodes[0];
    node.add_user("alice", "1001").ok();
    let bad = secret(node, "12a4");
    for (line, code, why) in [
        ("voicemail add bob", 4, "user bob does not exist"),
        ("voicemail messages bob", 4, "user bob does not exist"),
        ("voicemail save ../x unused.wav", 2, "id of"),
        (
            "voicemail add alice --email a@example.com,b@example.com",
            2,
            "email of voicemail alice",
        ),
        ("voicemail add alice --max-seconds 601", 2, "2 to 600"),
        (&format!("voicemail add alice --pin-file {bad}"), 2, "4 to 12 digits"),
        ("smtp add a", 2, "host of smtp a"),
        ("smtp add a --host 127.0.0.1 --username u", 2, "both"),
        (
            &format!("smtp add a --host mail.example --tls none --username u --password-file {bad}"),
            2,
            "needs TLS",
        ),
    ] {
        fails(node, line, code, why);
    }
    let mut shown = String::new();
    let flags = ["--pin-file", "--host 127.0.0.1 --username u --password-file"];
    for ((kind, text), flags) in SECRETS.into_iter().zip(flags) {
        let add = format!("add alice {flags} {}", secret(node, text));
        for verb in [
            &format!("{add} --dry-run"),
            &add,
            "show alice",
            "list -o json",
            "remove alice --dry-run",
        ] {
            shown += &run(node, &format!("{kind} {verb}")).ok().out;
        }
    }
    run(node, "voicemail set alice --max-messages 5").ok();
    shown += &run(node, "audit list").ok().out;
    let operator = node.token("operator", &["--role", "operator"]);
    crate::roles::refused(
        node,
        &operator,
        &["voicemail", "export", "--with-secrets"],
        "needs the role admin",
    );

    fs::write(node.data_dir().join("security/new-cluster-key"), "").unwrap();
    until("the secrets are resealed", || {
        node.log().contains("or used an older key").then_some(())
    });
    node.kill();
    shown += &node.log();
    for file in glob::glob(&format!("{}/**/*", node.data_dir().display())).unwrap() {
        shown += &String::from_utf8_lossy(&fs::read(file.unwrap()).unwrap_or_default());
    }
    assert!(shown.contains(r#""pin":""#), "the stored records were searched");
    let keys = node.data_dir().join("security/cluster.key");
    write_private(&keys, fs::read_to_string(&keys).unwrap().lines().next().unwrap());
    node.run();
    for (kind, text) in SECRETS {
        assert!(!shown.contains(text), "the secret of {kind} was shown or stored");
        prints(node, &format!("{kind} export --with-secrets"), text);
    }
}
