//! Data folders and backups written by earlier versions open whole. `tests/fixtures/create` writes the fixtures.

use std::fs::{self, File};
use std::path::Path;

use serde_json::Value;

use crate::support::{Node, until};

/// Runs `check` with a stopped node for each fixture, unpacked into the node's folder.
fn with_each_fixture(check: impl Fn(&mut Node)) {
    for name in ["8f4c0ed", "level-5", "level-6"] {
        let root = tempfile::tempdir().unwrap();
        let mut node = Node::new(root.path(), "n1");
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/{name}.tar.gz"));
        let archive = flate2::read::GzDecoder::new(File::open(fixture).unwrap());
        tar::Archive::new(archive).unpack(&node.dir).unwrap();
        check(&mut node);
    }
}

/// Whether `now` has every stored value of `then`. Objects may have gained fields.
fn includes(now: &Value, then: &Value) -> bool {
    match (now, then) {
        (Value::Object(_), Value::Object(then)) => then
            .iter()
            .filter(|(key, _)| !["help", "expires_in_s"].contains(&key.as_str()))
            .all(|(key, value)| includes(&now[key], value)),
        (Value::Array(now), Value::Array(then)) => {
            now.len() == then.len() && now.iter().zip(then).all(|(now, then)| includes(now, then))
        }
        _ => now == then,
    }
}

fn expect_recorded_answers(node: &mut Node, except: &[&str]) {
    node.run();
    until("the node leads", || node.json_if_ok(&["user", "export"]));
    for answer in fs::read_dir(node.dir.join("answers")).unwrap().map(Result::unwrap) {
        let query = answer.file_name().into_string().unwrap();
        if !except.contains(&query.as_str()) {
            let then = serde_json::from_slice(&fs::read(answer.path()).unwrap()).unwrap();
            let now = node.json(&query.split(' ').collect::<Vec<_>>());
            assert!(includes(&now, &then), "{query}: {now} was {then}");
        }
    }
    node.add_user("dave", "1004").ok();
    node.asks(&["audit", "verify"]).ok();
}

#[test]
fn a_data_folder_of_an_earlier_version_opens_whole() {
    with_each_fixture(|node| expect_recorded_answers(node, &[]));
}

#[test]
fn a_backup_of_an_earlier_version_is_restored_whole() {
    with_each_fixture(|node| {
        fs::remove_dir_all(node.data_dir()).unwrap();
        let [backup, key] = ["map.fedbackup", "backup.key"].map(|name| node.dir.join(name).display().to_string());
        node.setup(&["backup", "restore", &backup, "--key-file", &key, "--yes"])
            .ok();
        // A restore revokes all tokens.
        expect_recorded_answers(node, &["token list"]);
    });
}
