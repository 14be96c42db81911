//! What backups and rehearsals must not do: fill a disk, leave clear text, displace good backups, or reach production.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use fed_core::kinds::VoiceMessage;

use crate::records::{import, prints, run};
use crate::support::{Federation, Node, Signal, fed_node, says, scrape, signal, until, write_private};
use crate::voicemail::{add_message, add_record};

/// A backup folder and a key.
struct Folder {
    dir: PathBuf,
    key: String,
    root: tempfile::TempDir,
}

impl Folder {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let (dir, key) = (root.path().join("backups"), root.path().join("key"));
        fs::create_dir(&dir).unwrap();
        write_private(&key, "a key of some length");
        let key = key.display().to_string();
        Self { dir, key, root }
    }

    fn schedule(&self, node: &mut Node) {
        node.flags.extend([
            "--backup-every=1s".to_owned(),
            "--backup-keep=1".to_owned(),
            format!("--backup-dir={}", self.dir.display()),
            format!("--backup-key-file={}", self.key),
        ]);
    }

    fn names(&self, ending: &str) -> Vec<String> {
        let entries = fs::read_dir(&self.dir).unwrap().flatten();
        let names = entries.map(|entry| entry.file_name().into_string().unwrap());
        names.filter(|name| name.ends_with(ending)).collect()
    }

    /// Makes a backup beside the folder.
    fn create(&self, node: &Node) -> String {
        let file = self.root.path().join("manual").display().to_string();
        run(node, &format!("backup create {file} --key-file {}", self.key)).ok();
        file
    }
}

fn files_in(folder: &Path) -> Vec<String> {
    let found = glob::glob(&format!("{}/**/*", folder.display())).unwrap().flatten();
    found.map(|path| path.display().to_string()).collect()
}

fn with_alice() -> Federation {
    let federation = Federation::start(1);
    federation.nodes[0].add_user("alice", "1001").ok();
    federation
}

#[test]
fn a_scheduled_backup_that_would_take_the_reserved_space_is_not_begun() {
    let (folder, mut federation) = (Folder::new(), with_alice());
    let node = &mut federation.nodes[0];
    // Records of 12 GiB of audio, on a disk that has 6 GiB above the reserve.
    let mut csv = "id,user,bytes,sha256\n".to_owned();
    csv.extend((0..1_024).map(|n| format!("2bd806c9-{n:016x},alice,{},{n:064x}\n", VoiceMessage::MAX_BYTES)));
    run(node, &import(node, "voicemail-message", &csv)).ok();
    node.kill();
    let disk = rustix::fs::statvfs(&folder.dir).unwrap();
    let reserve = ((disk.f_bavail * disk.f_frsize) >> 20).saturating_sub(6 << 10).max(1);
    node.flags.push(format!("--disk-min-free-mb={reserve}"));
    folder.schedule(node);
    node.run();
    until("an attempt has ended", || {
        let log = node.log();
        (log.contains("scheduled backup") || log.contains("backup saved")).then_some(())
    });
    assert!(
        node.log()
            .contains(&format!("not enough space in {}", folder.dir.display()))
    );
    assert!(scrape(node).contains("fed_node_backups_total{result=\"failed\"} 1\n"));
    assert_eq!(folder.names(""), [""; 0]);
}

#[test]
fn an_incomplete_backup_is_not_verified_and_displaces_no_complete_one() {
    let (folder, mut federation) = (Folder::new(), with_alice());
    let node = &mut federation.nodes[0];
    let id = add_record(node, "one", false);
    let complete = "federation-100-r7.fedbackup";
    fs::write(folder.dir.join(complete), "").unwrap();
    let said = says(&[
        "-o",
        "json",
        "backup",
        "verify",
        &folder.create(node),
        "--key-file",
        &folder.key,
    ]);
    assert!(
        said.code == 9 && said.json()["verified"] == false && said.err.contains(&id),
        "{said:?}"
    );

    node.kill();
    folder.schedule(node);
    node.run();
    let first = until("there is an incomplete backup", || {
        folder.names(".incomplete.fedbackup").pop()
    });
    until("a newer one replaces it", || {
        (!folder.dir.join(&first).exists()).then_some(())
    });
    assert!(folder.dir.join(complete).exists() && !node.log().contains("saved and verified"));
    let page = scrape(node);
    for sample in [
        "fed_node_backups_total{result=\"made\"} 0\n",
        "fed_node_backup_last_timestamp_seconds 100\n",
    ] {
        assert!(page.contains(sample), "{sample}");
    }
    assert!(!page.contains("{result=\"incomplete\"} 0\n"));

    run(node, "voicemail erase alice --all --yes").ok();
    until("a complete backup replaces them", || {
        (!folder.dir.join(complete).exists() && folder.names(".incomplete.fedbackup").is_empty()).then_some(())
    });
}

