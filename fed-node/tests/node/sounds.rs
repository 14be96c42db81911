//! Sounds without calls: uploads, the copies at every node, and backups. Conversion is tested in `src/audio`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use data_encoding::{BASE64, HEXLOWER};
use fed_ari::sim::SimVersion;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::asterisk::Asterisks;
use crate::http::Curl;
use crate::records::{fails, prints, run};
use crate::support::{Federation, Node, until, write_private};

fn fixture(name: &str) -> String {
    format!("{}/tests/fixtures/sounds/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// A file in the stored format, whose samples depend on `seed`. 17 seconds fill a chunk of a transfer.
pub(crate) fn wav(seconds: u32, seed: u8) -> Vec<u8> {
    let bytes = seconds * 16_000;
    let format = b"WAVEfmt \x10\0\0\0\x01\0\x01\0\x40\x1f\0\0\x80\x3e\0\0\x02\0\x10\0data";
    let mut wav = [
        b"RIFF".as_slice(),
        &(bytes + 36).to_le_bytes(),
        format,
        &bytes.to_le_bytes(),
    ]
    .concat();
    let (period, length) = (Vec::from_iter(seed..=250), bytes as usize);
    wav.extend_from_slice(&period.repeat(length.div_ceil(period.len()))[..length]);
    wav
}

fn id(wav: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(wav))
}

fn file(node: &Node, contents: &[u8]) -> String {
    let path = node.dir.join("upload");
    fs::write(&path, contents).unwrap();
    path.display().to_string()
}

pub(crate) fn add(node: &Node, name: &str, wav: &[u8]) {
    run(node, &format!("sound add {name} --file {}", file(node, wav))).ok();
}

pub(crate) fn saved(node: &Node, name: &str) -> Vec<u8> {
    let path = node.dir.join("saved.wav");
    run(node, &format!("sound save {name} {}", path.display())).ok();
    let wav = fs::read(&path).unwrap();
    fs::remove_file(path).unwrap();
    wav
}

fn stored(node: &Node, wav: &[u8]) -> PathBuf {
    node.data_dir().join(format!("sounds/{}.wav", id(wav)))
}

/// The example of the kind `sound` references the checksum of an empty file.
pub(crate) fn store_example_audio(node: &Node) {
    fs::create_dir_all(node.data_dir().join("sounds")).unwrap();
    fs::write(stored(node, b""), b"").unwrap();
}

pub(crate) fn sound_folder(node: &Node) -> PathBuf {
    format!("{}-realtime/sounds", node.data_dir().display()).into()
}

fn shared(node: &Node, wav: &[u8]) -> PathBuf {
    sound_folder(node).join(format!("{}.wav", id(wav)))
}

fn wait_for(path: &Path, wav: &[u8]) {
    until(&format!("{} is intact", path.display()), || {
        fs::read(path).is_ok_and(|file| file == wav).then_some(())
    });
}

#[test]
fn files_are_converted_and_unusable_ones_are_refused() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let preview = run(node, &format!("sound add a --file {} --dry-run", fixture("tone.mp3"))).ok();
    assert!(preview.err.contains("0.5 s of audio"), "{preview:?}");
    assert!(!node.data_dir().join("sounds").exists());

    run(node, &format!("sound add a --file {}", fixture("alaw.wav"))).ok();
    for name in ["adpcm.wav", "tone.mp3", "tone.ogg"] {
        let before = saved(node, "a");
        run(node, &format!("sound set a --file {}", fixture(name))).ok();
        let audio = saved(node, "a");
        assert!(audio != before && audio[8..40] == wav(0, 0)[8..40], "{name}");
        assert!((8_000..9_000).contains(&audio.len()), "{name}: {}", audio.len());
        assert_eq!(node.json(&["sound", "show", "a"])["audio"], id(&audio));
    }
    let longest = wav(300, 0);
    add(node, "longest", &longest);
    assert!(saved(node, "longest") == longest);
    prints(node, "audit list", &format!("uploaded sound audio {}", id(&longest)));

    for (contents, why) in [
        (Vec::new(), "contains no audio"),
        (b"Welcome".to_vec(), "not WAV, MP3 or Ogg"),
        (b"fLaC".to_vec(), "convert it with `ffmpeg"),
        (wav(301, 0), "limit of 5 minutes"),
        (longest[..100_000].to_vec(), "truncated"),
    ] {
        fails(node, &format!("sound add b --file {}", file(node, &contents)), 2, why);
    }
    fails(node, "sound add b --file /dev/zero", 2, "limit of 100 MB");
    let forged = id(b"never uploaded");
    for verb in ["add b", "set a"] {
        fails(
            node,
            &format!("sound {verb} --audio {forged}"),
            3,
            "not stored at this node",
        );
    }
    fails(node, "sound show b", 4, "does not exist");
}

