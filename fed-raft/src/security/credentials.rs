//! What a node proves itself with, and whom it believes: certificate, key, authorities, read from PEM.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
use webpki::{EndEntityCert, KeyUsage};

use super::NodeName;
use super::validity::validity;

/// How long after its expiry a certificate can still be exchanged for a new one.
const RENEWAL_GRACE: Duration = Duration::from_secs(90 * 24 * 3600);

/// An unusable certificate or key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CredentialsError {
    /// The PEM text is malformed or lacks the item.
    #[error("there is no usable {what} in it: {why}")]
    Unreadable {
        /// "certificate", "authority" or "key".
        what: &'static str,
        /// What is wrong.
        why: String,
    },
    /// No key matches the certificate.
    #[error("the key does not match the certificate")]
    OtherKey,
    /// The certificate names no node.
    #[error(
        "the certificate does not name a node: it needs the URI fed://<cluster>/node/<node> among its subject alternative names"
    )]
    Nameless,
    /// The certificate does not chain to a trusted CA, or is unsuitable.
    #[error("the certificate is not valid for the CA: {0}")]
    NotSigned(String),
}

/// A node's certificate, private key and trusted CAs, verified to match.
pub struct Credentials {
    pub(super) certified: Arc<CertifiedKey>,
    pub(super) authorities: Arc<RootCertStore>,
    pub(super) guests: Arc<dyn ClientCertVerifier>,
    name: NodeName,
    valid: (SystemTime, SystemTime),
    /// SHA-256 of each of the authorities, in their order.
    fingerprints: Vec<[u8; 32]>,
    authority: Option<[u8; 32]>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("name", &self.name)
            .field("expires", &self.expires())
            .finish_non_exhaustive()
    }
}

/// The one set of algorithms used.
#[expect(deprecated, reason = "`ring` is a deliberate choice: see fed-raft/DESIGN.md")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

impl Credentials {
    /// Loads the trusted CAs, the node's certificate chain and its private key from PEM. Of several keys, the matching
    /// one is used. An expired certificate is accepted here, and rejected by peers.
    ///
    /// # Errors
    /// [`CredentialsError`] names the mismatch.
    pub fn from_pem(authorities: &str, certificate: &str, key: &str) -> Result<Self, CredentialsError> {
        let roots = certificates(authorities, "authority")?;
        let mut chain = certificates(certificate, "certificate")?;
        let unreadable = |what, why: &dyn fmt::Display| CredentialsError::Unreadable {
            what,
            why: why.to_string(),
        };
        let store = root_store(&roots)?;
        let provider = provider();
        let keys = PrivateKeyDer::pem_slice_iter(key.as_bytes()).collect::<Result<Vec<_>, _>>();
        let keys = keys.map_err(|why| unreadable("key", &why))?;
        if keys.is_empty() {
            return Err(unreadable("key", &"no PEM block of a private key"));
        }
        let name = name_in(&chain[0]).ok_or(CredentialsError::Nameless)?;
        let valid = validity(&chain[0]).ok_or_else(|| unreadable("certificate", &"it has no validity period"))?;
        let guests = WebPkiClientVerifier::builder_with_provider(store.clone(), provider.clone())
            .allow_unauthenticated()
            .build()
            .map_err(|why| unreadable("authority", &why))?;
        signed(&guests, &chain, valid)?;
        // Whoever knows an authority by its hash alone has to be shown it.
        if let [root] = &roots[..]
            && !chain.contains(root)
        {
            chain.push(root.clone());
        }
        let fingerprints: Vec<[u8; 32]> = roots.iter().map(|root| Sha256::digest(root).into()).collect();
        let authority = standing_for(&store, &fingerprints, &chain, while_good(valid));
        for key in keys {
            let key = provider.key_provider.load_private_key(key);
            let certified = CertifiedKey::new(chain.clone(), key.map_err(|why| unreadable("key", &why))?);
            if certified.keys_match().is_ok() {
                return Ok(Self {
                    certified: Arc::new(certified),
                    authorities: store,
                    guests,
                    name,
                    valid,
                    fingerprints,
                    authority,
                });
            }
        }
        Err(CredentialsError::OtherKey)
    }

    /// The node that the certificate names.
    #[must_use]
    pub fn name(&self) -> NodeName {
        self.name
    }

    /// The start of the certificate's validity.
    #[must_use]
    pub fn begins(&self) -> SystemTime {
        self.valid.0
    }

    /// The end of the certificate's validity.
    #[must_use]
    pub fn expires(&self) -> SystemTime {
        self.valid.1
    }

    /// Whether the certificate holds this host: a name, or an IP address without brackets.
    #[must_use]
    pub fn holds(&self, host: &str) -> bool {
        let certificate = self.certified.cert.first();
        certificate.is_some_and(|certificate| holds(certificate, host))
    }

