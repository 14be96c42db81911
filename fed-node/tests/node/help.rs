//! The help texts, and the pages of the book that are made of them.

use crate::texts::is_committed;

#[test]
fn the_help_texts_are_the_committed_ones() {
    for command in [
        "",
        "init",
        "join",
        "leave",
        "recover",
        "node",
        "user",
        "user add",
        "user import",
        "voicemail import",
        "queue import",
        "device add",
        "plan",
        "plan leave",
        "plan replace",
        "apply",
        "route",
        "watch",
        "drift",
        "explain",
        "check",
        "check perf",
        "check replicas",
        "doctor",
        "debug",
        "debug bundle",
        "top",
        "events",
        "logs",
        "backup",
        "backup create",
        "backup restore",
        "config",
        "config apply",
        "config export",
        "asterisk-config",
        "token",
        "token create",
        "token join",
        "audit",
        "audit verify",
        "dev",
        "health",
    ] {
        let words: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
        let help = crate::support::says(&words).ok().out;
        let file = if command.is_empty() {
            "fed-node".to_owned()
        } else {
            command.replace(' ', "-")
        };
        is_committed(&format!("tests/help/{file}.txt"), &help);
    }
}

/// The book's pages of commands and keys are what the program itself writes.
#[test]
fn the_reference_pages_of_the_book_are_current() {
    let folder = tempfile::tempdir().unwrap();
    crate::support::says(&["generate", "reference", &folder.path().display().to_string()]).ok();
    for page in ["commands.md", "keys.md"] {
        let now = std::fs::read_to_string(folder.path().join(page)).unwrap();
        is_committed(&format!("../docs/reference/{page}"), &now);
    }
}
