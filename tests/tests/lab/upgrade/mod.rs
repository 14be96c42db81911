//! Upgrades from the released commits, on real Asterisk.

pub(crate) mod locate;
pub(crate) mod mixed;
mod services;
