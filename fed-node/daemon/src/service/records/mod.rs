//! Reads and writes of the map: users, devices, settings and bindings.

pub(crate) mod audit_trail;
mod auth_name;
pub(crate) mod batch;
pub(crate) mod bind;
pub(crate) mod blocklists;
pub(crate) mod changes;
mod check_batches;
pub(crate) mod dry_run;
pub(crate) mod events;
mod initial;
mod kinds;
pub(crate) mod lookup;
pub(crate) mod merge;
mod methods;
pub(crate) mod pending;
pub mod phones;
pub(crate) mod pipeline;
pub mod read;
mod registrar;
mod reserved_names;
pub(crate) mod route;
mod services;
mod source_acl;
mod trunk_encryption;
mod warnings;
pub(crate) mod watch;
pub(crate) mod write;
