//! What every layer uses: configuration, errors, lifecycle and metrics.

pub(crate) mod config;
pub(crate) mod error;
pub(crate) mod faults;
pub(crate) mod hook;
pub(crate) mod lifecycle;
pub(crate) mod metrics;
