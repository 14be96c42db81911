//! A new authority takes the place of the old one, whose key a voter has that was taken out.

use std::time::Duration;

use crate::certificates::{ask, copied, identity, knock, read, said_by};
use crate::support::{Federation, Node, until};
use fed_node::security::SecurityFolder;
use fed_proto::client::{self as pb, member_question::What};
use fed_proto::peer::peer_client::PeerClient;
use fed_proto::peer::{self, AskRequest, change_members_reply::Result as Answer, change_members_request::Change};
use fed_raft::Identity;
use fed_raft::security::{
    Authority, Connector, Credentials, Keyring, Signing, Trust, each_certificate, fingerprint, request_key,
};
use prost::Message;
use tokio::io::AsyncReadExt;
use tokio::runtime::Runtime;
use tonic::Code;
use tonic::codegen::Service;
use tonic::transport::Channel;

/// A busy machine is no part of this: who leads stays.
const CALM: [&str; 2] = ["--raft-election-min-ms=3000", "--raft-election-max-ms=4000"];

fn calm(count: usize) -> Federation {
    Federation::start_with(count, |_, node| node.flags.extend(CALM.map(str::to_owned)))
}

fn folder(node: &Node) -> SecurityFolder {
    SecurityFolder::of(&node.data_dir())
}

/// What somebody who has the key of an authority says that he is.
fn forged(folder: &SecurityFolder, name: &Identity) -> Keyring {
    let authority = Authority::from_pem(name.cluster, &read(folder.authority()), &read(folder.authority_key()));
    let made = request_key(None).unwrap();
    let signing = Signing {
        name: name.name(),
        hosts: &["127.0.0.1".to_owned(), "localhost".to_owned()],
        lifetime: Duration::from_secs(3600),
    };
    let certificate = authority.unwrap().sign(&made.public_key, &signing).unwrap();
    Keyring::new(Credentials::from_pem(&read(folder.authority()), &certificate, &made.key).unwrap())
}

