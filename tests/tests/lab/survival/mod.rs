//! Calls in progress while a server dies, restarts or is cut off, with Asterisk 16 and 22 in each role.

pub(crate) mod conversation;
pub(crate) mod dead_server;
pub(crate) mod direct_media;
pub(crate) mod living_server;
pub(crate) mod restart;
