//! Network listeners, one module per protocol.

pub(crate) mod grpc;
pub(crate) mod http;
pub mod sip;
