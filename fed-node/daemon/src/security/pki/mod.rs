//! Node certificates and the built-in CA: admission, renewal and rotation.

pub(super) mod admission;
pub(super) mod authorities;
pub(super) mod ca_rotation;
pub(super) mod pending_nodes;
pub(super) mod renewal;
pub(super) mod trunk;
pub(super) mod validity;
