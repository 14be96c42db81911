//! Authentication, roles, per-client limits and tokens.

pub(crate) mod authenticate;
pub(crate) mod caller;
pub(crate) mod join_tokens;
pub(crate) mod limits;
pub(crate) mod permits;
pub(crate) mod rules;
pub(crate) mod tokens;
