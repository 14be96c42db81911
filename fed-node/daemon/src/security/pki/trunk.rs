//! Certificates for SIP over TLS between the Asterisk servers.
//!
//! The trunk CA is separate from the node CA, so Asterisk's key never authenticates a fed-node. Its key is derived
//! from the capability key, which already authorizes calls between servers: each node issues its own Asterisk's
//! certificate without a quorum, and replacing the capability key replaces the CA.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hmac::{Hmac, KeyInit, Mac};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};
use sha2::Sha256;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The age at which a certificate is replaced.
pub(crate) const RENEW_AFTER: Duration = DAY.saturating_mul(90);
/// Much longer than [`RENEW_AFTER`], because Asterisk 16 presents a new certificate only after a restart.
const LIFETIME: Duration = DAY.saturating_mul(5 * 365);
/// The PKCS #8 encoding of an Ed25519 key, up to its seed (RFC 8410).
const ED25519_PKCS8: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The CA that every Asterisk of the federation trusts.
pub(crate) struct TrunkCa(CertifiedIssuer<'static, KeyPair>);

impl TrunkCa {
    /// The same key gives the same CA on every node.
    pub(crate) fn derive(capability_key: &[u8; 32]) -> Result<Self, rcgen::Error> {
        let mac = Hmac::<Sha256>::new_from_slice(capability_key).expect("HMAC accepts keys of any length");
        let seed = mac.chain_update(b"federated asterisk trunk CA 1").finalize();
        let key = KeyPair::try_from([ED25519_PKCS8, &seed.into_bytes()[..]].concat())?;
        let mut params = CertificateParams::default();
        params
            .distinguished_name
            .push(DnType::CommonName, "Federated Asterisk trunk CA");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        CertifiedIssuer::self_signed(params, key).map(Self)
    }

    /// The CA certificate, as PEM.
    pub(crate) fn certificate(&self) -> String {
        self.0.pem()
    }

    /// A certificate for these host names and IP addresses, followed by its new private key, as PEM.
    pub(crate) fn issue(&self, hosts: &BTreeSet<String>, now: SystemTime) -> Result<String, rcgen::Error> {
        let now = rcgen::date_time_ymd(1970, 1, 1) + now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut params = CertificateParams::new(Vec::from_iter(hosts.iter().cloned()))?;
        params
            .distinguished_name
            .push(DnType::CommonName, "Federated Asterisk trunk");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        // This host's clock may be far ahead.
        params.not_before = rcgen::date_time_ymd(1970, 1, 1);
        params.not_after = now + LIFETIME;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        Ok(params.signed_by(&key, &self.0)?.pem() + &key.serialize_pem())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ca_depends_on_the_capability_key_alone() {
        let ca = |byte| TrunkCa::derive(&[byte; 32]).unwrap().certificate();
        assert_eq!(ca(1), ca(1));
        assert_ne!(ca(1), ca(2));
    }
}
