//! HTTP listeners.

pub mod api;
pub mod console;
mod error;
pub(crate) mod listener;
pub mod metrics;
