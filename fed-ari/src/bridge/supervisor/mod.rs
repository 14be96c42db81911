//! Keeps the link to Asterisk up and runs provisioning, registration tracking and call rerouting on it.

pub(super) mod compare;
pub(super) mod follow;
pub(super) mod health;
pub(super) mod link;
pub(super) mod qualify;
pub(super) mod withdraw;
