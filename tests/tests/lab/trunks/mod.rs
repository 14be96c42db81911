//! Trunks and routes, with a plain Asterisk as the SIP provider and the IAX2 peer.

pub(crate) mod faults;
pub(crate) mod inbound;
pub(crate) mod options;
pub(crate) mod outbound;
pub(crate) mod providers;
pub(crate) mod rehearsal;
