//! Keeps all callers of a queue or room at its owner.

use std::{
    io,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use async_trait::async_trait;
use fed_core::{
    event::Change,
    ids::NodeId,
    kinds::{self, Kind, Queue, RecordChange, Room, Schema, UserOptions},
    records::NodeState,
    services::hosts,
};
use tokio::time::{Instant, sleep, sleep_until};

use super::queues::{PREFIX, QueueFile};
use crate::{
    ami::{Action, Ami},
    client::AriClient,
    port::{MapEvent, MapPort},
    render::trunk,
    router::{Handler, Router, Session},
    services::{Fault, Services},
};

const RETRY: Duration = Duration::from_secs(2);

/// Join times are tenths of a second modulo this, so that a priority fits Asterisk's `int`.
const TIME_RANGE: u32 = 2_000_000_000;

/// The first host that answers SIP. A node that reaches none hosts its own callers.
async fn owner(port: &dyn MapPort, router: &Router, kind: &str, id: &str) -> Result<NodeId, Fault> {
    let record = kinds::named(kind).ok_or("unknown kind")?.reference(id)?;
    let hosts = hosts(&port.local().view(), &record)?;
    for node in hosts {
        if router.still_silent([node].into_iter()).await.is_empty() {
            return Ok(node);
        }
    }
    Ok(port.here())
}

/// Answers `fed-hosted`. Parameters: the kind, the id, and when the caller first joined, if this is a rejoin.
pub(super) struct SendToOwner;

#[async_trait]
impl Handler for SendToOwner {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let (port, kind, id) = (
            session.port(),
            session.parameter(0).to_owned(),
            session.parameter(1).to_owned(),
        );
        let earlier: Option<u32> = session.parameter(2).parse().ok();
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis()
            / 100;
        let joined = earlier.unwrap_or((now % u128::from(TIME_RANGE)) as u32);
        // Callers who rejoin keep their order and precede new ones, whose order depends on no clock.
        let priority = earlier.map_or(0, |joined| TIME_RANGE.saturating_sub(joined));
        let argument = argument(&*port, &kind, &id, joined, priority).map_err(io::Error::other)?;
        let node = owner(&*port, session.router, &kind, &id)
            .await
            .map_err(io::Error::other)?;
        session.set("FED_JOINED", &joined.to_string()).await?;
        session.send_to(node, &format!("fed-{kind}"), &argument).await
    }
}

/// What the extension `here` of `fed-room` or `fed-queue` reads.
fn argument(port: &dyn MapPort, kind: &str, id: &str, joined: u32, priority: u32) -> Result<String, Fault> {
    let (snapshot, missing) = (port.local(), || format!("{kind} {id} does not exist"));
    if kind == Room::NAME {
        let room = snapshot.view().record::<Room>(id)?.ok_or_else(missing)?.value;
        return Ok(format!("{id}~{}", room.max_members));
    }
    let queue = snapshot.view().record::<Queue>(id)?.ok_or_else(missing)?.value;
    let timeout = if queue.max_wait > 0 {
        queue.max_wait.to_string()
    } else {
        String::new()
    };
    let overflow = queue
        .number
        .first()
        .filter(|_| queue.overflow.is_some() || queue.mailbox.is_some());
    Ok(format!(
        "{id}~{joined}~{priority}~{timeout}~{}",
        overflow.map_or("", String::as_str)
    ))
}

/// Provisions the queues, and hands callers over when this node is no longer the owner.
pub(super) async fn maintain(services: &Services, ari: &AriClient, router: &Router) {
    let mut logged = String::new();
    loop {
        let ami = services.connected().await;
        let result = tokio::select! {
            () = ami.closed() => continue,
            result = follow(services, ari, &ami, router) => result,
        };
        let fault = result.err().map(|fault| fault.to_string()).unwrap_or_default();
        if !fault.is_empty() && fault != logged {
            tracing::warn!("failed to update queues and rooms in Asterisk: {fault}");
        }
        logged = fault;
        sleep(RETRY).await;
    }
}

