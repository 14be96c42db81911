//! Guards the import direction within the crates, and keeps gRPC out of the service layer.

use std::path::Path;

/// The layers of a crate's sources. A module may import only from itself and from later rows.
type Layers = &'static [&'static [&'static str]];

const DAEMON: Layers = &[
    &["run"],
    &["features"],
    &["server"],
    &["service"],
    &["backup"],
    &["security"],
    &["telemetry"],
];

const BASE: Layers = &[
    &["inspection"],
    &["install"],
    &["identity"],
    &["audio", "datadir", "records"],
    &["config"],
    &[
        "address", "bucket", "child", "codes", "colour", "failure", "job", "latency", "terminal", "text", "time",
        "voters",
    ],
];

const ARI: Layers = &[
    &["router", "services", "sim"],
    &["bridge", "stanzas"],
    &["features"],
    &["call"],
    &["plan", "runtime", "standby"],
    &["live", "render"],
    &["client"],
    &["classic", "trunk_encryption", "trunk_marks", "trunk_media"],
    &["ami", "realtime", "sip"],
    &["conf", "digest", "limits", "metrics", "names", "port"],
];

const CRATES: &[(&str, Layers)] = &[("daemon/src", DAEMON), ("base/src", BASE), ("../fed-ari/src", ARI)];

/// The lists of the daemon's features, which the lower layers may read.
const REGISTRY: [&str; 5] = ["ALL", "RULES", "apis", "api::Denial", "{RULES, apis}"];

/// The first segment of each path in the use tree that `text` begins with.
fn first_segments(text: &str) -> Vec<&str> {
    fn segment(text: &str) -> &str {
        text.trim_start()
            .split(|c: char| !c.is_alphanumeric() && c != '_')
            .next()
            .unwrap()
    }
    let (mut found, mut depth) = (vec![segment(text)], 0);
    for (at, c) in text.char_indices() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        match (depth, c) {
            (0, _) => break,
            (1, '{' | ',') => found.push(segment(&text[at + 1..])),
            _ => {}
        }
    }
    found.retain(|name| !name.is_empty());
    found
}

/// What the file at `path`, relative to its crate's sources, imports against the rules.
fn violations(layers: Layers, path: &str, source: &str) -> Vec<String> {
    let layer = |module: &str| layers.iter().position(|row| row.contains(&module));
    let module = path.trim_end_matches(".rs").split('/').next().unwrap();
    let own = layer(module).unwrap_or_else(|| panic!("{module} is in no layer"));
    let code: Vec<&str> = source
        .lines()
        .take_while(|line| !line.ends_with("mod tests {") && *line != "mod fuzz {")
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect();
    let to_root = "super::".repeat(path.trim_end_matches("/mod.rs").split('/').count());
    let code = code.join("\n").replace(&to_root, "crate::");
    let code = REGISTRY
        .iter()
        .filter(|_| layers == DAEMON)
        .fold(code, |code, list| code.replace(&format!("crate::features::{list}"), ""));
    let imported = code.split("crate::").skip(1).flat_map(first_segments);
    // The modules of the last row may use each other. A name in no row is an item at the crate's root.
    let allowed =
        |name: &str| name == module || layer(name).is_none_or(|other| other > own || other + 1 == layers.len());
    let mut found: Vec<String> = imported.filter(|name| !allowed(name)).map(str::to_owned).collect();
    if module == "service" && code.split(|c: char| !c.is_alphanumeric()).any(|word| word == "tonic") {
        found.push("tonic".to_owned());
    }
    found
}

#[test]
fn modules_import_only_from_lower_layers() {
    for (folder, layers) in CRATES {
        let src = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(folder)
            .canonicalize()
            .unwrap();
        let (mut checked, mut found) = (0, Vec::new());
        for file in glob::glob(&format!("{}/**/*.rs", src.display())).unwrap() {
            let file = file.unwrap();
            let path = file.strip_prefix(&src).unwrap().to_str().unwrap();
            let is_test = ["tests.rs", "/tests/", "/fuzz.rs", "testing.rs"]
                .iter()
                .any(|part| path.contains(part));
            if !is_test && !["lib.rs", "compat.rs"].contains(&path) {
                let imports = violations(layers, path, &std::fs::read_to_string(&file).unwrap());
                found.extend(imports.into_iter().map(|name| format!("{path} must not import {name}")));
                checked += 1;
            }
        }
        assert!(found.is_empty(), "in {folder}: {found:#?}");
        assert!(checked > 40, "only {checked} files were found in {folder}");
    }
}

