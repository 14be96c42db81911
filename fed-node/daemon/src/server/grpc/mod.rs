//! The gRPC client API (`proto/federation.proto`): a thin adapter over [`crate::service`].

mod bounded;
mod convert;
mod health;
mod middleware;
mod reauthorize;
mod rpcs;
mod services;

pub(crate) use services::{DESCRIPTORS, LARGEST_REQUEST, PACKAGE, all_services, services};