    /// The authority that stands for a certificate at this time, as SHA-256 ([`fingerprint`]); those between the two follow the certificate.
    /// `None`: none that is believed does.
    pub(super) fn standing_for(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Option<[u8; 32]> {
        standing_for(&self.authorities, &self.fingerprints, chain, judged_at(chain, now))
    }

    /// The node and CA of a certificate that expired within [`RENEWAL_GRACE`] and is otherwise valid.
    pub(super) fn renewable(&self, chain: &[CertificateDer<'_>], now: SystemTime) -> Option<(NodeName, [u8; 32])> {
        let leaf = chain.first()?;
        let (_, expiry) = validity(leaf)?;
        now.duration_since(expiry).ok().filter(|age| *age <= RENEWAL_GRACE)?;
        let last_valid = UnixTime::since_unix_epoch(expiry.duration_since(UNIX_EPOCH).ok()?);
        Some((name_in(leaf)?, self.standing_for(chain, last_valid)?))
    }

    /// The [`fingerprint`] of the issuing CA.
    #[must_use]
    pub fn authority(&self) -> Option<[u8; 32]> {
        self.authority
    }

    /// Whether the CA with this [`fingerprint`] is trusted.
    #[must_use]
    pub fn believes(&self, authority: [u8; 32]) -> bool {
        self.fingerprints.contains(&authority)
    }
}

/// SHA-256 of the first certificate of a PEM text.
///
/// # Errors
/// When there is none.
pub fn fingerprint(authority: &str) -> Result<[u8; 32], CredentialsError> {
    let found = certificates(authority, "authority")?;
    Ok(Sha256::digest(&found[0]).into())
}

/// The node that a certificate (DER) names; `None` when it names none, or several.
#[must_use]
pub fn name_in(certificate: &[u8]) -> Option<NodeName> {
    let certificate = CertificateDer::from(certificate);
    let certificate = EndEntityCert::try_from(&certificate).ok()?;
    let mut nodes = certificate
        .valid_uri_names()
        .filter_map(|uri| uri.parse::<NodeName>().ok());
    let first = nodes.next()?;
    nodes.next().is_none().then_some(first)
}

/// A reserved host name (RFC 2606) that marks the provisional certificate of a joining node. Members that do not know
/// the node accept only its join requests, so it cannot act as their leader. It needs a regular certificate once it is
/// a member.
pub const NEWCOMER: &str = "newcomer.invalid";

/// Whether the certificate holds this host.
fn holds(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let certificate = EndEntityCert::try_from(certificate).ok();
    let host = ServerName::try_from(host).ok();
    certificate
        .zip(host)
        .is_some_and(|(certificate, host)| certificate.verify_is_valid_for_subject_name(&host).is_ok())
}

/// Whether the certificate is a [`NEWCOMER`]'s.
pub(super) fn is_newcomers(certificate: &CertificateDer<'_>) -> bool {
    holds(certificate, NEWCOMER)
}

/// The node that the first certificate of a PEM text names.
#[must_use]
pub fn name_in_pem(text: &str) -> Option<NodeName> {
    name_in(certificates(text, "certificate").ok()?.first()?)
}

/// The certificates of a PEM text; at least one.
pub(super) fn certificates(text: &str, what: &'static str) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    let found = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    let found = found.map_err(|why| CredentialsError::Unreadable {
        what,
        why: why.to_string(),
    })?;
    if found.is_empty() {
        let why = "no PEM block of a certificate".to_owned();
        return Err(CredentialsError::Unreadable { what, why });
    }
    Ok(found)
}

pub(super) fn root_store(roots: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, CredentialsError> {
    let mut store = RootCertStore::empty();
    for root in roots {
        let added = store.add(root.clone());
        added.map_err(|why| CredentialsError::Unreadable {
            what: "authority",
            why: why.to_string(),
        })?;
    }
    Ok(Arc::new(store))
}

/// Whether one of the authorities signed it, at a time when it was good.
fn signed(
    guests: &Arc<dyn ClientCertVerifier>,
    chain: &[CertificateDer<'static>],
    valid: (SystemTime, SystemTime),
) -> Result<(), CredentialsError> {
    let verified = guests.verify_client_cert(&chain[0], &chain[1..], while_good(valid));
    verified
        .map(drop)
        .map_err(|why| CredentialsError::NotSigned(why.to_string()))
}

fn standing_for(
    store: &RootCertStore,
    fingerprints: &[[u8; 32]],
    chain: &[CertificateDer<'_>],
    now: UnixTime,
) -> Option<[u8; 32]> {
    let (certificate, between) = chain.split_first()?;
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let algorithms = provider().signature_verification_algorithms.all;
    let usage = KeyUsage::client_auth();
    let path = certificate.verify_for_usage(algorithms, &store.roots, between, now, usage, None, None);
    let path = path.ok()?;
    let at = store.roots.iter().position(|root| root == path.anchor())?;
    fingerprints.get(at).copied()
}

/// The time at which a chain, leaf first, is verified: now, or the start of a certificate from a clock that was ahead.
/// A start after the leaf's expiry is ignored: such a certificate, usually the root itself, cannot be part of the path.
pub(super) fn judged_at<'a>(chain: impl IntoIterator<Item = &'a CertificateDer<'a>>, now: UnixTime) -> UnixTime {
    let periods: Vec<_> = chain.into_iter().filter_map(|der| validity(der)).collect();
    let starts = periods
        .iter()
        .map(|period| period.0)
        .filter(|start| *start <= periods[0].1);
    let latest = starts.max().and_then(|start| start.duration_since(UNIX_EPOCH).ok());
    latest.map_or(now, UnixTime::since_unix_epoch).max(now)
}

/// Now, or the nearest time at which it is good.
fn while_good(valid: (SystemTime, SystemTime)) -> UnixTime {
    let now = SystemTime::now().clamp(valid.0, valid.1.max(valid.0));
    UnixTime::since_unix_epoch(now.duration_since(UNIX_EPOCH).unwrap_or_default())
}
