//! `fed-node` as its users run it: whole processes on loopback, driven by the command line and the client API.
//!
//! One binary, so that RocksDB is linked once; a module is a subject: `cargo test --workspace --test node -- backup::`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod applications;
mod asterisk;
mod audit;
mod backup;
mod backup_safety;
mod book;
mod call_cost;
mod canary;
mod capabilities;
mod certificates;
mod change;
mod configuration;
mod containers;
mod dev;
mod doctor;
mod documents;
mod edge;
mod errors;
mod federation;
mod files;
mod floods;
mod generated_client;
mod help;
mod http;
mod idle;
mod imports;
mod interrupted;
mod joining;
mod layers;
mod leave;
mod library;
mod lists;
mod logging;
mod mailboxes;
mod manual;
mod metrics;
mod migrate;
mod mishaps;
mod monitoring;
mod operations;
mod paused;
mod phones;
mod pipeline;
mod public_paths;
mod records;
mod recover;
mod references;
mod released;
mod request_limits;
mod roles;
mod roster;
mod sealing;
mod sections;
#[path = "../../../tests/skip.rs"]
mod skip;
mod sounds;
mod sql;
mod start;
mod strangers;
mod succession;
mod support;
#[path = "../texts/mod.rs"]
mod texts;
mod tokens;
#[cfg(feature = "otel")]
mod traces;
mod upgrade;
mod validation;
mod voicemail;
mod voicemail_copies;
mod write_cost;
