//! Members are known by their identity, whatever happens to their addresses.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use fed_raft::{Cluster, Doorkeeper, NodeId, Turned};
use futures::future::BoxFuture;

use crate::lab::{Lab, until};
use crate::machine::Values;
use crate::recovery::freed;

/// The same port on another loopback address.
fn elsewhere(lab: &Lab, number: usize) -> String {
    lab.hosts[number].config.listen.replace("127.0.0.1", "127.0.0.2")
}

/// Stops all nodes, and gives the listed ones new addresses.
async fn relocate(lab: &mut Lab, addresses: &[(usize, String)]) {
    lab.put(0, "before", "1").await;
    for number in 0..lab.hosts.len() {
        lab.stop(number).await;
        freed(lab, number).await;
    }
    for (number, address) in addresses {
        lab.hosts[*number].config.listen.clone_from(address);
    }
}

/// Starts all nodes, and asserts that they serve with their data and record their addresses.
async fn assert_heals(lab: &mut Lab) {
    for number in 0..lab.hosts.len() {
        lab.start(number).await;
    }
    for number in 0..lab.hosts.len() {
        lab.put(number, "after", "1").await;
        assert_eq!(lab.get(number, "before").await.as_deref(), Some("1"));
    }
    let nodes = lab.clone_handles();
    let addresses: Vec<String> = nodes.iter().map(|node| node.address().to_string()).collect();
    until("all know the addresses", async || {
        let known = |node: &Cluster<Values>| Vec::from_iter(node.members().into_iter().map(|member| member.address));
        nodes.iter().all(|node| known(node) == addresses)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_moves_at_once() {
    for (size, moved) in [(2, &[1][..]), (3, &[0, 1])] {
        let mut lab = Lab::of(size).await;
        let addresses = Vec::from_iter(moved.iter().map(|&number| (number, elsewhere(&lab, number))));
        relocate(&mut lab, &addresses).await;
        assert_heals(&mut lab).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_exchange_their_addresses() {
    let mut lab = Lab::of(3).await;
    let addresses = [0, 1, 2].map(|number| (number, lab.hosts[(number + 1) % 3].config.listen.clone()));
    relocate(&mut lab, &addresses).await;
    assert_heals(&mut lab).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_all_move_one_node_is_told_where_the_others_are() {
    let mut lab = Lab::of(3).await;
    let addresses = [0, 1, 2].map(|number| (number, elsewhere(&lab, number)));
    relocate(&mut lab, &addresses).await;
    let folder = &lab.hosts[1].config.data_dir;
    for malformed in ["no-port", "a:1,b:2", "a\nfounder true\nb:2"] {
        fed_raft::set_peer_addresses(folder, &[malformed.to_owned()]).expect_err(malformed);
    }
    fed_raft::set_peer_addresses(folder, &addresses.map(|(_, address)| address)).expect("it is stopped");
    assert_heals(&mut lab).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_on_port_zero_find_each_other_after_a_restart() {
    let mut lab = Lab::of(3).await;
    relocate(&mut lab, &[0, 1, 2].map(|number| (number, "127.0.0.1:0".to_owned()))).await;
    assert_heals(&mut lab).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_original_returns_after_a_clone_has_run_in_its_place() {
    let mut lab = Lab::of(3).await;
    let (leader, number) = (lab.leader().await, lab.followers().await[0]);
    lab.stop(number).await;
    let folder = lab.copy_folder(number).await;
    let mut config = lab.hosts[number].config.clone();
    (config.data_dir, config.listen) = (folder.path().to_owned(), elsewhere(&lab, number));
    let clone = Cluster::start(config, Values::default()).await.expect("starts");
    let revision = lab.put(leader, "meanwhile", "1").await;
    until("the clone has acknowledged a write", async || {
        let recorded = clone.members().iter().any(|m| m.address == clone.address().to_string());
        let lags = lab.node(leader).members();
        recorded && clone.revision() >= revision && lags.iter().all(|member| member.lag == Some(0))
    })
    .await;

    lab.start(number).await;
    let why = lab.stopped(number).await;
    assert!(why.contains(&clone.address().to_string()), "{why}");
    lab.stop(number).await;

    clone.shutdown().await;
    lab.start(number).await;
    lab.put(number, "after", "1").await;
    assert_eq!(lab.get(number, "meanwhile").await.as_deref(), Some("1"));
    lab.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clone_that_advertises_the_address_of_its_original_stops() {
    let mut lab = Lab::of(3).await;
    let number = lab.followers().await[0];
    lab.stop(number).await;
    let folder = lab.copy_folder(number).await;
    lab.start(number).await;
    let mut config = lab.hosts[number].config.clone();
    config.advertise = lab.node(number).address().to_string();
    (config.data_dir, config.listen) = (folder.path().to_owned(), elsewhere(&lab, number));
    let clone = Cluster::start(config, Values::default()).await.expect("starts");
    until("the clone has stopped", async || clone.status().stopped.is_some()).await;
    assert!(clone.stopped().await.contains("is a copy"));
    clone.shutdown().await;
    lab.put(number, "after", "1").await;
}

/// Refuses every new address, and counts the requests.
#[derive(Default)]
struct NoMoves(AtomicUsize);

impl Doorkeeper for NoMoves {
    fn admit(&self, _: IpAddr, _: String, _: Bytes) -> BoxFuture<'_, Result<(), Turned>> {
        unreachable!("nobody joins")
    }

    fn equip(&self, _: NodeId, _: String, _: Bytes) -> BoxFuture<'_, Result<Bytes, Turned>> {
        unreachable!("nobody joins")
    }

    fn place(&self, _: NodeId, _: Option<[u8; 32]>) -> BoxFuture<'_, Result<(), String>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { Err("not now".to_owned()) })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_former_address_of_another_member_needs_the_join_policy_too() {
    let mut lab = Lab::of(3).await;
    let former = lab.hosts[0].config.listen.clone();
    // It misses a write and so cannot be elected: the follower of a leader would not search.
    lab.stop(1).await;
    lab.put(2, "missed", "1").await;
    for number in [0, 2] {
        lab.stop(number).await;
        freed(&lab, number).await;
    }
    lab.hosts[1].config.listen.clone_from(&former);
    let policy = Arc::new(NoMoves::default());
    lab.start(2).await;
    lab.node(2).admit_with(policy.clone());
    lab.start(1).await;
    until("the policy has refused, repeatedly", async || {
        let there = lab
            .node(2)
            .members()
            .into_iter()
            .filter(|member| member.address == former);
        assert_eq!(there.count(), 1, "the moved member is dialled");
        policy.0.load(Ordering::Relaxed) > 3
    })
    .await;
}
