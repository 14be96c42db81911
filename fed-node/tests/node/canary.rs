//! A canary in every way in: a password and its digest are found nowhere afterwards, in no file, no log and no answer.

use std::io::Read;
use std::path::{Path, PathBuf};

use crate::asterisk::Asterisks;
use crate::support::{Federation, Node, scrape, until, write_private};
use fed_ari::sim::SimVersion;
use fed_node::cli::ha1;
use fed_node::config::Secret;

/// A name that is no secret: where it is not found, a search finds nothing.
const CONTROL: &str = "seen-in-the-files";

/// What must not be found, and what it is.
struct Canary {
    what: String,
    bytes: Vec<u8>,
}

/// A password and its digest, as text and as the bytes that the text stands for.
fn canaries(way: &str, device: &str) -> Vec<Canary> {
    let password = password(way);
    let digest = ha1(device, "federated", &Secret::new(password.as_str()));
    let raw = data_encoding::HEXLOWER.decode(digest.as_bytes()).unwrap();
    let canary = |what: &str, bytes: Vec<u8>| Canary {
        what: format!("{what} of {way}"),
        bytes,
    };
    vec![
        canary("password", password.into_bytes()),
        canary("digest", digest.into_bytes()),
        canary("raw digest", raw),
    ]
}

fn password(way: &str) -> String {
    format!("canary-{way}-Zq7!x")
}

/// Every file below a folder, but the folder of secrets, which holds them by design.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            if path.file_name().is_some_and(|name| name != "security") {
                found.extend(files(&path));
            }
        } else {
            found.push(path);
        }
    }
    found
}

fn holds(bytes: &[u8], part: impl AsRef<[u8]>) -> bool {
    memchr::memmem::find(bytes, part.as_ref()).is_some()
}

/// Fails the test when a canary is in there, or something is not that shows that the search works.
fn absent(canaries: &[Canary], bytes: &[u8], place: &str, control: &str) {
    assert!(holds(bytes, control), "the search works in {place}");
    for canary in canaries {
        let found = holds(bytes, &canary.bytes);
        assert!(!found, "the {} is in {place}", canary.what);
    }
}

