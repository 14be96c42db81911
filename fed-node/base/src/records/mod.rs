//! Users, devices, settings and records in the forms of the API: their descriptions, conversions and differences.

pub mod codecs;
pub mod convert;
pub mod diff;
pub mod fields;
pub mod numbers;
pub mod reserved;
pub mod settings;
pub mod settings_write;
pub mod shape;
pub mod sql_settings;

/// Most changes in one call.
pub const MOST_CHANGES: usize = 4_096;

/// The refusals after which a node stops checking a file.
pub const MOST_REFUSALS: usize = 50;
