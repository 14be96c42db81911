//! The credentials in use, replaceable while connections are open.

use std::sync::Arc;

use parking_lot::RwLock;
use rustls::DistinguishedName;
use rustls::client::ResolvesClientCert;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, DigitallySignedStruct, Error, ServerConfig, SignatureScheme};

use super::credentials::{judged_at, provider};
use super::{Credentials, NodeName, name_in};

/// A node's replaceable [`Credentials`], read at each handshake. Clones share them.
#[derive(Debug, Clone)]
pub struct Keyring {
    current: Arc<RwLock<Arc<Credentials>>>,
}

impl Keyring {
    /// A keyring with these credentials in it.
    #[must_use]
    pub fn new(credentials: Credentials) -> Self {
        Self {
            current: Arc::new(RwLock::new(Arc::new(credentials))),
        }
    }

    /// Uses these credentials from the next handshake on. Open connections continue, unless their CA is no longer
    /// trusted: those receive nothing more and close within a second.
    pub fn replace(&self, credentials: Credentials) {
        *self.current.write() = Arc::new(credentials);
    }

    /// The current credentials.
    #[must_use]
    pub fn current(&self) -> Arc<Credentials> {
        self.current.read().clone()
    }

    /// The node that they name.
    #[must_use]
    pub fn name(&self) -> NodeName {
        self.current().name()
    }

    /// The serving side of TLS: its own certificate. Whoever shows one must have its key, and have it from one of the authorities; or, where `self_signed`
    /// ones are taken, from nobody, and then it names no node. Where they are not, one that names a node may be of an authority that nobody believes, and
    /// proves nothing then: [`Credentials::standing_for`] tells.
    pub(super) fn serving(&self, protocols: &[&[u8]], self_signed: bool) -> Result<Arc<ServerConfig>, Error> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(Arc::new(Guests::new(self, self_signed)))
            .with_cert_resolver(Arc::new(self.clone()));
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        // Who comes again is checked again.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }
}

impl ResolvesServerCert for Keyring {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current().certified.clone())
    }
}

impl ResolvesClientCert for Keyring {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current().certified.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Checks the certificates that guests show, by the authorities of the moment.
#[derive(Debug)]
struct Guests {
    keyring: Keyring,
    self_signed: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Guests {
    fn new(keyring: &Keyring, self_signed: bool) -> Self {
        Self {
            keyring: keyring.clone(),
            self_signed,
            algorithms: provider().signature_verification_algorithms,
        }
    }
}

impl ClientCertVerifier for Guests {
    /// Whether somebody without a certificate may ask anything is for each call to say.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let current = self.keyring.current();
        let now = judged_at([end_entity].into_iter().chain(intermediates), now);
        match current.guests.verify_client_cert(end_entity, intermediates, now) {
            // That its owner has the key is checked all the same. What names a node is believed from an authority alone.
            Err(_) if self.self_signed && name_in(end_entity).is_none() => Ok(ClientCertVerified::assertion()),
            // A stranger like one who shows none, so that a node that was removed before there was this authority can be told so,
            // and one whose certificate has expired can ask for a new one.
            Err(Error::InvalidCertificate(
                CertificateError::UnknownIssuer
                | CertificateError::BadSignature
                | CertificateError::Expired
                | CertificateError::ExpiredContext { .. },
            )) if !self.self_signed && name_in(end_entity).is_some() => Ok(ClientCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