#[test]
fn the_http_api_takes_a_file_up_to_its_limit_from_an_operator() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let curl = Curl::tls(node, node.client);
    let (operator, reader) = (curl.role(node, "operator"), curl.role(node, "reader"));
    let upload = |curl: &Curl, contents: &[u8]| {
        let body = json!({"file": BASE64.encode(contents)}).to_string();
        curl.send("POST /v1/sounds", &format!("@{}", file(node, body.as_bytes())))
    };
    let audio = wav(300, 0);
    // The larger body is still being sent when the node refuses it.
    for refused in [&wav(1, 0), &audio] {
        assert_eq!(upload(&reader, refused).0, 403);
    }
    let mut padded = audio.clone();
    padded.resize(6_000_000, 0);
    let uploaded = json!({"audio": id(&audio), "seconds": 300.0});
    assert_eq!(upload(&operator, &padded), (200, uploaded));
    padded.push(0);
    for (contents, why) in [(&padded[..], "limit of 6 MB"), (b"Welcome", "not WAV")] {
        let (status, reply) = upload(&operator, contents);
        assert!(status == 400 && reply.to_string().contains(why), "{status} {reply}");
    }

    let unused = format!("GET /v1/sounds/{}", id(&audio));
    assert_eq!((reader.send(&unused, "").0, operator.send(&unused, "").0), (404, 200));
    prints(node, "audit list", "downloaded unused sound audio");
    let record = json!({"audio": id(&audio)}).to_string();
    assert_eq!(operator.send("PUT /v1/records/sound/a", &record).0, 200);
    let download = |id: &str| reader.send(&format!("GET /v1/sounds/{id}"), "");
    assert!(download(&id(&audio)).1["wav"] == BASE64.encode(&audio));
    assert_eq!((download(&id(b"other")).0, download("..%2Fx").0), (404, 400));
}

#[test]
fn every_member_gets_every_sound_and_repairs_its_copies() {
    let mut federation = Federation::start(3);
    let (first, second) = (wav(40, 1), wav(1, 2));
    let origin = &federation.nodes[0];
    fs::create_dir_all(sound_folder(origin)).unwrap();
    add(origin, "first", &first);
    let copies = federation.nodes.iter().filter(|node| stored(node, &first).exists());
    assert!(copies.count() >= 2);
    for node in &federation.nodes {
        wait_for(&stored(node, &first), &first);
    }
    wait_for(&shared(origin, &first), &first);
    assert_eq!(
        shared(origin, &first).metadata().unwrap().permissions().mode() & 0o777,
        0o640
    );

    federation.nodes[2].terminate();
    let origin = &federation.nodes[0];
    let copies = [stored(origin, &first), shared(origin, &first)];
    copies.iter().for_each(|path| fs::write(path, "damaged").unwrap());
    add(origin, "second", &second);
    copies.iter().for_each(|path| wait_for(path, &first));

    federation.nodes[2].run();
    let root = tempfile::tempdir().unwrap();
    let mut late = Node::new(root.path(), "late");
    late.setup(&["join", &federation.nodes[0].invitation()]).ok();
    late.run();
    for node in [&federation.nodes[2], &late] {
        wait_for(&stored(node, &first), &first);
        wait_for(&stored(node, &second), &second);
    }
}

#[test]
fn an_upload_without_a_second_copy_cannot_be_referenced() {
    let federation = Federation::start(2);
    let (node, audio) = (&federation.nodes[0], wav(1, 0));
    // The other member cannot create its folder.
    fs::write(federation.nodes[1].data_dir().join("sounds"), "").unwrap();
    let upload = format!("sound add a --file {}", file(node, &audio));
    fails(node, &upload, 3, "no other member accepted a copy");
    fails(node, &format!("sound add a --audio {}", id(&audio)), 3, "not stored");
}

