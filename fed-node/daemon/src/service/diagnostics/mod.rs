//! Status, logs, the audit log and consistency checks.

pub(crate) mod audit;
pub(crate) mod drift;
mod health;
pub(crate) mod history;
mod methods;
pub mod node_info;
pub(crate) mod perf;
pub(crate) mod replicas;
pub(crate) mod status;
