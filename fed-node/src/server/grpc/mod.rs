//! The gRPC client API (`proto/federation.proto`): a thin adapter over [`crate::service`].

mod convert;
mod listener;
mod middleware;
mod reauthorize;
mod rpcs;

pub use listener::{ServeError, serve};
