//! The in-memory event log and OpenTelemetry traces.

pub mod event_log;
#[cfg(feature = "otel")]
pub(crate) mod traces;
