//! Provisioning: keeps Asterisk's PJSIP objects and global variables in line with the map.

pub(super) mod apply;
pub(super) mod backpressure;
pub(super) mod barrier;
pub(super) mod database;
pub(super) mod dns;
pub(super) mod drift;
pub(super) mod owner;
pub(super) mod read;
pub(super) mod realtime;
pub(super) mod standby;
pub(super) mod verify;
pub(super) mod worker;
