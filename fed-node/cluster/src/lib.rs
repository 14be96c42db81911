//! The generic Raft and HTTP/2 code on a node's hot paths. This crate is private to fed-node and has no stable API.
//!
//! rustc compiles generic code and `async fn` bodies in the crate that uses them, at that crate's optimisation level.
//! This crate is optimised in the dev profile, and fed-node is not. Its functions must therefore be neither generic nor
//! `async`: they return boxed futures.

#![doc(hidden)]

pub mod consensus;
pub mod transport;
