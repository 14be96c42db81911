//! The tests of fed-core, in one program: `cargo test --workspace --test logic -- routing::`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod applier;
mod audit;
mod bindings;
mod capability;
mod codec;
mod common;
mod cost;
mod destinations;
mod edge;
mod flow;
mod fuzz;
#[path = "../../../tests/fuzz/mod.rs"]
mod fuzzing;
mod golden;
mod ids;
mod kinds;
mod map;
mod members;
mod model;
mod presence;
mod routing;
mod sealing;
mod services;
mod sites;
mod store;
mod tokens;
mod trunks;
