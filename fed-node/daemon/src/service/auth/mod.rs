//! Authentication, roles, per-client limits and tokens.

pub(crate) mod authenticate;
pub(crate) mod caller;
pub(crate) mod enforce;
pub(crate) mod join_tokens;
pub(crate) mod limits;
mod methods;
pub(crate) mod permits;
pub(crate) mod request_id;
pub(crate) mod rules;
mod sessions;
pub(crate) mod tokens;
