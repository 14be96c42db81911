//! Reads and writes of the map: users, devices, settings and bindings.

pub(crate) mod audit_trail;
mod auth_name;
pub(crate) mod batch;
pub(crate) mod bind;
pub(crate) mod changes;
pub(crate) mod codecs;
pub mod convert;
pub(crate) mod diff;
pub(crate) mod dry_run;
pub(crate) mod events;
mod initial;
mod kinds;
pub(crate) mod lookup;
pub(crate) mod merge;
mod methods;
pub(crate) mod phones;
pub(crate) mod pipeline;
pub(crate) mod read;
mod registrar;
pub(crate) mod reserved;
pub(crate) mod route;
mod services;
pub mod settings;
mod trunk_encryption;
mod warnings;
pub(crate) mod watch;
pub(crate) mod write;
