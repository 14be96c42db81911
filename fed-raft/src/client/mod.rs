//! What a program asks of its node: proposals, reads, sessions, and requests to other members.

pub(crate) mod ask;
pub(crate) mod propose;
pub(crate) mod read;
pub(crate) mod session;
