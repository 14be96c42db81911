//! Learns which device states the hints and queues of this Asterisk read, and bounds them.
//!
//! A SUBSCRIBE for any name creates a hint in `fed-hints`, which Asterisk keeps until the dialplan is reloaded. A later
//! subscription to that hint raises no event, so a name that exists is watched for as long as its hint does.
//!
//! Hints must not be removed: Asterisk 16 and 22 deadlock if `DialplanExtensionRemove` meets a new subscription.

use std::{collections::BTreeSet, time::Duration};

use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{Instant, sleep, timeout_at},
};

use super::{
    Fault, Services,
    busy_lamps::{Name, Reader},
    config_file::unless_refused,
    dialplan_readers::Dialplan,
    extensions::{CHECK_EVERY, add_sentinel, was_reloaded},
};
use crate::{
    ami::{Action, Ami, AmiError, Packet},
    client::AsteriskVersion,
    names::HINTS_CONTEXT,
};

/// Watched names that the map does not have. A key may be programmed before its user is added.
const UNKNOWN_NAMES: usize = 200;

/// The same for `PJSIP/` hints, of which a server has one for each endpoint that is not imported yet.
const UNKNOWN_ENDPOINTS: usize = 10_000;

/// Asterisk raises no event when a reload changes the members of a queue, or a global variable.
const QUEUES_EVERY: Duration = Duration::from_secs(5);

/// The limit is applied after this many new names, or half as many as were kept if that is more.
const BATCH: usize = 100;

/// Listing drops the names whose hints are gone, and finds those beyond the limit that have come to exist.
const LIST_EVERY: Duration = Duration::from_secs(600);

/// On versions that raise no event for a new hint, a new lamp stays dark until the next listing.
const POLL_EVERY: Duration = Duration::from_secs(2);

fn listing_interval(services: &Services) -> Result<Duration, Fault> {
    let node = services.port.local().view().node(services.port.here())?;
    let version = node.and_then(|node| node.value.asterisk_version?.parse().ok());
    let is_polled = version.is_some_and(AsteriskVersion::has_silent_hints);
    Ok(if is_polled { POLL_EVERY } else { LIST_EVERY })
}

/// What reads device states, as of one listing.
pub(super) struct Readers {
    /// Whether the dialplan asks for the state of every device.
    pub(super) reads_all: bool,
    dialplan: Dialplan,
    hinted: BTreeSet<Name>,
    events: UnboundedReceiver<Packet>,
}

impl Readers {
    /// Watches the names of all hints and queue members.
    pub(super) async fn list(services: &Services, ami: &Ami) -> Result<Self, Fault> {
        // Creating a hint raises this event.
        let events = ami.events(&["ExtensionStatus"]);
        list_members(services, ami).await?;
        let mut dialplan = Dialplan::default();
        Ok(Self {
            reads_all: dialplan.reads_all(services, ami).await?,
            dialplan,
            hinted: list_hints(services, ami).await?,
            events,
        })
    }

    /// Follows them until the connection ends or `reads_all` changes.
    pub(super) async fn follow(self, services: &Services, ami: &Ami) -> Result<(), Fault> {
        let mut dialplan = self.dialplan;
        let queues = async {
            loop {
                sleep(QUEUES_EVERY).await;
                if dialplan.reads_all(services, ami).await? != self.reads_all {
                    return Ok(());
                }
                list_members(services, ami).await?;
            }
        };
        tokio::select! {
            result = follow_hints(services, ami, self.hinted, self.events) => result,
            result = queues => result,
        }
    }
}

async fn list_members(services: &Services, ami: &Ami) -> Result<(), Fault> {
    // Refused without app_queue.
    let listed = unless_refused(ami.list(Action::new("QueueStatus")).await)?.unwrap_or_default();
    let members = listed.iter().filter_map(|item| Name::parse(item.get("StateInterface")));
    set_watched(services, Reader::Queue, &members.collect());
    Ok(())
}

async fn list_hints(services: &Services, ami: &Ami) -> Result<BTreeSet<Name>, Fault> {
    add_sentinel(ami, HINTS_CONTEXT).await?;
    let hints = ami.list(Action::new("ExtensionStateList")).await?;
    watch(services, hints.iter().flat_map(names).collect()).await
}

async fn follow_hints(
    services: &Services,
    ami: &Ami,
    mut watched: BTreeSet<Name>,
    mut events: UnboundedReceiver<Packet>,
) -> Result<(), Fault> {
    let (mut listed, mut kept) = (Instant::now(), watched.len());
    loop {
        let check = Instant::now() + CHECK_EVERY;
        while let Ok(event) = timeout_at(check, events.recv()).await {
            for name in names(&event.ok_or(AmiError::Closed)?) {
                services.presence.busy_lamps.watch(Reader::Hint, &name);
                watched.insert(name);
            }
            if watched.len() >= kept + BATCH.max(kept / 2) {
                watched = watch(services, watched).await?;
                kept = watched.len();
            }
        }
        // The events of a reload do not have the new hints.
        if listed.elapsed() >= listing_interval(services)? || was_reloaded(ami, HINTS_CONTEXT).await? {
            watched = list_hints(services, ami).await?;
            (listed, kept) = (Instant::now(), watched.len());
        }
    }
}

/// Watches only the names that exist and those of the others that have been watched longest, and returns them.
async fn watch(services: &Services, names: BTreeSet<Name>) -> Result<BTreeSet<Name>, Fault> {
    let (lamps, now) = (&services.presence.busy_lamps, Instant::now());
    let mut names = Vec::from_iter(names);
    names.sort_by_cached_key(|name| lamps.since(name).unwrap_or(now));
    let (mut kept, mut unknown, mut endpoints) = (BTreeSet::new(), 0, 0);
    for name in names {
        tokio::task::coop::consume_budget().await;
        let exists = name.exists(&services.port.local().view())?;
        let is_kept = match &name {
            _ if exists => true,
            Name::Endpoint(_) => {
                endpoints += 1;
                endpoints <= UNKNOWN_ENDPOINTS
            }
            Name::Fed(text) => {
                unknown += 1;
                // An edge may not have fetched the user yet. Each lookup is a round trip, so their number is limited too.
                let is_looked_up = (UNKNOWN_NAMES + 1..=2 * UNKNOWN_NAMES).contains(&unknown);
                match if is_looked_up {
                    services.port.lookup(text).await
                } else {
                    None
                } {
                    Some(fetched) => name.exists(&fetched.view())?,
                    None => unknown <= UNKNOWN_NAMES,
                }
            }
        };
        kept.extend(is_kept.then_some(name));
    }
    if unknown > UNKNOWN_NAMES {
        tracing::warn!("phones watch {unknown} unknown names; only the first {UNKNOWN_NAMES} are kept");
    }
    set_watched(services, Reader::Hint, &kept);
    Ok(kept)
}

pub(super) fn set_watched(services: &Services, reader: Reader, names: &BTreeSet<Name>) {
    for forgotten in services.presence.set_watched(reader, names) {
        if let Name::Fed(name) = forgotten {
            services.port.unfollow(&name);
        }
    }
}

/// The names in a hint such as `Fed:1001&PJSIP/ann&Custom:x,CustomPresence:y`.
fn names(hint: &Packet) -> Vec<Name> {
    let devices = hint.get("Hint").split(['&', ',']);
    devices.filter_map(|device| Name::parse(device.trim())).collect()
}
