//! Bounds the syncs, peer messages and woken watchers of a write. These counts do not depend on the machine's speed.

use fed_proto::client as pb;
use tokio::runtime::Runtime;

use crate::support::{Federation, Node, client, scrape, until};

const WRITES: u64 = 50;

/// The sums over all nodes, once each has applied the whole log.
fn counters(nodes: &[Node]) -> [u64; 5] {
    until("every node has applied the log", || {
        let pages = Vec::from_iter(nodes.iter().map(scrape));
        let values = |name: &str| {
            let name = format!("fed_raft_{name} ");
            let of = |page: &String| {
                page.lines()
                    .find_map(|line| line.strip_prefix(&name)?.parse::<u64>().ok())
                    .unwrap()
            };
            Vec::from_iter(pages.iter().map(of))
        };
        let names = [
            "batch_requests_count",
            "fsync_seconds_count",
            "write_messages_total",
            "watch_wakeups_total",
            "read_seconds_count{consistency=\"linearizable\"}",
        ];
        let is_applied = values("applied_index").iter().min() == values("last_index").iter().max();
        is_applied.then(|| names.map(|name| values(name).iter().sum()))
    })
}

/// What each of a series of writes costs. Rounding leaves out the little that idle nodes do.
fn assert_cost(what: &str, nodes: &[Node], most_woken: u64, write: impl FnMut(u64)) {
    let before = counters(nodes);
    (0..WRITES).for_each(write);
    let after = counters(nodes);
    let [entries, syncs, messages, woken, reads] =
        std::array::from_fn(|n| (after[n] - before[n] + WRITES / 2) / WRITES);
    assert_eq!((entries, reads), (1, 0), "entries and linearizable reads of {what}");
    assert!((2..=3).contains(&syncs), "{syncs} syncs for {what}");
    // To the leader, and an entry and its commit to each follower.
    assert!((2..=5).contains(&messages), "{messages} peer requests for {what}");
    assert!(woken <= most_woken, "{woken} watchers woken by {what}");
}

#[test]
fn a_write_costs_one_sync_per_node_and_wakes_only_its_own_watchers() {
    let (federation, runtime) = (Federation::start(3), Runtime::new().unwrap());
    let nodes = &federation.nodes[..];
    nodes[0].add_user("alice", "1001").ok();
    let mut clients = [1, 2].map(|n| runtime.block_on(client(&nodes[n], &nodes[n].local_token())));
    let put = |id: u64, round: u64| pb::PutUserRequest {
        user: Some(pb::User {
            id: format!("u{id}"),
            display_name: format!("Round {round}"),
            ring: "all".to_owned(),
            ..pb::User::default()
        }),
        expect: None,
    };
    assert_cost("a user", nodes, 0, |round| {
        runtime.block_on(clients[0].put_user(put(0, round))).unwrap();
    });
    assert_cost("an atomic batch", nodes, 0, |round| {
        let changes = (0..64).map(|id| pb::Change {
            what: Some(pb::change::What::PutUser(put(id, round))),
        });
        let batch = pb::WriteManyRequest {
            changes: changes.collect(),
            all_or_nothing: true,
            dry_run: false,
        };
        runtime.block_on(clients[0].write(batch)).unwrap();
    });
    // The event log and the exemptions from bans, at each node.
    assert_cost("a move", nodes, 6, |round| {
        let bind = pb::BindRequest {
            device: "alice".to_owned(),
            contact: "sip:alice@127.0.0.1".to_owned(),
            ..pb::BindRequest::default()
        };
        runtime.block_on(clients[round as usize % 2].bind(bind)).unwrap();
    });
}