#[test]
fn a_password_and_its_digest_are_found_nowhere() {
    // Each beside an Asterisk, to which the digests go as well.
    let asterisks = Asterisks::start(&[SimVersion::V22, SimVersion::V22, SimVersion::V16]);
    let mut federation = Federation::start_with(3, |index, node| {
        asterisks.give(index, node);
        node.flags.push("--log-level=debug".to_owned());
        node.flags.push("--raft-snapshot-entries=10".to_owned());
    });
    let (first, second) = (&federation.nodes[0], &federation.nodes[1]);
    let before = first.json(&["status"])["revision"].to_string();
    let mut all = Vec::new();
    let mut said = String::new();

    // Every way in.
    let add = ["user", "add", "alice", "--name", CONTROL, "--password-stdin"];
    said += &first.hears(&add, password("add")).ok().out;
    all.extend(canaries("add", "alice"));
    let more = ["device", "add", "alice-2", "--user", "alice", "--password-stdin"];
    said += &second.hears(&more, password("device")).ok().out;
    all.extend(canaries("device", "alice-2"));
    let set = ["device", "set", "alice", "--password-stdin"];
    said += &second.hears(&set, password("set")).ok().out;
    all.extend(canaries("set", "alice"));
    let digest = ha1("carol", "federated", &Secret::new(password("digest").as_str()));
    let roster = first.dir.join("roster.csv");
    let csv = format!(
        "user,device,password,md5_ha1\nbob,bob,{},\ncarol,carol,,{digest}\n",
        password("import")
    );
    write_private(&roster, &csv);
    let import = ["user", "import", roster.to_str().unwrap()];
    said += &first.asks(&import).ok().out;
    all.extend(canaries("import", "bob"));
    all.extend(canaries("digest", "carol"));
    std::fs::remove_file(&roster).unwrap();
    // Refused on their way: an id that cannot be, and a user that is there.
    let bad = first.hears(&["user", "add", "da;ve", "--password-stdin"], password("refused"));
    let twice = first.hears(&["user", "add", "alice", "--password-stdin"], password("twice"));
    assert!(bad.code != 0 && twice.code != 0);
    for placeholder in ["%PW%", "${PASSWORD}"] {
        let refused = first.hears(&["user", "add", "erin", "--password-stdin"], placeholder);
        assert!(refused.code != 0 && refused.err.contains("placeholder"), "{refused:?}");
    }
    said += &format!("{bad:?}{twice:?}");
    all.extend(canaries("refused", "da;ve"));
    all.extend(canaries("twice", "alice"));
    let token = first.asks(&["token", "create", "--role", "reader"]).ok().out;
    let secret = token.lines().next().unwrap().rsplit('.').next().unwrap().to_owned();
    let raw = data_encoding::BASE64URL_NOPAD.decode(secret.as_bytes()).unwrap();
    all.push(Canary {
        what: "secret of a token".to_owned(),
        bytes: secret.into_bytes(),
    });
    all.push(Canary {
        what: "raw secret of a token".to_owned(),
        bytes: raw,
    });

    // Every way out but the one that asks for digests.
    for asterisk in &asterisks.all {
        until("the digests are in every Asterisk", || asterisk.object("auth", "carol"));
    }
    until("the map and the Asterisks agree", || {
        (first.asks(&["drift"]).code == 0).then_some(())
    });
    let watch = ["-o", "json", "watch", "--after", &before, "--count", "8"];
    let watched = first.asks(&watch).ok().out;
    assert!(watched.contains("device_put"), "{watched}");
    said += &watched;
    for args in [
        &["device", "list"][..],
        &["device", "show", "alice"],
        &["user", "list"],
        &["where", "alice"],
        &["setting", "list"],
        &["token", "list"],
        &["audit", "list"],
        &["status"],
        &["drift"],
        &["route", "alice", "--explain"],
    ] {
        said += &second.asks(&[&["-o", "json"], args].concat()).ok().out;
    }
    said += &scrape(first);
    for canary in &all {
        assert!(!holds(said.as_bytes(), &canary.bytes), "the {} was said", canary.what);
    }
    // The administrator's export has them: they were kept, and they open.
    let export = first.asks(&["user", "export"]).ok().out;
    assert!(export.contains(&digest) && export.contains("alice-2"), "{export}");

    // What leaves the node: a support bundle, and a backup, opened as a restore opens it.
    let bundle = first.dir.join("bundle.tar.gz");
    first
        .setup(&["debug", "bundle", "--file", bundle.to_str().unwrap()])
        .ok();
    let packed = std::fs::read(&bundle).unwrap();
    let mut unpacked = Vec::new();
    flate2::read::GzDecoder::new(&packed[..])
        .read_to_end(&mut unpacked)
        .unwrap();
    absent(&all, &unpacked, "the bundle", "fed-node-bundle/status.json");
    let (key, backup) = (first.dir.join("key"), first.dir.join("map.fedbackup"));
    write_private(&key, "the key of the backup\n");
    let (key, backup_path) = (key.to_str().unwrap(), backup.to_str().unwrap());
    first.asks(&["backup", "create", backup_path, "--key-file", key]).ok();
    let told = first
        .asks(&["-o", "json", "backup", "inspect", backup_path, "--key-file", key])
        .ok();
    absent(&all, told.out.as_bytes(), "what a backup says of itself", "cluster_key");
    let mut restored = Node::new(&first.dir, "restored");
    restored
        .setup(&["backup", "restore", backup_path, "--key-file", key, "--yes"])
        .ok();
    let held: Vec<u8> = files(&restored.data_dir())
        .into_iter()
        .flat_map(|file| std::fs::read(file).unwrap())
        .collect();
    absent(&all, &held, "a restored folder", "alice-2");
    // They are in it all the same: sealed, and open with the key that the backup brings.
    restored.run();
    assert!(restored.asks(&["user", "export"]).ok().out.contains(&digest));
    restored.terminate();

    // Snapshots at every node, then everything on the disks.
    for n in 0..30 {
        first.asks(&["user", "set", "bob", "--name", &format!("Bob {n}")]).ok();
    }
    federation.hashes_agree();
    for node in &federation.nodes {
        let folder = node.data_dir();
        until("a snapshot", || {
            let snapshots = files(&folder).into_iter();
            snapshots
                .map(|file| file.display().to_string())
                .find(|file| file.contains("snapshot"))
        });
    }
    for node in &mut federation.nodes {
        node.terminate();
    }
    for node in &federation.nodes {
        let cluster = node.data_dir().join("cluster");
        let mut searched = ["log", "state", "snapshots"].map(|part| (cluster.join(part), false));
        for file in files(&node.dir) {
            if file
                .file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with("token-"))
            {
                continue;
            }
            let held = std::fs::read(&file).unwrap();
            for (folder, works) in &mut searched {
                *works |= file.starts_with(folder) && holds(&held, CONTROL);
            }
            for canary in &all {
                assert!(
                    !holds(&held, &canary.bytes),
                    "the {} is in {}",
                    canary.what,
                    file.display()
                );
            }
        }
        for (folder, works) in searched {
            assert!(works, "what is no secret is found in {}", folder.display());
        }
        let log = node.log();
        let bridge = log.contains(" DEBUG ") && log.contains("connected to Asterisk");
        assert!(bridge, "what the bridge of {} says is among it", node.name);
    }
}
