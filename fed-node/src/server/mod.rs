//! Network listeners, one module per protocol.

pub(crate) mod admit;
pub(crate) mod dns;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod listener;
mod quota;
pub mod sip;
