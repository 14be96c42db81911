//! Network listeners, one module per protocol.

pub(crate) mod admit;
pub(crate) mod dns;
pub(crate) mod grpc;
pub mod http;
pub mod listener;
pub(crate) mod phones;
mod quota;
pub mod sip;
