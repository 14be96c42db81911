//! The certificate of a client that no authority knows: it proves a key, and whoever has its fingerprint knows the client again.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyUsagePurpose};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};

use super::CredentialsError;
use super::authority::{called, failed, new_key};
use super::credentials::{certificates, provider};

/// How long one says that it lasts. Nobody asks it: what it is good for is known by its fingerprint, and taken away there.
const LIFETIME: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// A self-signed client certificate with its key. A [listener](super::Door) with
/// [`Limits::self_signed`](super::Limits::self_signed) identifies the client by its [fingerprint](Self::fingerprint),
/// as in RFC 8705.
#[derive(Clone)]
pub struct ClientCertificate(Arc<CertifiedKey>);

impl fmt::Debug for ClientCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCertificate").finish_non_exhaustive()
    }
}

impl ClientCertificate {
    /// Generates a certificate and its private key, as PEM. `owner` is only a label.
    ///
    /// # Errors
    /// If the system's random source fails.
    pub fn make(owner: &str) -> Result<String, CredentialsError> {
        let key = new_key()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = called(owner);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let epoch = rcgen::date_time_ymd(1970, 1, 1);
        (params.not_before, params.not_after) = (epoch, epoch + now + LIFETIME);
        let certificate = params.self_signed(&key).map_err(failed("certificate"))?;
        Ok(certificate.pem() + &key.serialize_pem())
    }

    /// Loads the certificate and key from PEM, ignoring other text.
    ///
    /// # Errors
    /// If one is missing or invalid, or they do not match.
    pub fn from_pem(text: &str) -> Result<Self, CredentialsError> {
        let unreadable = |why: String| CredentialsError::Unreadable { what: "key", why };
        let chain = certificates(text, "certificate")?;
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|why| unreadable(why.to_string()))?;
        let key = provider().key_provider.load_private_key(key);
        let certified = CertifiedKey::new(chain, key.map_err(|why| unreadable(why.to_string()))?);
        certified.keys_match().map_err(|_| CredentialsError::OtherKey)?;
        Ok(Self(Arc::new(certified)))
    }

    /// The SHA-256 of the certificate in DER.
    #[must_use]
    pub fn fingerprint(&self) -> [u8; 32] {
        fingerprint_of(&self.0.cert[0])
    }
}

/// SHA-256 of a certificate (DER).
pub(super) fn fingerprint_of(certificate: &[u8]) -> [u8; 32] {
    Sha256::digest(certificate).into()
}

impl ResolvesClientCert for ClientCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made() -> String {
        ClientCertificate::make("billing").expect("randomness")
    }

    fn fingerprint(pem: &str) -> [u8; 32] {
        ClientCertificate::from_pem(pem).expect("a pair").fingerprint()
    }

    #[test]
    fn it_is_found_among_other_lines_and_its_key_is_not_printed() {
        let pem = made();
        let among_others = format!("a token\n{pem}more\n");
        assert_eq!(fingerprint(&among_others), fingerprint(&pem));
        assert_ne!(fingerprint(&made()), fingerprint(&pem));
        let read = ClientCertificate::from_pem(&pem).expect("a pair");
        assert_eq!(format!("{read:?}"), "ClientCertificate { .. }");
    }

    #[test]
    fn one_without_its_own_key_is_refused() {
        let [one, other] = [(); 2].map(|()| made());
        let at = |pem: &str| pem.find("-----BEGIN PRIVATE KEY").expect("a key");
        let mixed = format!("{}{}", &one[..at(&one)], &other[at(&other)..]);
        assert_eq!(
            ClientCertificate::from_pem(&mixed).expect_err("the key is another's"),
            CredentialsError::OtherKey
        );
        for part in [&one[..at(&one)], &one[at(&one)..], ""] {
            let read = ClientCertificate::from_pem(part);
            assert!(matches!(read, Err(CredentialsError::Unreadable { .. })));
        }
    }
}