/// Returns when the watch ends.
async fn follow(services: &Services, ari: &AriClient, ami: &Ami, router: &Router) -> Result<(), Fault> {
    let port = &*services.port;
    let mut watch = port.watch(port.applied());
    let mut file = QueueFile::open(ami).await?;
    loop {
        let snapshot = port.local();
        let dropped = file.sync(services, ami).await?;
        let count = |schema| snapshot.view().record_count(schema);
        if count(Schema::of::<Queue>())? + count(Schema::of::<Room>())? > 0 || !dropped.is_empty() {
            hand_over(services, ari, ami, router, &dropped).await?;
        }
        let synced = snapshot.revision;
        let is_drained = snapshot
            .view()
            .node(port.here())?
            .is_some_and(|node| node.value.state == NodeState::Draining);
        let again = Instant::now() + RETRY;
        drop(snapshot);
        loop {
            let event = tokio::select! {
                event = watch.next() => event,
                // Callers can still arrive from a node that has not applied the drain yet.
                () = sleep_until(again), if is_drained => break,
            };
            match event {
                MapEvent::Changes { revision, changes } if revision > synced && changes.iter().any(matters) => break,
                MapEvent::Changes { .. } => {}
                MapEvent::Compacted | MapEvent::Stopped => return Ok(()),
            }
        }
    }
}

fn matters(change: &Change) -> bool {
    match RecordChange::of(change) {
        Some(change) => [Queue::NAME, Room::NAME, UserOptions::NAME].contains(&change.record.kind),
        None => matches!(
            change,
            Change::SessionOpened { .. } | Change::SessionEnded { .. } | Change::NodePut { .. }
        ),
    }
}

/// Makes callers rejoin if their queue or room is now elsewhere, or their queue was `dropped` from Asterisk. This
/// empties a drained node, and reunites the halves after a partition or a restart of fed-node.
async fn hand_over(
    services: &Services,
    ari: &AriClient,
    ami: &Ami,
    router: &Router,
    dropped: &[String],
) -> Result<(), Fault> {
    let (port, live) = (&*services.port, services.live_nodes());
    for channel in ari.channels().await? {
        let place = &channel.dialplan;
        let kind = match (place.context.as_str(), place.app_name.as_str()) {
            ("fed-queue", "Queue") => Queue::NAME,
            ("fed-room", "ConfBridge") => Room::NAME,
            _ => continue,
        };
        let Some(id) = place
            .app_data
            .split(',')
            .next()
            .and_then(|name| name.strip_prefix(PREFIX))
        else {
            continue;
        };
        let is_queue = kind == Queue::NAME;
        let is_dropped = is_queue && dropped.iter().any(|queue| queue == id);
        let is_owner = owner(port, router, kind, id).await? == port.here();
        // A node that is stopping has ended its session, and would be gone when the caller asks for the new owner.
        let has_session = port.local().view().session_of(port.here())?.is_some();
        if !is_dropped && (is_owner || !has_session) {
            continue;
        }
        // A caller who talks to a member is still in the application.
        if is_queue
            && ari
                .channel_variable(&channel.id, "BRIDGEPEER")
                .await?
                .is_some_and(|peer| !peer.is_empty())
        {
            continue;
        }
        // The caller's own server can rejoin only with its fed-node.
        let is_from = |node: &NodeId| channel.name.starts_with(&format!("PJSIP/{}-", trunk(*node)));
        let extension = if !is_owner && live.iter().any(is_from) {
            "release"
        } else {
            "s"
        };
        let redirect = Action::new("Redirect")
            .with("Channel", &channel.name)
            .with("Context", "fed-hosted");
        match ami.send(redirect.with("Exten", extension).with("Priority", 1)).await {
            Ok(_) => tracing::info!(kind, id, channel = channel.name, "moved a caller to the current owner"),
            Err(error) => tracing::debug!(channel = channel.name, %error, "failed to move a caller"),
        }
    }
    Ok(())
}