/// Asks a node for the authority's key and for a certificate, as another one, until nobody listens: the keys, and the certificates with theirs.
async fn loot(channel: Channel, to: Identity, from: Identity) -> (Vec<String>, Vec<(String, String)>) {
    let (mut keys, mut certificates) = (Vec::new(), Vec::new());
    let mut node = PeerClient::new(channel);
    let mut asks = async |what| {
        let question = pb::MemberQuestion { what: Some(what) }.encode_to_vec().into();
        let answer = node.ask(said_by(&from, &to, AskRequest { question })).await;
        answer.map(|reply| reply.into_inner().answer)
    };
    loop {
        let made = request_key(None).unwrap();
        let public_key = made.public_key.clone();
        match asks(What::Certificate(pb::CertificateRequest { public_key })).await {
            Ok(reply) => certificates.push((pb::CertificateReply::decode(reply).unwrap().certificate, made.key)),
            Err(refused) if refused.code() == Code::Unauthenticated => return (keys, certificates),
            Err(_) => {}
        }
        if let Ok(reply) = asks(What::AuthorityKey(pb::AuthorityKeyRequest {})).await {
            keys.push(pb::AuthorityKeyReply::decode(reply).unwrap().key);
        }
        // Often, but not so that nobody else is heard; it ends when he is refused.
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn hash(authority: &str) -> [u8; 32] {
    fingerprint(authority).unwrap()
}

/// Waits until a node believes one authority, which is none of these, and shows a certificate of it; with its key, when it votes.
fn until_only_a_new_one_counts(node: &Node, old: &[&str]) -> String {
    until(&format!("{} believes a new authority alone", node.name), || {
        let folder = folder(node);
        let believed = read(folder.authority());
        let new = each_certificate(&believed).count() == 1 && old.iter().all(|old| hash(old) != hash(&believed));
        let credentials = Credentials::from_pem(&believed, &read(folder.certificate()), &read(folder.key())).ok()?;
        let cluster = credentials.name().cluster;
        let signs = Authority::from_pem(cluster, &believed, &read(folder.authority_key())).is_ok();
        (new && signs && credentials.authority() == Some(hash(&believed))).then_some(believed)
    })
}

fn until_all_have_the_key(nodes: &[Node]) {
    for node in nodes {
        until(&format!("{} has the authority's key", node.name), || {
            folder(node).authority_key().exists().then_some(())
        });
    }
}

fn leader(federation: &Federation) -> usize {
    until("a leader", || {
        let leads = |node: &Node| node.serves() && node.json(&["status"])["role"] == "leader";
        federation.nodes.iter().position(leads)
    })
}

#[test]
fn the_key_of_a_voter_that_was_taken_out_makes_nobody_a_node() {
    let mut federation = calm(3);
    until_all_have_the_key(&federation.nodes);
    let leads = leader(&federation);
    let (victim, other) = ((leads + 1) % 3, (leads + 2) % 3);
    let root = tempfile::tempdir().unwrap();
    copied(&federation.nodes[victim].data_dir().join("security"), root.path());
    let stolen = SecurityFolder::of(root.path());
    let old = read(stolen.authority());
    let token = federation.nodes[other].token("watcher", &["--role", "reader"]);
    let invitation = federation.nodes[other].invitation();
    let term = federation.nodes[leads].json(&["status"])["term"].clone();

    // He says that he is the leader, at the other one.
    let (name, to) = (identity(&federation.nodes[leads]), identity(&federation.nodes[other]));
    let keyring = forged(&stolen, &name);
    let runtime = Runtime::new().unwrap();
    let (live, mut idle) = runtime.block_on(async {
        let live = knock(&federation.nodes[other], Trust::cluster(&keyring)).await.unwrap();
        ask(&live, &to, &name).await.unwrap();
        let address = format!("http://{}", federation.nodes[other].peer_address());
        let mut connector = Connector::tls(Trust::cluster(&keyring)).unwrap();
        let idle = connector.call(address.parse().unwrap()).await.unwrap().into_inner();
        (live, idle)
    });
    let looted = runtime.spawn(loot(live.clone(), to.clone(), name.clone()));

    let victims = federation.nodes[victim].name.clone();
    federation.nodes[leads]
        .asks(&["leave", &victims, "--yes", "--cut-off"])
        .ok();
    assert_ne!(federation.nodes[victim].ends(), 0, "it is told and ends");
    let new = until_only_a_new_one_counts(&federation.nodes[other], &[&old]);
    assert_eq!(until_only_a_new_one_counts(&federation.nodes[leads], &[&old]), new);
    runtime.block_on(async {
        let ended = tokio::time::timeout(Duration::from_secs(5), async {
            let mut heard = Vec::new();
            let _ = idle.read_to_end(&mut heard).await;
        });
        ended.await.expect("his connection is ended");
        ask(&live, &to, &name).await.expect_err("nothing is heard on the other");
        // The nodes prove themselves to those who know the old authority alone, but he proves nothing to them.
        let again = knock(&federation.nodes[other], Trust::cluster(&keyring)).await.unwrap();
        let refused = ask(&again, &to, &name).await.unwrap_err();
        assert!(refused.message().contains("an untrusted CA"), "{refused:?}");
    });

    // He asked for everything all the time, and has nothing that counts.
    let (keys, certificates) = runtime.block_on(looted).unwrap();
    assert!(!keys.is_empty() && !certificates.is_empty(), "he was heard before");
    let counts = |key: &String| Authority::from_pem(name.cluster, &new, key).is_ok();
    assert!(!keys.iter().any(counts), "the new authority's key");
    let counts = |(certificate, key): &(String, String)| Credentials::from_pem(&new, certificate, key).is_ok();
    assert!(!certificates.iter().any(counts), "a certificate of the new authority");

    // All others go on, and nobody had to look for a leader.
    federation.nodes[other].add_user("alice", "1001").ok();
    assert_eq!(federation.nodes[leads].json(&["status"])["term"], term);
    let copy = root.path().join("old.crt");
    std::fs::write(&copy, &old).unwrap();
    let ca = format!("--ca={}", copy.display());
    federation.nodes[other]
        .asks_as(&token, &[&ca, "user", "show", "alice"])
        .ok();
    // Whoever was invited before comes in, and votes.
    let mut newcomer = Node::new(root.path(), "n4");
    newcomer.setup(&["join", &invitation]).ok();
    newcomer.run();
    until("the newcomer has the new key", || {
        let key = folder(&newcomer).authority_key();
        (key.exists() && read(key) == read(folder(&federation.nodes[leads]).authority_key())).then_some(())
    });
    assert_eq!(read(newcomer.authority()), new);
}

/// What the leader answers to somebody who has the authority's key and says that this member is at another address now.
fn moved(leader: &Node, member: Identity) -> String {
    let (to, keyring) = (identity(leader), forged(&folder(leader), &member));
    let place = peer::Member {
        id: member.node.0,
        address: "127.0.0.1:1".to_owned(),
        incarnation: member.incarnation,
    };
    let order = peer::ChangeMembersRequest {
        change: Some(Change::Enter(place)),
        ..peer::ChangeMembersRequest::default()
    };
    Runtime::new().unwrap().block_on(async {
        let channel = knock(leader, Trust::cluster(&keyring)).await.unwrap();
        let mut peer = PeerClient::new(channel);
        let answer = peer.change_members(said_by(&member, &to, order)).await;
        match answer.unwrap().into_inner().result {
            Some(Answer::Refused(why)) => why,
            other => panic!("{other:?}"),
        }
    })
}

fn says(node: &Node, words: &str) {
    until(&format!("{} says: {words}", node.name), || {
        node.log().contains(words).then_some(())
    });
}

#[test]
fn a_new_authority_waits_for_every_node_and_whoever_leads_then_finishes_it() {
    let mut federation = calm(3);
    until_all_have_the_key(&federation.nodes);
    let old = read(federation.nodes[0].authority());
    let leads = leader(&federation);
    let away = (leads + 1) % 3;
    let wanted = |node: &Node| folder(node).new_authority_wanted();
    std::fs::write(wanted(&federation.nodes[(leads + 2) % 3]), "").unwrap();
    says(&federation.nodes[(leads + 2) % 3], "which only the leader performs");
    std::fs::remove_file(wanted(&federation.nodes[(leads + 2) % 3])).unwrap();

    federation.nodes[away].kill();
    std::fs::write(wanted(&federation.nodes[leads]), "").unwrap();
    let id = identity(&federation.nodes[away]).node;
    says(&federation.nodes[leads], &format!("waiting for node {id}"));
    assert!(!wanted(&federation.nodes[leads]).exists());
    // Whoever has the old key cannot have the new one brought to him, by saying that a member is at his address.
    let why = moved(&federation.nodes[leads], identity(&federation.nodes[(leads + 2) % 3]));
    assert!(why.contains("members cannot change address"), "{why}");
    federation.nodes[leads].kill();
    federation.nodes[leads].spawn();
    for node in federation.nodes.iter().filter(|node| node.serves()) {
        until("nobody has forgotten the old one", || {
            (node.asks(&["status"]).code == 0).then_some(())
        });
        assert_eq!(hash(&read(node.authority())), hash(&old));
    }
    federation.nodes[away].run();
    let [first, second, third] = &federation.nodes[..] else {
        panic!()
    };
    let new = until_only_a_new_one_counts(first, &[&old]);
    for node in [second, third] {
        assert_eq!(until_only_a_new_one_counts(node, &[&old]), new);
        assert_eq!(read(folder(node).authority_key()), read(folder(first).authority_key()));
        assert!(!folder(node).next_authority_key().exists());
    }
    until("changes are taken", || {
        (first.add_user("alice", "1001").code == 0).then_some(())
    });
    federation.hashes_agree();
}

/// The one who let it in has left by then, and with that a new authority was due.
#[test]
fn a_node_that_was_let_in_can_start_when_another_one_leads() {
    let federation = calm(3);
    until_all_have_the_key(&federation.nodes);
    let old = read(federation.nodes[0].authority());
    let leads = leader(&federation);
    let root = tempfile::tempdir().unwrap();
    let mut newcomer = Node::new(root.path(), "n4");
    newcomer.flags.extend(CALM.map(str::to_owned));
    newcomer.setup(&["join", &federation.nodes[leads].invitation()]).ok();
    federation.nodes[leads].asks(&["leave", "--yes"]).ok();
    let left: Vec<&Node> = (federation.nodes.iter().enumerate())
        .filter(|(at, _)| *at != leads)
        .map(|(_, node)| node)
        .collect();
    let id = identity(&newcomer).node;
    until("somebody waits for the newcomer", || {
        let waits = format!("waiting for node {id}");
        left.iter().any(|node| node.log().contains(&waits)).then_some(())
    });
    newcomer.run();
    until("it is one of them", || {
        let members = left[0].json(&["status"])["members"].as_array()?.len();
        (members == 3).then_some(())
    });
    let new = until_only_a_new_one_counts(left[0], &[&old]);
    assert_eq!(until_only_a_new_one_counts(left[1], &[&old]), new);
    until("it believes the new one", || {
        (read(newcomer.authority()) == new).then_some(())
    });
    until("nobody is expected any more", || {
        let newcomers = left[0].json(&["setting", "get", "newcomers"]);
        (newcomers["value"] == "").then_some(())
    });
}
