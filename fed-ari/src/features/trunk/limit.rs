//! Channel limits across the federation.
//!
//! A call first joins a channel group at its own Asterisk, and then adds up that group at all nodes. Of two concurrent
//! calls at least one sees the other, so the limit holds without a coordinator, and a crash leaks no channel. A node
//! that does not answer counts as empty.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::{ids::UserId, trunks::Servers};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::read;
use crate::{
    ami::Ami,
    call::Context,
    runtime::{Fault, Services},
};

const SERVICE: PeerRequest<(Counted, UserId), u64> = PeerRequest::new("trunk-channels", Senders::AllNodes);
const TIMEOUT: Duration = Duration::from_millis(700);

/// For how long a call over the limit tries again, and its longest pause.
const CONTENTION: Duration = Duration::from_millis(250);

/// What a limit applies to.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Counted {
    Trunk,
    Route,
}

impl Counted {
    fn category(self) -> &'static str {
        match self {
            Self::Trunk => "fed-trunk",
            Self::Route => "fed-route",
        }
    }

    /// The calls at this node.
    pub(super) async fn count(self, ami: &Ami, id: &str) -> Result<u64, String> {
        let count = read(ami, &format!("GROUP_COUNT({id}@{})", self.category())).await;
        count
            .map_err(|error| error.to_string())?
            .parse()
            .map_err(|_| "load func_groupcount.so".to_owned())
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    // Records have the same rule for ids as users.
    services
        .peers
        .handle(SERVICE, move |_, (counted, id): (Counted, UserId)| {
            let ami = shared.ami();
            async move { counted.count(&ami.ok_or("AMI is not connected")?, id.as_str()).await }
        });
}

/// Counts the channel until it ends. Returns false if that would exceed `limit`, unless that is 0.
pub(crate) async fn admit(cx: &mut Context<'_>, counted: Counted, id: &str, limit: u64) -> Result<bool, Fault> {
    let (category, started) = (counted.category(), Instant::now());
    let group = format!("GROUP({category})");
    loop {
        cx.set(&group, id).await?;
        if limit == 0 {
            return Ok(true);
        }
        let [here] = cx.read([&format!("GROUP_COUNT({id}@{category})")]).await?;
        let here: u64 = here.parse().map_err(|_| "channel limits need func_groupcount.so")?;
        if here.saturating_add(elsewhere(cx.services, counted, id).await?) <= limit {
            return Ok(true);
        }
        cx.set(&group, "").await?;
        if started.elapsed() > CONTENTION {
            tracing::warn!(?counted, id, limit, "call refused: max_channels is reached");
            return Ok(false);
        }
        // Calls that compete for the last channel all back off; a random pause lets one of them win.
        sleep(CONTENTION * (RandomState::new().hash_one(0) % 100) as u32 / 100).await;
    }
}

async fn elsewhere(services: &Services, counted: Counted, id: &str) -> Result<u64, Fault> {
    let (port, request, mut counts) = (&*services.port, (counted, UserId::new(id)?), Vec::new());
    let servers = Servers::read(&port.local().view(), port.here())?;
    for node in servers.others() {
        let timeout = TIMEOUT + port.round_trip(node.id);
        counts.push(services.peers.ask(node.id, SERVICE, &request, timeout));
    }
    Ok(join_all(counts)
        .await
        .into_iter()
        .flatten()
        .fold(0, u64::saturating_add))
}
