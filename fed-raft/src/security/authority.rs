//! The built-in authority: makes itself, and signs certificates for nodes.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SanType, SignatureAlgorithm,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use sha2::{Digest, Sha256};
use webpki::EndEntityCert;

use super::{CredentialsError, NodeName};
use crate::security::ClusterId;

/// Of so many authorities before it a new one goes on to be believed where only they are known: verifiers follow six steps.
const REMEMBERED: usize = 4;

/// A certificate authority (CA) with its private key, which can impersonate any node.
pub struct Authority {
    certificate: String,
    key: String,
    /// Certificates (PEM) that lead from it to those before it: first what each said of the next one, the newest first, then they themselves,
    /// the newest last. Whoever takes the first that fits, step by step, gets there.
    before: String,
    issuer: Issuer<'static, KeyPair>,
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}

/// The contents of a certificate to issue.
#[derive(Debug, Clone)]
pub struct Signing<'a> {
    /// The node.
    pub name: NodeName,
    /// DNS names and IP addresses, for clients that verify the host.
    pub hosts: &'a [String],
    /// Its validity period, from now.
    pub lifetime: Duration,
}

/// A new private key with its public key and certificate request, in PEM.
pub struct KeyRequest {
    /// The key; secret.
    pub key: String,
    /// What [`Authority::sign`] takes.
    pub public_key: String,
    /// A PKCS #10 request, for an external CA.
    pub request: String,
}

impl fmt::Debug for KeyRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyRequest").finish_non_exhaustive()
    }
}

pub(super) fn failed(what: &'static str) -> impl Fn(rcgen::Error) -> CredentialsError {
    move |why| CredentialsError::Unreadable {
        what,
        why: why.to_string(),
    }
}

/// A P-256 key. rcgen's default curve differs between its versions.
pub(super) fn new_key() -> Result<KeyPair, CredentialsError> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed("key"))
}

impl Authority {
    /// Creates a CA for this cluster. It does not expire, so a wrong clock cannot invalidate it.
    ///
    /// # Errors
    /// If the system's random source fails.
    pub fn make(cluster: ClusterId) -> Result<Self, CredentialsError> {
        Self::after(None, cluster)
    }

    /// Creates the next CA of a rotation, cross-signed by this one. Peers that trust only this CA, or one of a few
    /// predecessors, accept its certificates.
    ///
    /// # Errors
    /// If the system's random source fails.
    pub fn successor(&self, cluster: ClusterId) -> Result<Self, CredentialsError> {
        Self::after(Some(self), cluster)
    }

    fn after(last: Option<&Self>, cluster: ClusterId) -> Result<Self, CredentialsError> {
        let key = new_key()?;
        let mut params = authority_params(&called(&name_with_key(cluster, &key)));
        // Independent of this host's clock. The date is RFC 5280's value for no expiry.
        params.not_before = rcgen::date_time_ymd(1970, 1, 1);
        params.not_after = rcgen::date_time_ymd(9999, 12, 31);
        let certificate = params.self_signed(&key).map_err(failed("authority"))?;
        let before = match last {
            None => String::new(),
            Some(last) => {
                params.use_authority_key_identifier_extension = true;
                let vouched = params.signed_by(&key, &last.issuer).map_err(failed("authority"))?;
                newest(&format!("{}{}{}", vouched.pem(), last.before, last.certificate))
            }
        };
        Ok(Self {
            certificate: certificate.pem(),
            key: key.serialize_pem() + &before,
            before,
            issuer: Issuer::new(params, key),
        })
    }

