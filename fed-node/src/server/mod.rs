//! Network listeners, one module per protocol.

pub(crate) mod admit;
pub(crate) mod dns;
pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod listener;
pub(crate) mod phones;
mod quota;
pub mod sip;
