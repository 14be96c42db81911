//! The gRPC client API (`proto/federation.proto`): a thin adapter over [`crate::service`].

mod federation;
mod listener;
mod middleware;
mod operations;
mod reauthorize;

pub use listener::{ServeError, serve};