    /// Loads a CA from its certificate, which may be part of a bundle, and the text of [`key_pem`](Self::key_pem).
    ///
    /// # Errors
    /// If the certificate or key is invalid, or they do not match.
    pub fn from_pem(cluster: ClusterId, certificates: &str, key: &str) -> Result<Self, CredentialsError> {
        let pair = KeyPair::from_pem(key).map_err(failed("key"))?;
        let mut certificate = Err(CredentialsError::OtherKey);
        for block in each_certificate(certificates) {
            let unreadable = |why: String| CredentialsError::Unreadable { what: "authority", why };
            let der = CertificateDer::from_pem_slice(block.as_bytes()).map_err(|why| unreadable(why.to_string()))?;
            let parsed = EndEntityCert::try_from(&der).map_err(|why| unreadable(why.to_string()))?;
            if parsed.subject_public_key_info().as_ref() == pair.subject_public_key_info() {
                certificate = Ok((format!("{block}\n"), der));
                break;
            }
        }
        let (certificate, der) = certificate?;
        let name = name_with_key(cluster, &pair);
        // The first ones are called after their cluster alone.
        let has_it = der.windows(name.len()).any(|part| part == name.as_bytes());
        let name = if has_it { name } else { format!("cluster {cluster}") };
        Ok(Self {
            certificate,
            key: key.to_owned(),
            before: newest(key),
            issuer: Issuer::new(authority_params(&called(&name)), pair),
        })
    }

    /// The CA certificate, which peers trust.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate
    }

    /// The private key, followed by the cross-certificates from earlier CAs.
    #[must_use]
    pub fn key_pem(&self) -> &str {
        &self.key
    }

    /// Issues a certificate for a public key from [`request_key`], followed by its chain. Possession of the private key
    /// is not checked.
    ///
    /// # Errors
    /// If the key type is unsupported or a host is invalid.
    pub fn sign(&self, public_key: &str, signing: &Signing<'_>) -> Result<String, CredentialsError> {
        self.sign_at(SystemTime::now(), public_key, signing)
    }

    fn sign_at(&self, now: SystemTime, public_key: &str, signing: &Signing<'_>) -> Result<String, CredentialsError> {
        let public_key = NodeKey::from_pem(public_key)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = called(&format!("node {}", signing.name.node));
        params.subject_alt_names = names(signing.name, signing.hosts)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        // A start date protects nothing, and one from a clock that is ahead would lock out every client.
        params.not_before = rcgen::date_time_ymd(1970, 1, 1);
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + since_1970(now + signing.lifetime);
        let certificate = params.signed_by(&public_key, &self.issuer);
        let certificate = certificate.map_err(failed("certificate"))?;
        Ok(certificate.pem() + &self.before + &self.certificate)
    }
}

/// Generates a key and a certificate request, which names the node and its hosts if `owner` is given.
///
/// # Errors
/// If the system's random source fails or a host is invalid.
pub fn request_key(owner: Option<(NodeName, &[String])>) -> Result<KeyRequest, CredentialsError> {
    let key = new_key()?;
    let mut params = CertificateParams::default();
    params.distinguished_name = match owner {
        Some((name, _)) => called(&format!("node {}", name.node)),
        None => called("node"),
    };
    if let Some((name, hosts)) = owner {
        params.subject_alt_names = names(name, hosts)?;
    }
    let request = params.serialize_request(&key).map_err(failed("certificate request"))?;
    Ok(KeyRequest {
        key: key.serialize_pem(),
        public_key: key.public_key_pem(),
        request: request.pem().map_err(failed("certificate request"))?,
    })
}

fn names(name: NodeName, hosts: &[String]) -> Result<Vec<SanType>, CredentialsError> {
    let mut names = vec![SanType::URI(name.to_string().try_into().map_err(failed("name"))?)];
    for host in hosts {
        names.push(match host.parse() {
            Ok(ip) => SanType::IpAddress(ip),
            Err(_) => SanType::DnsName(host.as_str().try_into().map_err(failed("host name"))?),
        });
    }
    Ok(names)
}

pub(super) fn called(name: &str) -> DistinguishedName {
    let mut called = DistinguishedName::new();
    called.push(DnType::CommonName, name);
    called
}

/// What an authority is called: after its key as well, so that verifiers find the right one of several.
fn name_with_key(cluster: ClusterId, key: &KeyPair) -> String {
    let hash = Sha256::digest(key.subject_public_key_info());
    format!(
        "cluster {cluster}, key {:02x}{:02x}{:02x}{:02x}",
        hash[0], hash[1], hash[2], hash[3]
    )
}

const END: &str = "-----END CERTIFICATE-----";

/// The certificates of a PEM text, each as PEM.
pub fn each_certificate(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive(END).filter_map(|part| {
        let begin = part.find("-----BEGIN CERTIFICATE-----")?;
        part.ends_with(END).then(|| &part[begin..])
    })
}

