//! What newcomers and other members send, damaged: refused in words, never a panic.

use std::time::Duration;

use fed_core::ids::{NodeId, TokenId};
use fed_core::records::{Role, Token};
use fed_core::sealing::SealKey;
use fed_node_base::identity::JoinToken;
use fed_proto::client as pb;
use fed_proto::security as joining;
use fed_raft::ClusterId;
use fed_raft::security::{Authority, Credentials, NodeName, Signing, fingerprint, request_key};
use pb::member_question::What;
use prost::Message;

use super::pki::admission::lets_in;
use crate::fuzzing::fuzz;
use crate::service::cluster::registration_age::registrations;

const SECRET: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
const PEM: [&str; 3] = ["-----BEGIN PUBLIC KEY-----\n", "-----END CERTIFICATE-----\n", "="];

/// An authority, with a key that it signed and the certificate.
struct Signed {
    authority: Authority,
    public_key: String,
    key: String,
    certificate: String,
}

impl Signed {
    fn new() -> Self {
        let authority = Authority::make(ClusterId(7)).unwrap();
        let made = request_key(None).unwrap();
        let certificate = sign(&authority, &made.public_key).unwrap();
        Self {
            authority,
            public_key: made.public_key,
            key: made.key,
            certificate,
        }
    }

    /// As a newcomer or a member takes it.
    fn is_certificate(&self, authority: &str, certificate: &str) -> bool {
        Credentials::from_pem(authority, certificate, &self.key).is_ok()
    }
}

fn sign(authority: &Authority, public_key: &str) -> Option<String> {
    let name = NodeName {
        cluster: ClusterId(7),
        node: NodeId(3),
    };
    let signing = Signing {
        name,
        hosts: &["192.0.2.3".to_owned()],
        lifetime: Duration::from_secs(3_600),
    };
    authority.sign(public_key, &signing).ok()
}

#[test]
fn damaged_applications_of_newcomers_are_refused() {
    let signed = Signed::new();
    let application = joining::Application {
        token: "0123456789abcdef".to_owned(),
        secret: SECRET.to_owned(),
        public_key: signed.public_key.clone(),
        node_name: "pbx3".to_owned(),
    };
    let id: TokenId = application.token.parse().unwrap();
    let token = Token {
        id,
        role: Role::Node,
        one_use: true,
        node: None,
        secret_hash: JoinToken::hash(SECRET),
        expires_at_unix: 2,
        name: String::new(),
    };
    fuzz(
        "application of a newcomer",
        &[application.encode_to_vec()],
        &PEM,
        |bytes| {
            let Ok(application) = joining::Application::decode(bytes) else {
                return false;
            };
            // Each is looked at by itself: somebody with a good token may send any key.
            let certificate = sign(&signed.authority, &application.public_key);
            let known = application.token.parse::<TokenId>().is_ok();
            known && lets_in(&token, &application.secret, 1).is_ok() && certificate.is_some()
        },
    );
}

#[test]
fn damaged_equipment_is_refused_by_a_newcomer() {
    let signed = Signed::new();
    let authority = signed.authority.certificate_pem().to_owned();
    let known = fingerprint(&authority).ok();
    let equipment = joining::Equipment {
        certificate: signed.certificate.clone(),
        authority,
        cluster_key: SECRET.to_owned(),
    };
    fuzz("equipment of a newcomer", &[equipment.encode_to_vec()], &PEM, |bytes| {
        let Ok(equipment) = joining::Equipment::decode(bytes) else {
            return false;
        };
        let its_own = signed.is_certificate(&equipment.authority, &equipment.certificate);
        let key = SealKey::from_hex(&equipment.cluster_key);
        fingerprint(&equipment.authority).ok() == known && its_own && key.is_some()
    });
}

#[test]
fn damaged_questions_and_answers_of_members_are_refused() {
    let signed = Signed::new();
    let registered = pb::Registered {
        device: "alice".to_owned(),
        contact: "sip:alice@192.0.2.7:5060;transport=tcp".to_owned(),
    };
    let asked = [
        What::Heard(pb::HeardRequest {
            registered: vec![registered; 3],
        }),
        What::Certificate(pb::CertificateRequest {
            public_key: signed.public_key.clone(),
        }),
        What::TakeSealKey(pb::SealKeyOffer { key: SECRET.to_owned() }),
        What::TakeAuthority(pb::AuthorityOffer {
            authority: signed.authority.certificate_pem().to_owned(),
            key: String::new(),
            certificate: signed.certificate.clone(),
        }),
        What::Replica(pb::ReplicaRequest { at_least: 7 }),
    ];
    let questions = asked.map(|what| pb::MemberQuestion { what: Some(what) }.encode_to_vec());
    fuzz(
        "question of a member",
        &questions,
        &PEM,
        |bytes| match pb::MemberQuestion::decode(bytes).map(|question| question.what) {
            Ok(Some(What::Heard(asked))) => registrations(&asked).is_ok(),
            Ok(Some(What::Certificate(asked))) => sign(&signed.authority, &asked.public_key).is_some(),
            Ok(Some(What::TakeSealKey(offer))) => SealKey::from_hex(&offer.key).is_some(),
            Ok(Some(What::TakeAuthority(offer))) => signed.is_certificate(&offer.authority, &offer.certificate),
            Ok(what) => what.is_some(),
            Err(_) => false,
        },
    );
    let certificate = pb::CertificateReply {
        certificate: signed.certificate.clone(),
    };
    let authority = signed.authority.certificate_pem();
    fuzz(
        "certificate from a member",
        &[certificate.encode_to_vec()],
        &PEM,
        |bytes| {
            let reply = pb::CertificateReply::decode(bytes).unwrap_or_default();
            signed.is_certificate(authority, &reply.certificate)
        },
    );
    let keys = [SECRET.to_owned(), format!("{SECRET}\n{SECRET}")];
    let keys = keys.map(|key| pb::SealKeyReply { key }.encode_to_vec());
    fuzz("sealing keys from a member", &keys, &["\n", "0"], |bytes| {
        let reply = pb::SealKeyReply::decode(bytes).unwrap_or_default();
        SealKey::from_hex(&reply.key).is_some()
    });
}
