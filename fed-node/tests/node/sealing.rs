//! A map from before there was sealing: it opens, and an upkeep step seals it.

use std::path::Path;
use std::time::Duration;

use crate::support::{Federation, Node, until, write_private};
use fed_core::command::{Command, Expect};
use fed_core::ids::{DeviceId, UserId};
use fed_core::map::{FederationMap, MapView};
use fed_core::records::{Device, DigestCredentials, User, setting};
use fed_core::sealing::SealKey;
use fed_raft::{Cluster, Config};

const HA1: &str = "0123456789abcdef0123456789abcdef";

fn config(folder: &Path) -> Config {
    let mut config = Config::new(folder, "127.0.0.1:0");
    config.min_free_bytes = 0;
    config
}

/// What a node of before wrote: digests and the key of capabilities as they are, and no key beside them.
async fn before(folder: &Path) {
    Cluster::<FederationMap>::init(&config(folder)).unwrap();
    let cluster = started(folder).await;
    let mut commands = vec![Command::PutSetting {
        key: setting::CAPABILITY_KEY.to_owned(),
        value: "cd".repeat(32).into(),
        expect: Expect::Any,
    }];
    for n in 0..450 {
        let id = format!("u{n:03}");
        let user = User::new(UserId::new(id.as_str()).unwrap());
        let credentials = DigestCredentials {
            realm: "federated".to_owned(),
            md5_ha1: HA1.to_owned(),
        };
        let device = Device::new(DeviceId::new(id).unwrap(), user.id.clone(), credentials);
        let expect = Expect::Any;
        commands.push(Command::PutUser { user, expect });
        commands.push(Command::PutDevice { device, expect });
    }
    cluster.propose_many(commands).await.unwrap();
    cluster.shutdown().await;
}

async fn started(folder: &Path) -> Cluster<FederationMap> {
    Cluster::start(config(folder), FederationMap).await.unwrap()
}

/// How many devices of the map are sealed and how many are not, and whether the key of capabilities is.
async fn counted(folder: &Path) -> (usize, usize, bool) {
    let cluster = started(folder).await;
    let read = cluster
        .read(fed_raft::Consistency::Linearizable, Duration::from_secs(10))
        .await;
    let snapshot = read.unwrap();
    let view = MapView::new(&snapshot);
    let devices = view.devices(None, usize::MAX).unwrap();
    let sealed = devices
        .iter()
        .filter(|device| device.value.credentials.is_sealed())
        .count();
    let key = view.setting(setting::CAPABILITY_KEY).unwrap().unwrap();
    let counted = (sealed, devices.len() - sealed, key.value.is_sealed());
    drop(snapshot);
    cluster.shutdown().await;
    counted
}

#[test]
fn a_map_of_before_opens_and_is_sealed_by_the_way() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Node::new(root.path(), "n1");
    // Nor certificates.
    node.plaintext = true;
    let folder = node.data_dir().join("cluster");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(before(&folder));
    assert_eq!(runtime.block_on(counted(&folder)), (0, 450, false));

    node.run();
    let export = node.asks(&["user", "export"]).ok().out;
    assert_eq!(export.matches(HA1).count(), 450, "every digest opens, sealed or not");
    until("everything is sealed", || {
        node.log()
            .contains("sealed secrets that were unencrypted")
            .then_some(())
    });
    assert!(node.log().contains("created the sealing key"), "{}", node.log());
    let export = node.asks(&["user", "export"]).ok().out;
    assert_eq!(export.matches(HA1).count(), 450, "and after it");
    // An import of what is there changes nothing, whatever nonce it was sealed with.
    let roster = node.dir.join("roster.csv");
    crate::support::write_private(&roster, &export);
    let again = node.asks(&["user", "import", roster.to_str().unwrap()]).ok();
    assert!(
        !again.out.contains("added") || again.out.contains("0 added"),
        "{again:?}"
    );
    node.terminate();
    assert_eq!(runtime.block_on(counted(&folder)), (450, 0, true));
}

/// The keys in a node's file, the one that seals first.
fn keys(node: &Node) -> Vec<String> {
    let text = std::fs::read_to_string(node.data_dir().join("security/cluster.key")).unwrap();
    text.lines().map(str::to_owned).collect()
}

