//! A replica that differs keeps its data and stops; one that only runs another version does not.

use std::time::Duration;

use fed_raft::{Cluster, Config, StartError};

use crate::lab::{Lab, until};
use crate::machine::{self, Command, Values};
use crate::recovery::freed;

/// Several rounds of comparisons.
const OBSERVED: Duration = Duration::from_secs(4);

/// Asserts that the node stops as diverged with `key` still in its state, and does not start again.
async fn assert_diverged(lab: &mut Lab, number: usize, key: &str) {
    let why = lab.stopped(number).await;
    assert!(why.contains("has diverged"), "{why}");
    lab.stop(number).await;
    freed(lab, number).await;
    let host = &lab.hosts[number];
    let state = fed_raft::read_stopped(&host.config.data_dir).expect("it is stopped");
    assert!(
        machine::value(&state, key).expect("readable").is_some(),
        "{key} is lost"
    );
    drop(state);
    let refused = Cluster::start(host.config.clone(), host.machine).await;
    assert!(
        matches!(&refused, Err(StartError::Damaged { what, .. }) if what.contains("has diverged")),
        "{refused:?}"
    );
}

/// Node 0 ends up with a write that the two others have lost, and they commit `later` writes without it.
async fn majority_rolled_back(tune: fn(&mut Config), later: usize) -> Lab {
    let mut lab = Lab::tuned(3, tune).await;
    lab.put(0, "common", "1").await;
    lab.agree().await;
    lab.stop(2).await;
    lab.stop(1).await;
    let earlier = lab.copy_folder(1).await;
    lab.start(1).await;
    for n in 0..3 {
        lab.put(0, "only-here", &n.to_string()).await;
    }
    lab.kill(0);
    lab.kill(1);
    lab.roll_back(1, &earlier).await;
    lab.start(1).await;
    lab.start(2).await;
    lab.leader().await;
    for n in 0..later {
        lab.put(1, "later", &n.to_string()).await;
    }
    lab
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_writes_that_a_rolled_back_majority_lost_stops() {
    // The new history is shorter, then longer.
    for later in [0, 8] {
        let mut lab = majority_rolled_back(|_| {}, later).await;
        lab.start(0).await;
        assert_diverged(&mut lab, 0, "only-here").await;
        lab.put(1, "after", "1").await;
        assert_eq!(lab.get(2, "only-here").await, None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_diverged_node_with_the_later_term_wins_no_election_and_can_be_recovered_from() {
    let mut lab = Lab::of(3).await;
    let mut earlier = Vec::new();
    for number in [1, 2] {
        lab.stop(number).await;
        earlier.push(lab.copy_folder(number).await);
    }
    for _ in 0..4 {
        lab.stop(0).await;
        lab.start(0).await;
        lab.start(1).await;
        lab.put(0, "only-here", "1").await;
        lab.stop(1).await;
    }
    let last = lab.node(0).status();
    lab.stop(0).await;
    for (number, folder) in [1, 2].into_iter().zip(&earlier) {
        lab.roll_back(number, folder).await;
        lab.start(number).await;
    }
    lab.put(1, "later", "1").await;
    assert!(lab.node(1).status().term < last.term);
    lab.start(0).await;
    assert_diverged(&mut lab, 0, "only-here").await;
    lab.put(2, "after", "1").await;

    fed_raft::recover(&lab.hosts[0].config.data_dir).expect("it is stopped");
    lab.start(0).await;
    assert_eq!(lab.get(0, "only-here").await.as_deref(), Some("1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_another_history_does_not_replace_the_state() {
    let short_log = |config: &mut Config| (config.snapshot_entries, config.keep_entries) = (10, 1);
    let mut lab = majority_rolled_back(short_log, 40).await;
    until("the others have purged their logs", async || {
        lab.clone_handles().iter().all(|node| node.status().purged_index > 30)
    })
    .await;
    lab.start(0).await;
    assert_diverged(&mut lab, 0, "only-here").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_with_the_same_log_ids_are_told_apart() {
    let mut lab = Lab::tuned(2, |config| config.target_voters = 1).await;
    lab.stop(0).await;
    let earlier = lab.copy_folder(0).await;
    lab.start(0).await;
    lab.put(0, "only-here", "1").await;
    lab.agree().await;
    let first = lab.node(1).status();
    lab.stop(1).await;
    lab.stop(0).await;
    lab.roll_back(0, &earlier).await;
    lab.start(0).await;
    lab.put(0, "other", "1").await;
    let second = lab.node(0).status();
    assert_eq!((first.term, first.applied_index), (second.term, second.applied_index));
    lab.start(1).await;
    assert_diverged(&mut lab, 1, "only-here").await;
    lab.put(0, "after", "1").await;
}

/// Three voters, of which node 2 runs another version of the machine.
async fn mixed_versions() -> Lab {
    let mut lab = Lab::of(3).await;
    lab.stop(2).await;
    lab.hosts[2].machine = Values { more: 1 };
    lab.start(2).await;
    lab.put(2, "common", "1").await;
    lab
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_replica_whose_state_differs_from_the_majority_stops_even_if_it_leads() {
    for leader in [0, 2] {
        let mut lab = mixed_versions().await;
        lab.agree().await;
        let transferred = lab.node(leader).transfer_leadership(lab.id(leader)).await;
        transferred.expect("it answers");
        lab.node(0).propose(Command::StoreVersion).await.expect("applied");
        assert_diverged(&mut lab, 2, "version").await;
        lab.put(0, "after", "1").await;
        assert_eq!(lab.get(1, "version").await.as_deref(), Some("0"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn versions_that_only_reply_differently_raise_no_alarm_during_or_after_an_upgrade() {
    let mut lab = mixed_versions().await;
    lab.node(0).propose(Command::AskVersion).await.expect("applied");
    for upgraded in [None, Some(1), Some(0)] {
        if let Some(number) = upgraded {
            lab.stop(number).await;
            lab.hosts[number].machine = Values { more: 1 };
            lab.start(number).await;
        }
        lab.put(2, "key", "1").await;
        tokio::time::sleep(OBSERVED).await;
        for node in lab.clone_handles() {
            assert_eq!(node.status().stopped, None);
        }
    }
    assert_ne!(lab.node(0).status().state_hash, lab.node(2).status().state_hash);
}
