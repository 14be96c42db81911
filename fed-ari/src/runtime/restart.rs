//! Hands a node's session and calls over to its next process, so that a restart fails no call.
//!
//! Meanwhile the dialplan holds new requests back, and the leader keeps the session open while Asterisk answers SIP.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use fed_core::{edge::is_edge, ids::NodeId};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{Fault, Services, presence};
use crate::{
    ami::{Action, Ami},
    port::MapPort,
    sip,
};

const SERVICE: PeerRequest<Notice, ()> = PeerRequest::new("restart", Senders::AllNodes);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// The global variable that holds the Unix time until which the dialplan waits.
const VARIABLE: &str = "FED_RESTART";
/// Exists in a dialplan that waits.
const WAITS: &str = "DIALPLAN_EXISTS(fed-query,s,wait)";

/// The longest wait. The capability of a call from another server lasts 20 s.
const GRACE: Duration = Duration::from_secs(15);
const KEEP_ALIVE: Duration = Duration::from_millis(200);
const PROBE_ATTEMPTS: usize = 3;
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Notice {
    /// Asks for the session to be kept open.
    Stopping,
    /// A new process has inherited the session, and lacks everything that was sent to its predecessor.
    Started,
    /// It keeps the session alive itself.
    Resumed,
}

#[derive(Default)]
pub(super) struct Restart {
    keepers: Mutex<HashMap<NodeId, AbortOnDropHandle<()>>>,
    /// How often each peer has started within a session.
    starts: Mutex<HashMap<NodeId, u64>>,
    /// Notified when presence holds the calls of this node's Asterisk.
    pub(super) listed: Notify,
    is_resumed: watch::Sender<bool>,
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |from, notice: Notice| {
        let services = Arc::clone(&shared);
        async move {
            let restart = &services.restart;
            match notice {
                Notice::Stopping => {
                    let keeper = tokio::spawn(keep_session(Arc::clone(&services.port), from));
                    restart.keepers.lock().insert(from, AbortOnDropHandle::new(keeper));
                }
                Notice::Started => {
                    *restart.starts.lock().entry(from).or_default() += 1;
                    presence::resend(&services, from).await;
                }
                Notice::Resumed => drop(restart.keepers.lock().remove(&from)),
            }
            Ok(())
        }
    });
}

/// Only the leader may keep another node's session alive. Every member tries, because the leader can change.
async fn keep_session(port: Arc<dyn MapPort>, node: NodeId) {
    let snapshot = port.local();
    let is_member = matches!(snapshot.view().node(port.here()), Ok(Some(own)) if !is_edge(&own.value));
    let Some(session) = snapshot.view().session_of(node).ok().flatten().filter(|_| is_member) else {
        return;
    };
    drop(snapshot);
    let keep = async {
        loop {
            let _ = timeout(PEER_TIMEOUT, port.keep_alive(session)).await;
            sleep(KEEP_ALIVE).await;
        }
    };
    let probe = async {
        while sip::node_answers(&*port, node, PROBE_ATTEMPTS, PROBE_TIMEOUT).await {
            sleep(PROBE_TIMEOUT).await;
        }
    };
    tokio::select! {
        () = keep => {}
        _ = timeout(GRACE, probe) => {}
    }
}

fn now_s() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_secs()
}

async fn wait_until(ami: &Ami, unix_s: u64) -> Result<(), Fault> {
    let set = Action::new("Setvar").with("Variable", VARIABLE).with("Value", unix_s);
    Ok(ami.send(set).await.map(drop)?)
}

/// Whether the dialplan waits for this process.
pub(super) async fn is_awaited(ami: &Ami) -> bool {
    let until = ami.variable("", VARIABLE).await.unwrap_or_default();
    until.parse().is_ok_and(|until: u64| until > now_s())
}

impl Services {
    pub(super) fn has_session(&self) -> bool {
        self.sessions().contains_key(&self.port.here())
    }

    /// Makes calls wait for the next process.
    pub(crate) async fn hand_over(&self) -> Result<(), Fault> {
        let ami = self.ami().ok_or("AMI is not connected")?;
        if !self.has_session() {
            return Err("this node has no session".into());
        }
        if ami.variable("", WAITS).await? != "1" {
            return Err("the dialplan is outdated; run `fed-node asterisk-config --write`".into());
        }
        self.notify(Notice::Stopping).await;
        wait_until(&ami, now_s() + GRACE.as_secs()).await
    }

    /// Leaves the peers with this node's presence as it is now, until the next process reports.
    pub(crate) fn freeze_presence(&self) {
        self.restart.is_resumed.send_replace(false);
        self.presence.stop_sending();
    }

    /// Returns when the peers have sent their presence.
    pub(super) async fn announce_start(&self) {
        self.notify(Notice::Started).await;
    }

    /// Lets the waiting calls continue, once AMI is connected and presence is complete.
    pub(super) async fn resume(&self) -> Result<(), Fault> {
        let listed = timeout(GRACE, self.restart.listed.notified()).await;
        self.set_resumed();
        listed?;
        wait_until(&self.ami().ok_or("AMI is not connected")?, now_s()).await?;
        tracing::info!("resumed the session and the waiting calls");
        self.notify(Notice::Resumed).await;
        Ok(())
    }

    pub(super) fn set_resumed(&self) {
        self.restart.is_resumed.send_replace(true);
    }

    pub(super) fn is_resumed(&self) -> bool {
        *self.restart.is_resumed.borrow()
    }

    /// Waits until this process knows as much about its Asterisk as a predecessor whose session it has inherited.
    /// Anything that it published earlier would withdraw what is still true.
    pub async fn resumed(&self) {
        let _ = self
            .restart
            .is_resumed
            .subscribe()
            .wait_for(|is_resumed| *is_resumed)
            .await;
    }

    /// Changes when a peer has restarted without a new session.
    pub(crate) fn starts_of(&self, node: NodeId) -> u64 {
        self.restart.starts.lock().get(&node).copied().unwrap_or_default()
    }

    async fn notify(&self, notice: Notice) {
        let peers = self.live_nodes().into_iter().filter(|node| *node != self.port.here());
        join_all(peers.map(async |node| {
            if let Err(error) = self.peers.ask(node, SERVICE, &notice, PEER_TIMEOUT).await {
                tracing::debug!(%node, ?notice, %error, "failed to notify a peer of the restart");
            }
        }))
        .await;
    }
}