/// What leads to the authorities before one, without those more than [`REMEMBERED`] back, which are in the middle.
fn newest(before: &str) -> String {
    let mut found: Vec<&str> = each_certificate(before).collect();
    while found.len() > 2 * REMEMBERED {
        let middle = found.len() / 2;
        found.drain(middle - 1..=middle);
    }
    found.into_iter().flat_map(|block| [block, "\n"]).collect()
}

fn authority_params(name: &DistinguishedName) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = name.clone();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn since_1970(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// A public key of the one kind that [`request_key`] makes: a point on the curve P-256.
struct NodeKey(Vec<u8>);

/// What stands before the point in the usual form of such a key.
const P256: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce,
    0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];

impl NodeKey {
    fn from_pem(text: &str) -> Result<Self, CredentialsError> {
        let unreadable = |why: String| CredentialsError::Unreadable {
            what: "public key",
            why,
        };
        let der =
            SubjectPublicKeyInfoDer::from_pem_slice(text.as_bytes()).map_err(|why| unreadable(why.to_string()))?;
        let point = der.strip_prefix(&P256).filter(|point| point.len() == 65);
        let point = point.ok_or_else(|| unreadable("it is not a P-256 key".to_owned()))?;
        Ok(Self(point.to_owned()))
    }
}

