//! Client library for the gRPC API of Federated Asterisk.
//!
//! A [`Client`] knows several nodes and fails over between them. It repeats a write under the same request id, so the
//! write has one effect, and resumes a [`Watch`] without gaps or duplicates.
//!
//! Start with [`Client::builder`]. `examples/` has complete programs.

mod builder;
mod calls;
mod client;
mod error;
mod event;
mod node;
mod records;
mod registrar;
mod users;
mod watch;

pub use builder::{Builder, endpoint};
pub use calls::CallWatch;
pub use client::Client;
pub use error::{Error, Result};
pub use event::{Event, UnboundReason};
/// The API's messages and generated clients.
pub use fed_proto::client as pb;
pub use node::{Headers, LARGEST_REPLY, Node, REQUEST_ID, Transport};
pub use tonic;
pub use users::ha1;
pub use watch::Watch;
