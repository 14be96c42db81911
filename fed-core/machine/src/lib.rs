//! The generic part of a replicated state machine: ordered tables, their encoding, and the applier.
//!
//! It has no I/O, clock or randomness. Use it through fed-raft or fed-core, which re-export it.

pub mod codec;
pub mod ids;
pub mod kv;
pub mod machine;
