//! HTTP listeners.

pub(crate) mod api;
mod error;
pub(crate) mod listener;
pub mod metrics;
