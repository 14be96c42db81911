//! Membership changes, backups and requests between members.

pub(crate) mod backup;
pub(crate) mod members;
pub mod membership;
mod methods;
pub(crate) mod peers;
pub(crate) mod ready;
pub(crate) mod registration_age;
pub(crate) mod service_requests;
