//! HTTP listeners.

pub mod metrics;
