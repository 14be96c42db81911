//! The gRPC client API (`proto/federation.proto`): a thin adapter over [`crate::service`].

mod convert;
mod health;
mod middleware;
mod reauthorize;
mod rpcs;
mod services;

pub(crate) use services::{LARGEST_REQUEST, PACKAGE, all_services, services};
