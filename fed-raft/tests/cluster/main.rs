//! Whole clusters in one process, over real sockets and folders.
#![allow(missing_docs, unreachable_pub, reason = "a test binary")]

mod addresses;
mod backups;
mod basics;
mod damaged_snapshots;
mod disk;
mod distance;
mod divergence;
mod embedding;
mod engine;
mod faults;
mod features;
mod fixtures;
mod floods;
mod folders;
mod identities;
mod lab;
mod layers;
mod machine;
mod members;
mod metrics;
mod recovery;
mod secured;
mod sessions;
mod signatures;
#[path = "../../../tests/skip.rs"]
mod skip;
mod snapshots;
mod tampering;
mod uninvited;
mod watches;
