//! Certificates as somebody may show them, and files of them as somebody may have left them: refused in words, never a panic.

use std::time::Duration;

use fed_machine::ids::NodeId;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::validity::validity;
use super::{Authority, Credentials, NodeName, Signing, name_in, request_key};
use crate::fuzzing::fuzz;
use crate::security::ClusterId;

/// Parts the texts of [`Credentials::from_pem`] in an input; no PEM has it.
const BETWEEN: char = '\0';

/// The certificates of an authority and of a node, and the node's key.
fn texts() -> [String; 3] {
    let cluster = ClusterId(7);
    let authority = Authority::make(cluster).expect("an authority");
    let made = request_key(None).expect("a key");
    let signing = Signing {
        name: NodeName {
            cluster,
            node: NodeId(3),
        },
        hosts: &["pbx3.example.org".to_owned(), "192.0.2.3".to_owned()],
        lifetime: Duration::from_secs(3_600),
    };
    let certificate = authority.sign(&made.public_key, &signing).expect("signed");
    [authority.certificate_pem().to_owned(), certificate, made.key]
}

#[test]
fn certificates_that_are_damaged_are_refused() {
    let [_, certificate, _] = texts();
    let der = CertificateDer::from_pem_slice(certificate.as_bytes()).expect("a certificate");
    fuzz("certificate", &[der.to_vec()], &["fed://", "/node/", "0"], |bytes| {
        // Each reads the bytes by itself.
        let (name, validity) = (name_in(bytes), validity(bytes));
        name.is_some() && validity.is_some()
    });
}

#[test]
fn files_of_certificates_and_keys_that_are_damaged_are_refused() {
    let texts = texts().join(&BETWEEN.to_string());
    let words = [
        "-----BEGIN CERTIFICATE-----\n",
        "-----END PRIVATE KEY-----\n",
        "\n",
        "=",
        "\0",
    ];
    fuzz("credentials", &[texts.into_bytes()], &words, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let mut parts = text.splitn(3, BETWEEN);
        let [authorities, certificate, key] = [(); 3].map(|()| parts.next().unwrap_or_default());
        Credentials::from_pem(authorities, certificate, key).is_ok()
    });
}
