//! Keeps the map's bindings and Asterisk's contacts in agreement.

pub(super) mod differences;
pub(super) mod drift;
pub(super) mod heard;
pub(super) mod lanes;
pub(super) mod look;
pub(super) mod observe;
pub(super) mod order;
pub(super) mod resync;
pub(super) mod returns;
pub(super) mod seen;
pub(super) mod stale;
pub(super) mod subscription;
pub(super) mod swept;
pub(super) mod watermark;

pub(super) use observe::Registrations;
