//! The gRPC client API (`proto/federation.proto`): a thin adapter over [`crate::service`].

mod bounded;
mod convert;
mod health;
mod middleware;
mod reauthorize;
mod services;

pub(crate) use convert::IntoReply;
pub(crate) use middleware::guard;
pub(crate) use services::{DESCRIPTORS, LARGEST_REQUEST, PACKAGE, all_services, services};
