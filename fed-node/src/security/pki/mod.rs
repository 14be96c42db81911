//! Node certificates and the built-in CA: bootstrap, admission, renewal and rotation.

pub(super) mod admission;
pub(super) mod authorities;
pub(super) mod bootstrap;
pub(super) mod ca_rotation;
pub(super) mod hosts;
pub(super) mod joining;
pub(super) mod lifetime;
pub(super) mod material;
pub(super) mod pending_nodes;
pub(super) mod renewal;
pub(super) mod trunk;
pub(super) mod validity;
