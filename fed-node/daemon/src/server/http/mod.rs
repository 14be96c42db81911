//! HTTP listeners.

pub(crate) mod api;
pub mod console;
mod error;
pub(crate) mod listener;
pub mod metrics;
