//! No type of openraft, RocksDB or tonic is in a public signature: an embedder sees none of them.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

fn files(folder: &Path, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(folder).expect("the sources are here") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("readable");
            found.push((path.display().to_string(), text));
        }
    }
}

/// Words beginning with a letter.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(|word| word.starts_with(char::is_alphabetic))
}

/// Names that the file takes from the crates that must not show, or from the module that ties them in.
fn foreign(text: &str) -> BTreeSet<&str> {
    let mut names: BTreeSet<&str> = ["openraft", "rocksdb", "tonic"].into();
    for statement in text.split(';').map(str::trim) {
        let from = ["use openraft", "use rocksdb", "use tonic", "use crate::raft"];
        if let Some(at) = from.iter().find_map(|from| statement.find(from)) {
            names.extend(words(&statement[at..]).filter(|word| word.starts_with(char::is_uppercase)));
        }
    }
    names
}

/// Everything declared `pub`, up to its body; enums and traits with it, since it says what they have.
fn signatures(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (at, _) in text.match_indices("pub ") {
        let line = text[..at].rfind('\n').map_or(0, |n| n + 1);
        let indent = &text[line..at];
        if indent.trim().is_empty() {
            let rest = &text[at..];
            let whole = rest.starts_with("pub enum ") || rest.starts_with("pub trait ");
            let end = if whole {
                rest.find(&format!("\n{indent}}}"))
            } else {
                rest.find(['{', ';'])
            };
            let signature = &rest[..end.unwrap_or(rest.len())];
            found.push(if whole {
                declared(signature)
            } else {
                first_field(signature)
            });
        }
    }
    found
}

/// Without comments and the words of errors.
fn declared(item: &str) -> String {
    let said = |line: &&str| !line.trim_start().starts_with("//") && !line.contains("#[error(");
    item.lines().filter(said).collect::<Vec<_>>().join("\n")
}

/// What follows a field is looked at by itself.
fn first_field(item: &str) -> String {
    item.split("\n    ///").next().unwrap_or(item).to_owned()
}

#[test]
fn no_type_of_the_engine_is_in_a_public_signature() {
    let mut sources = Vec::new();
    files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../src"), &mut sources);
    let mut public = 0;
    for (path, text) in &sources {
        let foreign = foreign(text);
        for signature in signatures(text).into_iter().filter(|s| !s.starts_with("pub use")) {
            public += 1;
            let shown = words(&signature).find(|word| foreign.contains(word));
            assert_eq!(shown, None, "{path}: {signature}");
        }
    }
    assert!(public > 50, "the test found only {public} public items");
}

#[test]
fn a_type_of_the_engine_in_a_variant_or_a_method_is_seen() {
    let text = "
use openraft::Vote;

/// Why, says the Vote.
pub enum Why {
    /// Of the Vote.
    #[error(\"no Vote\")]
    None,
    Held { by: Vote },
}

pub trait Judge {
    fn judge(&self, vote: &Vote);
}

pub enum Fine {
    Not,
}
";
    let foreign = foreign(text);
    let shows = |signature: &String| words(signature).filter(|word| foreign.contains(word)).count();
    let shown: Vec<usize> = signatures(text).iter().map(shows).collect();
    assert_eq!(shown, [1, 1, 0]);
}
