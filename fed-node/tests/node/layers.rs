//! Guards the import direction of `src/`, and keeps gRPC out of the service layer.

use std::path::Path;

/// A module may import only from itself and from later rows.
const LAYERS: &[&[&str]] = &[
    &["cli"],
    &["run"],
    &["server"],
    &["service"],
    &["backup", "install"],
    &["security"],
    &["audio", "datadir", "telemetry"],
    &["config"],
    &["base"],
];

/// Imports that exist only to keep released paths and signatures.
const COMPATIBILITY: [&str; 2] = ["pub use crate::compat::in_", "use crate::compat::Leave;"];

fn layer(module: &str) -> Option<usize> {
    LAYERS.iter().position(|row| row.contains(&module))
}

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

/// What the file at `path`, relative to `src/`, imports against the rules.
fn violations(path: &str, source: &str) -> Vec<String> {
    let module = path.split('/').next().unwrap();
    let own = layer(module).unwrap_or_else(|| panic!("{module} is in no layer"));
    let code: Vec<&str> = source
        .lines()
        .take_while(|line| !line.ends_with("mod tests {") && *line != "mod fuzz {")
        .filter(|line| !line.trim_start().starts_with("//") && !COMPATIBILITY.iter().any(|text| line.starts_with(text)))
        .collect();
    let to_root = "super::".repeat(path.trim_end_matches("/mod.rs").split('/').count());
    let code = code.join("\n").replace(&to_root, "crate::");
    let imported = code.split("crate::").skip(1).flat_map(first_segments);
    // `talk` is a macro of `base`, exported at the crate root.
    let allowed = |name: &str| name == module || name == "talk" || layer(name) > Some(own);
    let mut found: Vec<String> = imported.filter(|name| !allowed(name)).map(str::to_owned).collect();
    if module == "service" && code.split(|c: char| !c.is_alphanumeric()).any(|word| word == "tonic") {
        found.push("tonic".to_owned());
    }
    found
}

#[test]
fn modules_import_only_from_lower_layers() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut checked = 0;
    for file in glob::glob(&format!("{}/**/*.rs", src.display())).unwrap() {
        let file = file.unwrap();
        let path = file.strip_prefix(&src).unwrap().to_str().unwrap();
        let is_test = ["tests.rs", "/tests/", "/fuzz.rs"]
            .iter()
            .any(|part| path.contains(part));
        if is_test || path.starts_with("bin/") || ["lib.rs", "main.rs", "compat.rs"].contains(&path) {
            continue;
        }
        let found = violations(path, &std::fs::read_to_string(&file).unwrap());
        assert!(found.is_empty(), "{path} must not import {found:?}");
        checked += 1;
    }
    assert!(checked > 100, "only {checked} files were found");
}

#[test]
fn forbidden_imports_are_detected() {
    for (path, source, expected) in [
        ("base/a.rs", "fn f() { crate::cli::emit() }", "cli"),
        ("backup/a.rs", "use crate::{base::{a, b},\n install};", "install"),
        ("run/a.rs", "use crate::api::Door;", "api"),
        ("run/mod.rs", "use super::cli;", "cli"),
        ("service/a/b.rs", "use tonic::Status;", "tonic"),
    ] {
        assert_eq!(violations(path, source), [expected], "{source}");
    }
}

/// Each file of a running node that writes to the disk, and what bounds it. What grows takes its space from the
/// `DiskBudget`, and `service/holdings.rs` says what becomes of it when the node leaves.
const WRITERS: &[(&str, &str)] = &[
    ("fed-ari/src/bridge/provision/realtime/peers.rs", "the size of the map"),
    ("fed-ari/src/bridge/registration/watermark.rs", "one line"),
    ("fed-ari/src/call/used.rs", "the lifetime of capabilities"),
    ("fed-ari/src/features/recording/store.rs", "the budget; handed over"),
    ("fed-ari/src/realtime/store.rs", "the size of the map"),
    (
        "fed-ari/src/runtime/disk.rs",
        "it is the budget, and the only one that measures free space",
    ),
    ("fed-ari/src/standby.rs", "the size of the map"),
    ("fed-node/src/backup/audio.rs", "the budget, through backup/space.rs"),
    ("fed-node/src/backup/file.rs", "the budget, through backup/space.rs"),
    ("fed-node/src/datadir/audio.rs", "the budget; handed over"),
    ("fed-node/src/run/edge/uplink.rs", "the list of members"),
    ("fed-node/src/service/diagnostics/perf.rs", "one temporary file"),
    ("fed-node/src/service/sql/cdr/store.rs", "the budget; named"),
    ("fed-node/src/service/sql/worker/mod.rs", "it writes to /proc"),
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
        "fed-node/src/service",
        "fed-node/src/server",
        "fed-node/src/run",
        "fed-node/src/datadir",
        "fed-node/src/backup",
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
