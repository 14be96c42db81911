//! Clusters with default timeouts whose members are far apart.

use std::collections::BTreeSet;
use std::time::Duration;

use fed_raft::{NodeId, SessionId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, sleep_until};

use crate::lab::{Lab, PATIENCE, until};
use crate::machine::{self, Command};

async fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, by: Duration) {
    let (send, mut queue) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut buffer = vec![0; 16 << 10];
        while let Ok(read @ 1..) = from.read(&mut buffer).await
            && send.send((Instant::now() + by, buffer[..read].to_vec())).is_ok()
        {}
    });
    while let Some((due, bytes)) = queue.recv().await {
        sleep_until(due).await;
        if to.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

async fn proxy(listener: TcpListener, target: std::net::SocketAddr, one_way: Duration) {
    while let Ok((client, _)) = listener.accept().await {
        let Ok(server) = TcpStream::connect(target).await else {
            continue;
        };
        let [client, server] = [client, server].map(|stream| {
            stream.set_nodelay(true).expect("a TCP socket");
            stream.into_split()
        });
        tokio::spawn(delay(client.0, server.1, one_way));
        tokio::spawn(delay(server.0, client.1, one_way));
    }
}

async fn until_voters(lab: &Lab, voters: [usize; 3]) {
    let wanted: [BTreeSet<NodeId>; 1] = [voters.map(|n| lab.id(n)).into()];
    for node in lab.clone_handles() {
        until("the voters are as expected", async || node.status().voters == wanted).await;
    }
}

async fn add_distant(lab: &mut Lab, millis: u64) -> usize {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let serve = |target| drop(tokio::spawn(proxy(listener, target, Duration::from_millis(millis / 2))));
    lab.add_behind(address, serve).await
}

/// Three voters; a request to each takes the given round trip.
async fn apart(round_trips_ms: [u64; 3]) -> Lab {
    let mut lab = Lab::empty();
    for millis in round_trips_ms {
        add_distant(&mut lab, millis).await;
    }
    until_voters(&lab, [0, 1, 2]).await;
    lab
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_reads_sessions_and_failover_work_at_300_ms() {
    let mut lab = apart([300; 3]).await;
    let (leader, followers) = (lab.leader().await, lab.followers().await);
    let far = lab.node(followers[0]).clone();

    // While nothing is written, heartbeats alone must keep the leader's lease.
    let session = far.propose(Command::Open).await.expect("opened").revision.0;
    for _ in 0..8 {
        far.keep_alive(SessionId(session)).await.expect("kept");
        // The keep-alive interval, not a wait for a state.
        sleep(Duration::from_millis(100)).await;
    }
    assert!(far.round_trip(lab.id(leader)) >= Some(Duration::from_millis(300)));
    let replica = far.caught_up(PATIENCE).await.expect("current");
    assert!(!replica.stale() && machine::is_open(&replica, session));
    lab.put(followers[0], "a", "1").await;
    assert_eq!(lab.get(followers[1], "a").await.as_deref(), Some("1"));

    lab.kill(leader);
    lab.put(followers[1], "a", "2").await;
    assert_eq!(lab.get(followers[0], "a").await.as_deref(), Some("2"));
    until("the abandoned session ends", async || {
        !machine::is_open(&far.local(), session)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_distant_node_joins_without_a_change_of_leader() {
    let mut lab = Lab::of(3).await;
    // A leader looks for unreachable members only after its first five seconds.
    sleep(Duration::from_secs(6)).await;
    let leader = lab.leader().await;
    let far = add_distant(&mut lab, 300).await;
    for value in ["1", "2", "3"] {
        lab.put(far, "a", value).await;
        assert_eq!(lab.get(far, "a").await.as_deref(), Some(value));
    }
    assert_eq!(lab.leader().await, leader);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_to_a_voter_closer_to_a_majority() {
    let lab = apart([0, 100, 100]).await;
    until("the founder hands over", async || lab.leader().await != 0).await;
    lab.put(0, "a", "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_in_a_new_zone_replaces_a_voter_of_a_crowded_one() {
    let mut lab = Lab::of(3).await;
    lab.add().await;
    for (n, zone) in ["eu", "eu", "us", "asia"].into_iter().enumerate() {
        lab.node(n)
            .spread_over(|state, id| machine::value(state, &format!("zone-{id}")).ok()?);
        lab.put(0, &format!("zone-{}", lab.id(n)), zone).await;
    }
    let stays = usize::from(lab.leader().await == 1);
    until_voters(&lab, [stays, 2, 3]).await;
    lab.kill(0);
    lab.kill(1);
    lab.put(3, "without eu", "1").await;
}
