//! Client library for the gRPC API of Federated Asterisk.

pub use fed_proto::client as pb;