#[test]
fn an_edge_gets_every_sound_and_doctor_reports_what_its_asterisk_lacks() {
    let (asterisks, federation) = (Asterisks::start(&[SimVersion::V22]), Federation::start(1));
    let (member, root) = (&federation.nodes[0], tempfile::tempdir().unwrap());
    let (before, after) = (wav(40, 1), wav(1, 2));
    add(member, "before", &before);
    let mut edge = Node::new(root.path(), "branch");
    asterisks.give(0, &mut edge);
    edge.setup(&["join", "--edge", &member.invitation()]).ok();
    edge.spawn();
    wait_for(&stored(&edge, &before), &before);
    let finding = |edge: &Node| {
        let report = edge.setup(&["doctor", "-o", "json"]).json();
        let row = report["checks"]
            .as_array()
            .unwrap()
            .iter()
            .find(|row| row["check"] == "sounds");
        row.unwrap().to_string()
    };
    assert!(finding(&edge).contains("asterisk-config --write"));

    fs::create_dir_all(sound_folder(&edge)).unwrap();
    add(member, "after", &after);
    wait_for(&shared(&edge, &before), &before);
    wait_for(&shared(&edge, &after), &after);
    edge.kill();
    fs::remove_file(shared(&edge, &after)).unwrap();
    assert!(finding(&edge).contains("lacks the audio of 1 sound"));
}

#[test]
fn a_backup_restores_sounds_and_reports_missing_audio() {
    let federation = Federation::start(1);
    let (node, audio) = (&federation.nodes[0], wav(2, 0));
    add(node, "a", &audio);
    add(node, "same", &audio);
    let pin = node.dir.join("pin");
    write_private(&pin, "4711");
    run(
        node,
        &format!("sound set same --number 790 --pin-file {}", pin.display()),
    )
    .ok();
    let key = node.dir.join("key");
    write_private(&key, "a key of some length");
    let backup = |verb: &str, name: &str| {
        let (file, key) = (node.dir.join(name), key.display());
        format!("backup {verb} {} --key-file {key}", file.display())
    };
    let created = run(node, &format!("-o json {}", backup("create", "whole"))).ok().json();
    assert_eq!((&created["format"], &created["verified"]), (&json!(3), &json!(true)));

    let root = tempfile::tempdir().unwrap();
    let mut restored = Node::new(root.path(), "restored");
    let restore = backup("restore", "whole") + " --yes";
    restored.setup(&restore.split(' ').collect::<Vec<_>>()).ok();
    restored.run();
    assert!(saved(&restored, "same") == audio);

    fs::remove_file(stored(node, &audio)).unwrap();
    assert!(
        run(node, &backup("create", "incomplete"))
            .ok()
            .err
            .contains("such as sound")
    );
    fails(node, &backup("verify", "incomplete"), 9, "such as sound");
    // The rest of a record stays editable, and uploading the file again repairs it.
    run(node, &format!("sound set a --audio {}", id(&audio))).ok();
    run(node, &format!("sound set a --file {}", file(node, &audio))).ok();
    assert!(saved(node, "same") == audio);
}

#[test]
fn a_committed_backup_of_format_3_is_restored() {
    let root = tempfile::tempdir().unwrap();
    let (mut node, key) = (Node::new(root.path(), "restored"), root.path().join("key"));
    write_private(&key, "a key of some length");
    let (file, key) = (fixture("../sounds.fedbackup"), key.display().to_string());
    node.setup(&["backup", "restore", &file, "--key-file", &key, "--yes"])
        .ok();
    node.run();
    assert!(saved(&node, "hello") == wav(1, 0));
    prints(&node, "menu show main", "1=announcement:hello");
    prints(&node, "schedule show office", "menu:main");
    prints(&node, "music show jazz", "hello");
}

#[test]
fn sounds_leave_the_map_its_reserve_and_have_a_total_limit() {
    let mut federation = Federation::start(1);
    let node = &mut federation.nodes[0];
    add(node, "small", &wav(1, 0));
    let huge = fs::File::create(stored(node, b"huge")).unwrap();
    huge.set_len(1 << 30).unwrap();
    fails(
        node,
        &format!("sound add huge --audio {}", id(b"huge")),
        3,
        "together may have 1 GiB",
    );

    let disk = rustix::fs::statvfs(node.data_dir()).unwrap();
    node.terminate();
    node.flags.push(format!(
        "--disk-min-free-mb={}",
        (disk.f_bavail * disk.f_frsize / 3 * 2) >> 20
    ));
    node.run();
    until("the node leads", || node.json_if_ok(&["user", "list"]));
    fails(
        node,
        &format!("sound add more --file {}", file(node, &wav(1, 1))),
        3,
        "not enough space",
    );
    node.add_user("ann", "1001").ok();
}