#[test]
fn a_stop_or_crash_during_a_backup_leaves_nothing_behind() {
    let (folder, mut federation) = (Folder::new(), with_alice());
    let node = &mut federation.nodes[0];
    add_message(node, "one", false);
    node.kill();
    // What an older version left.
    let old = folder.dir.join("fed-backup-0123456789abcdef");
    fs::create_dir(&old).unwrap();
    fs::write(old.join("voicemail.x.wav"), "").unwrap();
    let yesterday = SystemTime::now() - Duration::from_secs(86_400);
    File::open(&old).unwrap().set_modified(yesterday).unwrap();
    folder.schedule(node);
    let freeze_in_a_backup = |node: &Node| {
        until("a backup is in progress", || {
            signal(node.pid(), Signal::STOP);
            let partial = folder.names(".part").pop();
            if partial.is_none() {
                signal(node.pid(), Signal::CONT);
            }
            partial
        })
    };
    node.run();
    let partial = freeze_in_a_backup(node);
    node.kill();
    assert!(!old.exists());
    let left = folder.names("");
    assert!(left.iter().all(|name| name.contains(".fedbackup")), "{left:?}");

    node.run();
    until("the partial file is removed", || {
        (!folder.dir.join(&partial).exists()).then_some(())
    });
    freeze_in_a_backup(node);
    signal(node.pid(), Signal::TERM);
    signal(node.pid(), Signal::CONT);
    assert_eq!(node.ends(), 0);
    assert_eq!(folder.names(""), folder.names(".fedbackup"));
    assert_eq!(files_in(&node.data_dir().join("backup-in-progress")), [""; 0]);
}

#[test]
fn verifying_writes_no_audio_to_disk() {
    let (folder, federation) = (Folder::new(), with_alice());
    add_message(&federation.nodes[0], "one", false);
    let file = folder.create(&federation.nodes[0]);
    // No file may be as large as the audio, which has 600,000 bytes. `ulimit` counts blocks of 512.
    let limited = std::process::Command::new("sh")
        .args(["-c", "ulimit -f 1000 && exec \"$@\"", "sh"])
        .arg(fed_node().get_program())
        .args(["backup", "verify", &file, "--key-file", &folder.key])
        .env("TMPDIR", &folder.dir)
        .output()
        .unwrap();
    assert!(limited.status.success(), "{limited:?}");
}

#[test]
fn only_a_real_restore_sends_the_mail_that_was_due_and_schedules_backups() {
    let (folder, mut federation) = (Folder::new(), with_alice());
    let node = &mut federation.nodes[0];
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    let port = server.local_addr().unwrap().port();
    run(node, "voicemail add alice --email alice@example.com").ok();
    run(
        node,
        &format!("smtp add office --host 127.0.0.1 --port {port} --tls none"),
    )
    .ok();
    let id = add_message(node, "one", false);
    run(node, &format!("voicemail-message set {id} --email-due")).ok();
    let file = folder.create(node);
    node.kill();
    while server.accept().is_ok() {}

    let restored = |name: &str, flags: &[&str]| {
        let mut node = Node::new(folder.root.path(), name);
        let restore = ["backup", "restore", &file, "--key-file", &folder.key, "--yes"];
        let said = node.setup(&[&restore, flags].concat()).ok();
        assert!(said.err.contains("rehearsal"), "{said:?}");
        folder.schedule(&mut node);
        node.run();
        node
    };
    let rehearsal = restored("rehearsal", &["--rehearsal"]);
    until("it leads, and declines to make a backup", || {
        rehearsal.log().contains("makes no scheduled backups").then_some(())
    });
    prints(&rehearsal, "voicemail messages alice", "e-mail due");
    assert_eq!(rehearsal.json(&["smtp", "list"]), serde_json::json!([]));
    assert!(server.accept().is_err() && folder.names("").is_empty());

    let _real = restored("real", &[]);
    until("the mail server is contacted", || server.accept().ok());
    until("a backup is made", || folder.names(".fedbackup").pop());
}
