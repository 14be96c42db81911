//! Reports a test that cannot run on this machine. Test programs include this file by its path.

use std::fs::File;
use std::io::Write as _;

/// Prints a warning, and fails the test if `CI=true`.
pub(crate) fn skip(why: &str) {
    // Test runners hide the output of a test that passes. `make` names a file, which it prints at the end.
    let line = format!("!! SKIPPED: {why}\n");
    let file = std::env::var_os("SKIPPED_TESTS").and_then(|path| File::options().append(true).open(path).ok());
    let _ = match file {
        Some(mut file) => file.write_all(line.as_bytes()),
        None => std::io::stderr().write_all(line.as_bytes()),
    };
    assert!(
        std::env::var_os("CI").is_none_or(|ci| ci != "true"),
        "CI=true: a skipped test is a failure: {why}"
    );
}
