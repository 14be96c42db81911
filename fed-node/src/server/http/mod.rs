//! HTTP listeners.

pub(crate) mod api;
mod console;
mod error;
pub(crate) mod listener;
pub mod metrics;