impl PublicKeyData for NodeKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &rcgen::PKCS_ECDSA_P256_SHA256
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::UnixTime;

    use crate::security::credentials::certificates;
    use crate::security::{Credentials, Keyring, Trust, fingerprint};

    const CLUSTER: ClusterId = ClusterId(0xfeed);

    fn signed(authority: &Authority) -> (String, String) {
        let made = request_key(None).expect("a key");
        let name = format!("fed://{CLUSTER}/node/1").parse().expect("a name");
        let signing = Signing {
            name,
            hosts: &[],
            lifetime: Duration::from_secs(60),
        };
        (authority.sign(&made.public_key, &signing).expect("signed"), made.key)
    }

    fn believed(by: &Authority, (certificate, key): &(String, String)) -> bool {
        Credentials::from_pem(by.certificate_pem(), certificate, key).is_ok()
    }

    /// Whether a node that connects to itself believes itself, on both sides.
    fn shake_hands(keyring: &Keyring) -> bool {
        let connecting = Trust::node(keyring, keyring.name())
            .connecting()
            .expect("a configuration");
        let accepting = keyring.serving(&[b"h2"], false).expect("a configuration");
        let host = "localhost".try_into().expect("a name");
        let mut client = rustls::ClientConnection::new(connecting, host).expect("a client");
        let mut server = rustls::ServerConnection::new(accepting).expect("a server");
        while client.is_handshaking() || server.is_handshaking() {
            let (mut to_server, mut to_client) = (Vec::new(), Vec::new());
            client.write_tls(&mut to_server).expect("in memory");
            server.read_tls(&mut &to_server[..]).expect("in memory");
            let heard = server.process_new_packets().is_ok();
            server.write_tls(&mut to_client).expect("in memory");
            client.read_tls(&mut &to_client[..]).expect("in memory");
            if !heard || client.process_new_packets().is_err() {
                return false;
            }
        }
        true
    }

    #[test]
    fn a_certificate_of_a_clock_that_ran_ahead_is_believed_and_one_that_is_over_is_not() {
        let authority = Authority::make(CLUSTER).expect("an authority");
        let made = request_key(None).expect("a key");
        let signing = Signing {
            name: format!("fed://{CLUSTER}/node/1").parse().expect("a name"),
            hosts: &["localhost".to_owned()],
            lifetime: Duration::from_secs(3600),
        };
        let days = |count: u64| Duration::from_secs(count * 86_400);
        let now = SystemTime::now();
        for (at, good) in [(now, true), (now + days(400), true), (now - days(1), false)] {
            let certificate = authority.sign_at(at, &made.public_key, &signing).expect("signed");
            let credentials = Credentials::from_pem(authority.certificate_pem(), &certificate, &made.key);
            let keyring = Keyring::new(credentials.expect("its own"));
            let chain = certificates(&certificate, "certificate").expect("certificates");
            let by_the_door = keyring.current().standing_for(&chain, UnixTime::now()).is_some();
            assert_eq!([by_the_door, shake_hands(&keyring)], [good; 2], "signed at {at:?}");
        }
    }

    #[test]
    fn a_ca_that_an_earlier_release_made_on_a_clock_years_ahead_signs_valid_certificates() {
        let key = new_key().expect("a key");
        let mut params = authority_params(&called(&name_with_key(CLUSTER, &key)));
        params.not_before = rcgen::date_time_ymd(2200, 1, 1);
        let pem = params.self_signed(&key).expect("a CA").pem();
        let ahead = Authority::from_pem(CLUSTER, &pem, &key.serialize_pem()).expect("its own texts");
        for signer in [&ahead, &ahead.successor(CLUSTER).expect("a CA")] {
            let (certificate, key) = signed(signer);
            let credentials = Credentials::from_pem(signer.certificate_pem(), &certificate, &key);
            assert!(shake_hands(&Keyring::new(credentials.expect("its own"))));
        }
    }

    #[test]
    fn what_a_successor_signs_is_believed_by_those_who_know_one_of_the_last_alone_and_not_the_other_way_round() {
        let mut line = vec![Authority::make(CLUSTER).expect("an authority")];
        for _ in 0..=REMEMBERED {
            let last = line.last().expect("one");
            let next = last.successor(CLUSTER).expect("an authority");
            // As it is after it was written and read, beside others.
            let both = format!("{}{}", last.certificate_pem(), next.certificate_pem());
            line.push(Authority::from_pem(CLUSTER, &both, next.key_pem()).expect("its own texts"));
        }
        let newest = signed(&line[REMEMBERED + 1]);
        let by: Vec<bool> = line.iter().map(|known| believed(known, &newest)).collect();
        assert_eq!(by, [&[false][..], &[true; REMEMBERED + 1]].concat());
        assert!(!believed(&line[REMEMBERED + 1], &signed(&line[REMEMBERED])));
        // Its own comes last, where a token's hash looks for it among the others.
        assert!(newest.0.ends_with(line[REMEMBERED + 1].certificate_pem()));
    }

    #[test]
    fn one_that_was_made_before_authorities_had_names_of_their_own_signs_as_before() {
        let key = KeyPair::generate().expect("a key");
        let params = authority_params(&called(&format!("cluster {CLUSTER}")));
        let old = params.self_signed(&key).expect("an authority").pem();
        let read = Authority::from_pem(CLUSTER, &old, &key.serialize_pem()).expect("its own texts");
        assert!(believed(&read, &signed(&read)));
        assert!(believed(
            &read,
            &signed(&read.successor(CLUSTER).expect("an authority"))
        ));
        assert_eq!(fingerprint(read.certificate_pem()), fingerprint(&old));
        let other = Authority::make(CLUSTER).expect("an authority");
        let refused = Authority::from_pem(CLUSTER, &old, other.key_pem());
        assert_eq!(refused.expect_err("another's key"), CredentialsError::OtherKey);
    }

    #[test]
    fn only_a_recently_expired_certificate_of_a_trusted_ca_is_renewable() {
        use crate::security::credentials::{Credentials, certificates};
        let day = Duration::from_secs(24 * 3600);
        let name = NodeName {
            cluster: ClusterId(7),
            node: fed_machine::ids::NodeId(2),
        };
        let signing = Signing {
            name,
            hosts: &[],
            lifetime: 7 * day,
        };
        let key = request_key(None).expect("a key");
        let [ours, other] = [(); 2].map(|()| Authority::make(name.cluster).expect("a CA"));
        let [own, foreign] = [&ours, &other].map(|ca| ca.sign(&key.public_key, &signing).expect("signed"));
        let credentials = Credentials::from_pem(ours.certificate_pem(), &own, &key.key).expect("valid");
        for (pem, days, expected) in [
            (&own, 6, false),
            (&own, 8, true),
            (&own, 96, true),
            (&own, 98, false),
            (&foreign, 8, false),
        ] {
            let chain = certificates(pem, "certificate").expect("PEM");
            assert_eq!(
                credentials.renewable(&chain, SystemTime::now() + days * day).is_some(),
                expected,
                "day {days}"
            );
        }
    }
}
