//! Encryption of the secrets in the map.

pub(super) mod key_manager;
pub(super) mod vault;
