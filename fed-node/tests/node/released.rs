//! Data folders, backups and stanzas written by earlier versions. The scripts in `tests/fixtures` write the fixtures.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use fed_ari::stanzas::{BEGIN, installed};
use serde_json::Value;

use crate::records::{prints, run};
use crate::support::{Node, until, write_private};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
}

/// Runs `check` with a stopped node for each fixture, unpacked into the node's folder. Afterwards the federation must
/// still reach remote devices by the mechanism of the version that wrote the fixture.
fn with_each_fixture(check: impl Fn(&mut Node)) {
    for (name, locate) in [
        ("8f4c0ed", "direct"),
        ("level-5", "redirect"),
        ("level-6", "redirect"),
        ("8137379", "redirect"),
        ("3f22859", "redirect"),
        ("956eeb9a", "redirect"),
    ] {
        let root = tempfile::tempdir().unwrap();
        let mut node = Node::new(root.path(), "n1");
        let archive = flate2::read::GzDecoder::new(File::open(fixture(&format!("{name}.tar.gz"))).unwrap());
        tar::Archive::new(archive).unpack(&node.dir).unwrap();
        check(&mut node);
        until("the feature level is the newest", || {
            (run(&node, "domain add example.org --dry-run").code == 0).then_some(())
        });
        assert_eq!(node.json(&["setting", "get", "locate"])["value"], locate, "{name}");
        if locate == "direct" {
            run(&node, "setting unset locate").ok();
            node.kill();
            node.run();
            assert_eq!(node.json(&["setting", "get", "locate"])["value"], "redirect");
        }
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

/// Checks that `KIND save` returns each file of the fixture's `folder`, which is named by its id.
fn expect_audio(node: &Node, kind: &str, folder: &str) {
    let files = fs::read_dir(node.dir.join(folder)).into_iter().flatten();
    for audio in files.map(Result::unwrap) {
        let id = audio.file_name().into_string().unwrap();
        let saved = node.dir.join(format!("{kind}-{id}.wav"));
        run(node, &format!("{kind} save {id} {}", saved.display())).ok();
        assert!(
            fs::read(saved).unwrap() == fs::read(audio.path()).unwrap(),
            "{kind} {id}"
        );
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
    // No command lists the numbers that a home publishes besides its extensions.
    if node.dir.join("answers/home show n1").exists() {
        prints(node, "route 7260 --explain", "260 at its home n1");
        prints(node, "route 7280 --explain", "280 at its home n1");
    }
    expect_audio(node, "voicemail", "audio");
    expect_audio(node, "sound", "sounds");
    node.add_user("dave", "1004").ok();
    node.asks(&["audit", "verify"]).ok();
}

#[test]
fn a_data_folder_of_an_earlier_version_opens_whole() {
    with_each_fixture(|node| {
        expect_recorded_answers(node, &[]);
        // Recordings and call records stay at their node, so a backup has none.
        expect_audio(node, "recording", "recordings");
        if let Ok(then) = fs::read(node.dir.join("call-records")) {
            let then: Value = serde_json::from_slice(&then).unwrap();
            // Later columns follow the released ones.
            let mut now = node.json(&["sql", "SELECT * FROM cdr ORDER BY id"]);
            for row in now["rows"].as_array_mut().unwrap() {
                row.as_array_mut()
                    .unwrap()
                    .truncate(then["columns"].as_array().unwrap().len());
            }
            assert!(
                then["rows"][0] != Value::Null && includes(&now["rows"], &then["rows"]),
                "{now} was {then}"
            );
        }
    });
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

#[test]
fn the_stanzas_of_8137379_are_rewritten_as_a_new_installation_has_them() {
    expect_rewritten("stanzas-8137379", &["--provisioning", "push", "--standby", "off"]);
}

#[test]
fn the_stanzas_of_3f22859_are_rewritten_as_a_new_installation_has_them() {
    expect_rewritten("stanzas-3f22859", &["--provisioning", "push", "--standby", "on"]);
}

#[test]
fn the_stanzas_of_956eeb9a_are_rewritten_as_a_new_installation_has_them() {
    expect_rewritten("stanzas-956eeb9a", &["--provisioning", "push", "--standby", "on"]);
}

/// `options` are those that the fixture was installed with, which an upgrade keeps.
fn expect_rewritten(stanzas: &str, options: &[&str]) {
    const OWN: &str = "; the administrator's own line\n";
    let root = tempfile::tempdir().unwrap();
    let install = |name: &str, with_old_stanzas: bool| {
        let mut node = Node::new(root.path(), name);
        let etc = node.dir.join("etc");
        fs::create_dir(&etc).unwrap();
        for file in fs::read_dir(fixture(stanzas)).unwrap().map(Result::unwrap) {
            let old = fs::read_to_string(file.path()).unwrap();
            assert!(installed(&old).unwrap().is_some(), "{file:?}");
            let text = if with_old_stanzas {
                format!("{OWN}{old}")
                    .replace("agi://127.0.0.1:303/", &format!("agi://127.0.0.1:{}/", node.agi))
                    .replace("bindport=8088", &format!("bindport={}", node.http))
            } else {
                OWN.to_owned()
            };
            write_private(&etc.join(file.file_name()), &text);
        }
        let password = node.dir.join("password");
        write_private(&password, "password-of-ari");
        node.flags = vec![
            format!("--asterisk-config-dir={}", etc.display()),
            format!("--asterisk-password-file={}", password.display()),
            format!("--asterisk-url=http://127.0.0.1:{}", node.http),
            // The standby loader names this folder.
            format!("--data-dir={}", root.path().join("data").display()),
        ];
        node
    };
    let (upgraded, mut new) = (install("upgraded", true), install("new", false));
    (new.agi, new.flags[2]) = (upgraded.agi, upgraded.flags[2].clone());
    let write = ["asterisk-config", "--write", "--asterisk-version", "22"];
    // Until they are rewritten, they do not change the exit code of `doctor`.
    let report = upgraded.setup(&["doctor", "-o", "json"]).json();
    let is_complaint = |row: &&serde_json::Value| row["grade"] == "warn" || row["grade"] == "fail";
    let mut complaints = report["checks"].as_array().unwrap().iter().filter(is_complaint);
    assert!(
        !complaints.any(|row| row["seen"].to_string().contains("outdated")),
        "{report}"
    );
    assert!(
        report.to_string().contains("an earlier release's, and keep working"),
        "{report}"
    );
    upgraded.setup(&write).ok();
    new.setup(&[&write[..], options].concat()).ok();

    let read = |node: &Node, name: &Path| fs::read_to_string(node.dir.join("etc").join(name)).unwrap();
    let names = fs::read_dir(fixture(stanzas)).unwrap();
    let names: Vec<PathBuf> = names.map(|file| file.unwrap().file_name().into()).collect();
    for name in &names {
        let text = read(&upgraded, name);
        assert!(
            text.starts_with(OWN) && text.matches(BEGIN).count() == 1,
            "{name:?}: {text}"
        );
        assert_eq!(
            installed(&text).unwrap(),
            installed(&read(&new, name)).unwrap(),
            "{name:?}"
        );
    }
    assert!(!upgraded.setup(&write).ok().out.contains("written"));
    upgraded.setup(&["asterisk-config", "--remove", "--yes"]).ok();
    for name in &names {
        assert_eq!(read(&upgraded, name).trim_end(), OWN.trim_end(), "{name:?}");
    }
}