#[test]
fn forbidden_imports_are_detected() {
    for (layers, path, source, expected) in [
        (BASE, "time.rs", "fn f() { crate::config::load() }", "config"),
        (BASE, "audio/a.rs", "use crate::{codes::{a, b},\n datadir};", "datadir"),
        (DAEMON, "server/mod.rs", "use super::run;", "run"),
        (DAEMON, "service/a/b.rs", "use tonic::Status;", "tonic"),
        (DAEMON, "service/a.rs", "use crate::features::rooms;", "features"),
        (
            ARI,
            "runtime/a.rs",
            "use crate::{ami::Ami, features::site};",
            "features",
        ),
    ] {
        assert_eq!(violations(layers, path, source), [expected], "{source}");
    }
}

/// Each file of a running node that writes to the disk, and what bounds it. What grows takes its space from the
/// `DiskBudget`, and `service/holdings.rs` says what becomes of it when the node leaves.
const WRITERS: &[(&str, &str)] = &[
    ("fed-ari/src/bridge/provision/realtime/peers.rs", "the size of the map"),
    ("fed-ari/src/bridge/registration/watermark.rs", "one line"),
    ("fed-ari/src/call/used.rs", "the lifetime of capabilities"),
    ("fed-ari/src/features/check/local.rs", "one frame"),
    ("fed-ari/src/features/floating/handover.rs", "one line for each address"),
    ("fed-ari/src/features/home/directory.rs", "the size of the map"),
    ("fed-ari/src/features/quality/stall.rs", "one frame"),
    ("fed-ari/src/features/recording/store.rs", "the budget; handed over"),
    ("fed-ari/src/realtime/store.rs", "the size of the map"),
    (
        "fed-ari/src/runtime/disk.rs",
        "it is the budget, and the only one that measures free space",
    ),
    ("fed-ari/src/standby.rs", "the size of the map"),
    ("fed-node/base/src/datadir/audio.rs", "the budget; handed over"),
    ("fed-node/base/src/latency.rs", "one temporary file"),
    (
        "fed-node/daemon/src/backup/audio.rs",
        "the budget, through backup/space.rs",
    ),
    (
        "fed-node/daemon/src/backup/file.rs",
        "the budget, through backup/space.rs",
    ),
    ("fed-node/daemon/src/run/edge/trust.rs", "the list of members"),
    ("fed-node/daemon/src/run/edge/uplink.rs", "the list of members"),
    (
        "fed-node/daemon/src/service/sql/cdr/store.rs",
        "the budget; handed over",
    ),
    ("fed-node/daemon/src/service/sql/worker/mod.rs", "it writes to /proc"),
];

#[test]
fn whatever_writes_files_in_a_node_declares_what_bounds_it() {
    const WRITES: [&str; 6] = [
        "fs::write(",
        "File::create",
        "OpenOptions::new",
        "Connection::open(",
        "fs::copy(",
        "statvfs(",
    ];
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let folders = [
        "fed-ari/src",
        "fed-node/daemon/src/service",
        "fed-node/daemon/src/server",
        "fed-node/daemon/src/run",
        "fed-node/base/src/datadir",
        "fed-node/base/src/latency.rs",
        "fed-node/daemon/src/backup",
    ];
    let (mut pending, mut found) = (folders.map(|folder| root.join(folder)).to_vec(), Vec::new());
    while let Some(path) = pending.pop() {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        match std::fs::read_dir(&path) {
            _ if name.contains("test") || name.contains("fuzz") => {}
            Ok(entries) => pending.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => {
                let text = std::fs::read_to_string(&path).unwrap();
                let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
                found.extend(WRITES.iter().any(|call| product.contains(call)).then_some(name));
            }
        }
    }
    found.sort();
    assert_eq!(found, Vec::from_iter(WRITERS.iter().map(|(file, _)| *file)));
}
