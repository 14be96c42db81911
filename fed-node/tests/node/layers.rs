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
