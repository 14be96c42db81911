//! The tests of the fault harness, in one program: `cargo test --workspace --test harness -- recorder::`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod bench;
mod brute;
mod command;
mod differential;
mod examples;
mod fuzz;
#[path = "../../../tests/fuzz/mod.rs"]
mod fuzzing;
mod plans;
mod process;
mod recorder;
mod runs;
mod seeds;
mod verdicts;
