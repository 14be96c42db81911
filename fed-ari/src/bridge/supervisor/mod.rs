//! Keeps the link to Asterisk up and runs provisioning, registration tracking and call rerouting on it.

pub(super) mod classic;
mod follow;
mod health;
mod link;
mod lock_outs;
pub(super) mod withdraw;

pub(super) use follow::Supervisor;
