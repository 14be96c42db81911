//! Mutual TLS for peers and clients: certificates, a built-in CA, a listener and a connector.
//!
//! A node's certificate contains the URI `fed://<cluster>/node/<node>` ([`NodeName`]). It is issued by the built-in
//! [`Authority`] or by the program's own CA. Each handshake reads the [`Keyring`], so a certificate can be renewed
//! without dropping a connection. The peer listener, [`Door`], can also serve the program's own services.
//! `examples/secured.rs` is a complete program.

mod authority;
mod client_certificate;
mod connection;
mod connector;
mod credentials;
mod door;
#[cfg(test)]
mod fuzz;
mod guests;
mod keyring;
mod name;
mod network;
mod trust;
mod validity;

pub use authority::{Authority, KeyRequest, Signing, each_certificate, request_key};
pub use client_certificate::ClientCertificate;
pub use connection::{Caller, Connection, Visit};
pub use connector::{Connector, Outgoing};
pub use credentials::{Credentials, CredentialsError, NEWCOMER, fingerprint, name_in, name_in_pem};
pub use door::{Door, Gone, Limits};
pub use keyring::Keyring;
pub use name::{BadName, ClusterId, NodeName};
pub use network::network_of;
pub use trust::{NotBelieved, Trust};

/// Transport security between peers.
#[derive(Debug, Clone, Default)]
pub enum Security {
    /// None: any client that reaches the address has full access. Use it on loopback only.
    #[default]
    Plaintext,
    /// Mutual TLS 1.3. Each request's sender is checked against the connection's certificate.
    Tls(Keyring),
}
