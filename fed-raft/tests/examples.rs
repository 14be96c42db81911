//! Each example runs by itself to its end.

use std::path::PathBuf;
use std::process::Command;

/// Cargo puts the examples in the profile's folder, some levels above this test.
fn example(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("this test is a file");
    let mut candidates = test.ancestors().map(|folder| folder.join("examples").join(name));
    candidates.find(|path| path.is_file()).expect("the example is built")
}

fn runs(name: &str) -> String {
    let path = example(name);
    let said = Command::new(&path).output();
    let said = said.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let (out, err) = (
        String::from_utf8_lossy(&said.stdout),
        String::from_utf8_lossy(&said.stderr),
    );
    assert!(said.status.success(), "{name}: {}\n{out}\n{err}", said.status);
    out.into_owned()
}

#[test]
fn the_guide_starts_with_the_location_example_which_binds_moves_locates_and_watches() {
    let program = include_str!("../examples/location.rs")
        .split_once("\n\n")
        .expect("a heading")
        .1;
    assert!(include_str!("../../docs/integration/libraries.md").contains(program));
    let out = runs("location");
    let lines = ["Paris: Here", "192.0.2.2:5060", "\nbound alice", "\nunbound alice"];
    assert!(lines.iter().all(|line| out.contains(line)), "{out}");
}

#[test]
fn the_counter_counts() {
    assert!(runs("counter").contains("without node 1: 16"));
}

#[test]
fn the_lock_service_fences_off_an_old_token() {
    let out = runs("lock_service");
    assert!(
        out.contains("refused: [\"from the first\", \"from the second\"]"),
        "{out}"
    );
}

#[test]
fn users_are_located_without_an_asterisk() {
    let out = runs("user_location");
    assert!(
        out.contains("alice moved away") && out.contains("back at paris"),
        "{out}"
    );
}

#[test]
fn whoever_does_not_know_the_word_is_not_let_in_by_certificate() {
    let out = runs("secured");
    assert!(
        out.contains("without the word: ") && out.contains("the word is wrong"),
        "{out}"
    );
    assert!(out.contains("both vote"), "{out}");
}
