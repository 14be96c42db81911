//! Reports a test that cannot run on this machine. Test programs include this file by its path.

use std::io::Write as _;

/// Prints a warning, and fails the test if `CI=true`.
pub(crate) fn skip(why: &str) {
    // The harness would hide the output of `eprintln!` when the test passes.
    let _ = writeln!(std::io::stderr(), "!! SKIPPED: {why}");
    assert!(
        std::env::var_os("CI").is_none_or(|ci| ci != "true"),
        "CI=true: a skipped test is a failure"
    );
}
