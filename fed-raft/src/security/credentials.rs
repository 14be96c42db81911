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

/// Why certificates or keys cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CredentialsError {
    /// The text holds nothing of that kind, or something broken.
    #[error("there is no usable {what} in it: {why}")]
    Unreadable {
        /// "certificate", "authority" or "key".
        what: &'static str,
        /// What is wrong.
        why: String,
    },
    /// None of the keys is the certificate's.
    #[error("the key does not match the certificate")]
    OtherKey,
    /// The certificate names no node.
    #[error(
        "the certificate does not name a node: it needs the URI fed://<cluster>/node/<node> among its subject alternative names"
    )]
    Nameless,
    /// No authority signed it, or it cannot be used here.
    #[error("the certificate is not valid for the CA: {0}")]
    NotSigned(String),
}

/// Certificate, key and authorities of one node, checked to belong together.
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
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

impl Credentials {
    /// From PEM texts: the authorities that are believed; the node's certificate, perhaps followed by those between it and its
    /// authority; its private key. Of several keys the one that belongs to the certificate is taken.
    ///
    /// An expired certificate is taken too: whether it is any good is for the other side to say.
    ///
    /// # Errors
    /// [`CredentialsError`] saying what does not fit.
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

    /// Whose they are.
    #[must_use]
    pub fn name(&self) -> NodeName {
        self.name
    }

    /// From when on the certificate is good.
    #[must_use]
    pub fn begins(&self) -> SystemTime {
        self.valid.0
    }

    /// Until when the certificate is good.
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

    /// The authority of the certificate itself, as SHA-256 ([`fingerprint`]).
    #[must_use]
    pub fn authority(&self) -> Option<[u8; 32]> {
        self.authority
    }

    /// Whether the authority with this SHA-256 ([`fingerprint`]) is believed.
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

/// A certificate that holds this host as well is for a node that was let in and has not come yet. Members that do not know the node take nothing from it
/// but the wish to come in: it must not lead those who cannot see it, and whom nobody can remove. Once it is a member it needs another certificate. No
/// real host has such a name (RFC 2606).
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

/// The time by which a chain of certificates is judged: now, or, where one was made by a clock that ran ahead, the moment in which that begins. That it
/// ends protects from whoever stole its key; when it began does not, and whoever was made to wait for that would be locked out for as long.
pub(super) fn judged_at<'a>(chain: impl IntoIterator<Item = &'a CertificateDer<'a>>, now: UnixTime) -> UnixTime {
    let begin = |der: &CertificateDer<'_>| validity(der)?.0.duration_since(UNIX_EPOCH).ok();
    let latest = chain.into_iter().filter_map(begin).map(UnixTime::since_unix_epoch);
    latest.fold(now, |at, begin| if begin.as_secs() > at.as_secs() { begin } else { at })
}

/// Now, or the nearest time at which it is good.
fn while_good(valid: (SystemTime, SystemTime)) -> UnixTime {
    let now = SystemTime::now().clamp(valid.0, valid.1.max(valid.0));
    UnixTime::since_unix_epoch(now.duration_since(UNIX_EPOCH).unwrap_or_default())
}
