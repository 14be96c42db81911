//! Whole-system tests: the lab of real Asterisks, the phones in it, and what demo, tests and benches share.

pub mod figures;
pub mod lab;
pub mod load;
pub mod machine;
pub mod phone;
pub mod sampler;
pub mod sipp;
pub mod smtp;

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::str::FromStr;
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use fed_chaos::process::launcher::retry;

use phone::{Call, Incoming, Phone};

/// Waits until both sides of a call have heard 20 packets (0.4 s of speech) of the *other's* voice.
///
/// # Errors
/// When one of them hears nothing within five seconds; the text holds the counts.
pub fn both_hear(call: &Call, caller: &Phone, incoming: &Incoming, callee: &Phone) -> Result<()> {
    eventually(Duration::from_secs(5), || {
        let heard = (
            call.rtp().heard_from(callee.voice()),
            incoming.rtp().heard_from(caller.voice()),
        );
        if heard.0 >= 20 && heard.1 >= 20 {
            return Ok(());
        }
        bail!(
            "{} heard {} packets of {}, who heard {}",
            caller.id(),
            heard.0,
            callee.id(),
            heard.1
        )
    })
}

/// Writes a file that nobody but its owner may read, as one with passwords has to be.
///
/// # Errors
/// When it cannot be written.
pub fn write_private(file: &Path, text: &str) -> io::Result<()> {
    let mut made = OpenOptions::new()
        .create(true)
        .truncate(true)
        .write(true)
        .mode(0o600)
        .open(file)?;
    made.write_all(text.as_bytes())
}

/// Tries until it succeeds or the patience ends; then the last failure is the answer.
///
/// The pause grows with the cost of an attempt, so that polling a command does not take a core from the lab.
///
/// # Errors
/// The last failure.
pub fn eventually<T>(patience: Duration, attempt: impl FnMut() -> Result<T>) -> Result<T> {
    retry(patience, attempt).with_context(|| format!("still so after {patience:?}"))
}

/// Waits for a thread, and passes on its panic.
pub fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// A benchmark's parameter from the environment, or `default` if it is unset or empty.
///
/// # Errors
/// If it cannot be parsed.
pub fn parameter<T: FromStr>(name: &str, default: T) -> Result<T> {
    match std::env::var(name) {
        Ok(text) if !text.is_empty() => text.parse().ok().with_context(|| format!("{name}={text} is not valid")),
        _ => Ok(default),
    }
}
