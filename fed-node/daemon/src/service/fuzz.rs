//! Fuzzes the replies of other members.

use bytes::Bytes;
use fed_proto::client as pb;
use fed_raft::ClusterId;
use fed_raft::security::Authority;
use prost::Message;

use super::cluster::{peers, registration_age};
use super::diagnostics::node_info;
use crate::fuzzing::fuzz;

fn since() -> Option<pb::Since> {
    Some(pb::Since {
        ago_ms: 90_000,
        at_least: true,
    })
}

#[test]
fn damaged_answers_about_registrations_are_refused() {
    let heard = [Some(1_500), None, Some(u64::MAX)].map(|ago_us| pb::Heard { ago_us });
    let answer = pb::HeardReply { heard: heard.to_vec() };
    fuzz("when phones registered", &[answer.encode_to_vec()], &[], |bytes| {
        registration_age::told(Bytes::copy_from_slice(bytes), 3).is_ok_and(|heard| heard.len() == 3)
    });
}

#[test]
fn damaged_answers_of_how_a_member_is_are_refused() {
    let answer = pb::About {
        node: 3,
        node_name: "pbx3".to_owned(),
        version: "0.1.0".to_owned(),
        clock_unix_ms: 1_800_000_000_000,
        state_hash: "0123456789abcdef".repeat(2),
        leader: 3,
        leader_since: since(),
        asterisk: Some(pb::AsteriskStatus {
            version: "22.5.2".to_owned(),
            since: since(),
            ..pb::AsteriskStatus::default()
        }),
        ..pb::About::default()
    };
    fuzz("how a member is", &[answer.encode_to_vec()], &["none"], |bytes| {
        node_info::told(Bytes::copy_from_slice(bytes)).is_ok_and(|about| {
            // What is made of it, whatever it says.
            node_info::ahead(about.clock_unix_ms, 1_800_000_000_000);
            about.asterisk.is_some_and(|asterisk| {
                node_info::asterisk_seen(&asterisk);
                true
            })
        })
    });
}

#[test]
fn a_damaged_key_of_the_authority_is_refused() {
    let cluster = ClusterId(7);
    let authority = Authority::make(cluster).unwrap();
    let key = authority.key_pem().to_owned();
    let answer = pb::AuthorityKeyReply { key }.encode_to_vec();
    let words = ["-----BEGIN PRIVATE KEY-----\n", "=", "\n"];
    fuzz("the authority's key", &[answer], &words, |bytes| {
        let answer = pb::AuthorityKeyReply::decode(bytes).unwrap_or_default();
        Authority::from_pem(cluster, authority.certificate_pem(), &answer.key).is_ok()
    });
}

/// What is passed on to the client that asked.
fn passed_on<T: Message + Default>(name: &str, answer: &T) {
    fuzz(name, &[answer.encode_to_vec()], &[], |bytes| {
        peers::told::<T>(3, Bytes::copy_from_slice(bytes)).is_ok()
    });
}

#[test]
fn damaged_answers_for_clients_are_refused() {
    let name = "pbx3".to_owned();
    let text = || "a line".to_owned();
    let difference = pb::Difference {
        kind: "object_missing".to_owned(),
        object: "endpoint alice".to_owned(),
        detail: text(),
    };
    passed_on(
        "drift",
        &pb::DriftReply {
            node: 3,
            node_name: name.clone(),
            compared: 7,
            differences: vec![difference; 3],
            freshness: Some(pb::Freshness::default()),
        },
    );
    let line = pb::LogLine {
        sequence: 9,
        ago_ms: 1_000,
        level: "warn".to_owned(),
        target: "fed_raft".to_owned(),
        text: text(),
    };
    passed_on("log lines", &pb::KeptLines { lines: vec![line; 3] });
    let happening = pb::Happening {
        sequence: 9,
        ago_ms: 1_000,
        kind: "leader".to_owned(),
        text: text(),
        ..pb::Happening::default()
    };
    let happenings = vec![happening; 3];
    passed_on("happenings", &pb::KeptHappenings { happenings });
    let latency = Some(pb::Latency {
        samples: 20,
        p50_us: 400,
        p99_us: 9_000,
        max_us: 12_000,
    });
    passed_on(
        "measurements",
        &pb::PerfReply {
            node: 3,
            fsync: latency,
            commit: latency,
            ..pb::PerfReply::default()
        },
    );
    let hash = pb::HashAt {
        revision: 7,
        hash: "0123456789abcdef".repeat(2),
        index: 9,
    };
    passed_on(
        "replica",
        &pb::Replica {
            node: 3,
            kept: vec![hash.clone(); 3],
            rows: Some(hash),
            ..pb::Replica::default()
        },
    );
    passed_on(
        "readiness",
        &pb::Readiness {
            node: 3,
            node_name: name,
            ready: false,
            why: text(),
            refused: vec![text()],
        },
    );
}
