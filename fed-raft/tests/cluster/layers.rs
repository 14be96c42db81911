//! fed-raft's layers depend on each other in one direction.

use std::fs;
use std::path::Path;

/// Lowest first.
const LAYERS: [&str; 10] = [
    "platform",
    "security",
    "base",
    "protocol",
    "storage",
    "transport",
    "consensus",
    "client",
    "membership",
    "cluster",
];
/// Test support, which any layer may use.
const SUPPORT: [&str; 2] = ["fuzzing", "planted"];
/// The files beside the layers.
const ROOT_FILES: [&str; 4] = ["fuzz.rs", "lib.rs", "planted.rs", "simulation.rs"];

/// The paths in `code` that leave a file, `depth` modules below the crate root, for anything but `allowed`.
fn violations(code: &str, depth: usize, allowed: &[&str]) -> Vec<String> {
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    let roots = ["crate::".to_owned(), "super::".repeat(depth.max(2))];
    let targets = lines.flat_map(|line| roots.iter().flat_map(move |root| line.split(root.as_str()).skip(1)));
    let names = targets.map(|path| {
        path.split(|c: char| !c.is_alphanumeric() && c != '_')
            .next()
            .unwrap_or("")
    });
    let forbidden = names.filter(|name| !allowed.contains(name) && !SUPPORT.contains(name));
    forbidden.map(str::to_owned).collect()
}

fn check(folder: &Path, depth: usize, allowed: &[&str]) -> usize {
    let mut files = 0;
    for entry in fs::read_dir(folder).expect("a layer") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files += check(&path, depth + 1, allowed);
            continue;
        }
        let found = violations(&fs::read_to_string(&path).expect("source"), depth + 1, allowed);
        assert!(found.is_empty(), "{} uses {found:?}", path.display());
        files += 1;
    }
    files
}

#[test]
fn each_layer_uses_only_the_layers_below_it() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../src");
    for entry in fs::read_dir(&source).expect("the source") {
        let name = entry.expect("an entry").file_name().into_string().expect("UTF-8");
        assert!(
            LAYERS.contains(&&*name) || ROOT_FILES.contains(&&*name),
            "{name} belongs to no layer"
        );
    }
    for (index, layer) in LAYERS.iter().enumerate() {
        assert!(check(&source.join(layer), 1, &LAYERS[..=index]) > 0);
    }
}

#[test]
fn upward_paths_are_found_also_through_reexports_and_groups() {
    let code = "use crate::base::Config;\nuse crate::cluster::Parts;\n/// [`crate::Cluster`]\nlet _: crate::Status;\n\
                use crate::{a, b};\nuse super::super::client;";
    assert_eq!(violations(code, 2, &["base"]), ["cluster", "Status", "", "client"]);
}