#[test]
fn a_new_key_takes_the_place_of_the_old_one_while_the_federation_lives() {
    // The leader stays: a busy machine is no part of this.
    let calm = ["--raft-election-min-ms=3000", "--raft-election-max-ms=4000"];
    let mut federation = Federation::start_with(3, |_, node| node.flags.extend(calm.map(str::to_owned)));
    federation.nodes[0].add_user("alice", "1001").ok();
    let digests = federation.nodes[0].asks(&["user", "export"]).ok().out;
    let old = keys(&federation.nodes[0]);
    assert_eq!(old.len(), 1);
    let leader = until("a leader", || {
        let leads = |node: &Node| node.json(&["status"])["role"] == "leader";
        federation.nodes.iter().position(leads)
    });
    // Not before every node has it.
    federation.nodes[(leader + 1) % 3].terminate();
    let wanted = federation.nodes[leader].data_dir().join("security/new-cluster-key");
    std::fs::write(&wanted, "").unwrap();
    until("it says who lacks the key", || {
        let log = federation.nodes[leader].log();
        log.contains("key rotation is waiting for node").then_some(())
    });
    assert_eq!(keys(&federation.nodes[leader])[0], old[0]);
    federation.nodes[(leader + 1) % 3].run();

    until("the new key seals at every node", || {
        let mut first = federation.nodes.iter().map(|node| keys(node).remove(0));
        first.all(|key| key != old[0]).then_some(())
    });
    assert!(!wanted.exists());
    let new = SealKey::from_hex(&keys(&federation.nodes[0])[0]).unwrap();
    let named = federation.nodes[0].json(&["setting", "get", "seal_key"]);
    assert_eq!(named["value"], new.id());
    until("everything is sealed anew", || {
        federation
            .nodes
            .iter()
            .any(|node| node.log().contains("or used an older key"))
            .then_some(())
    });
    federation.nodes[1].add_user("bob", "1002").ok();
    federation.hashes_agree();
    // The old one opens nothing any more that is in the map.
    for node in &mut federation.nodes {
        node.terminate();
        write_private(
            &node.data_dir().join("security/cluster.key"),
            &format!("{}\n", new.to_hex()),
        );
    }
    for node in &mut federation.nodes {
        node.spawn();
    }
    for node in &federation.nodes {
        let export = until("it answers", || {
            let export = node.asks(&["user", "export"]);
            (export.code == 0).then_some(export.out)
        });
        assert!(digests.lines().all(|line| export.contains(line)), "{export}");
    }
}

#[test]
fn without_its_key_a_node_says_what_to_do_and_takes_nothing_away() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Node::new(root.path(), "n1");
    node.setup(&["init"]).ok();
    node.run();
    until("founded", || {
        let list = node.json(&["setting", "list"]).to_string();
        list.contains("seal_key").then_some(())
    });
    until("a user", || (node.add_user("alice", "1001").code == 0).then_some(()));
    node.terminate();
    let key = node.data_dir().join("security/cluster.key");
    let kept = std::fs::read_to_string(&key).unwrap();
    std::fs::remove_file(&key).unwrap();

    node.run();
    until("it says so", || {
        node.log().contains("cannot decrypt credentials").then_some(())
    });
    let export = node.asks(&["user", "export"]);
    assert!(
        export.code != 0 && export.err.contains("security/cluster.key"),
        "{export:?}"
    );
    assert!(!key.exists(), "another key would open nothing");
    node.asks(&["user", "show", "alice"]).ok();
    let refused = node.add_user("bob", "1002");
    assert!(
        refused.code != 0 && refused.err.contains("security/cluster.key"),
        "{refused:?}"
    );
    node.asks(&["user", "add", "carol", "--number", "1003", "--no-device"])
        .ok();
    node.terminate();

    // The key of another federation is none either.
    crate::support::write_private(&key, &"ab".repeat(32));
    node.run();
    until("it says so", || {
        let refused = node.add_user("bob", "1002");
        (refused.code != 0 && refused.err.contains("security/cluster.key")).then_some(())
    });
    node.terminate();

    crate::support::write_private(&key, &kept);
    node.run();
    node.asks(&["user", "export"]).ok();
}
