//! Call records: received from Asterisk over AMI, and kept at this node until they expire.

mod details;
pub(crate) mod handover;
pub(in crate::service) mod history;
mod store;
mod transfer;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fed_ari::ami::{Action, Packet};
use fed_ari::services::Services;
use fed_ari::services::{DiskBudget, DiskUse, Unsaved};
use fed_core::ids::NodeId;
use fed_core::map::MapView;
use fed_core::records::Role;
use fed_node_base::records::sql_settings::RETENTION_DAYS;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

use self::store::{Entry, Store, StoreResult};
use super::Column;
use super::catalog::{NODE, Source, Table, row};
use super::channel::{self, present, redacted};

pub(super) const ROLE: Role = Role::Operator;

/// Entries that wait in memory while the store cannot be written.
const BACKLOG: usize = 50_000;
const RETRY: Duration = Duration::from_secs(10);
const COLLECT_AFTER: Duration = Duration::from_secs(5);
/// Batches the events, and lets a story be read just after its call.
const EVENTS_EVERY: Duration = Duration::from_millis(500);
/// Batches the records of a busy server.
const RECORDS_EVERY: Duration = Duration::from_millis(250);
const PRUNE_EVERY: Duration = Duration::from_secs(60);
const ARRIVAL_DAYS: u64 = 7;

/// A call id ends in the time at which Asterisk created the first channel, a dot and a counter.
const CALL_STARTED: &str = "CAST(iif(call_id GLOB '*-[1-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9].[0-9]*', \
    substr(rtrim(call_id, '0123456789'), -11, 10), started) AS INTEGER)";

/// After `node`, in the order of `schema.sql`.
const COLUMNS: &[Column] = &[
    NODE,
    Column::integer("started", "Seconds since 1970; indexed"),
    Column::integer("id", "Increases with each record at a server; indexed"),
    Column::text("call_id", "The same at every server; indexed"),
    Column::integer(
        "is_origin",
        "0 if the call came from another server, or another record has the same talk time",
    ),
    Column::integer("answered", "Seconds since 1970"),
    Column::integer("ended", "Seconds since 1970"),
    Column::integer("duration", "Seconds from start to end"),
    Column::integer("billsec", "Seconds from answer to end"),
    Column::text("disposition", "ANSWERED, NO ANSWER, BUSY, FAILED or CONGESTION"),
    Column::text("caller_number", "Caller ID number"),
    Column::text("caller_name", "Caller ID name"),
    Column::text("caller_device", "The calling device, if it is at this server"),
    Column::text("dialled", "What the caller dialled, if the caller is at this server"),
    Column::text("callee_device", "The called device, if it is at this server"),
    Column::text("context", "Last dialplan context"),
    Column::text("extension", "Last dialplan extension"),
    Column::text("application", "Last application"),
    Column::text("channel", "Name of the calling channel"),
    Column::text("callee_channel", "Name of the called channel"),
    Column::text("channel_id", "Unique id of the calling channel"),
    Column::text("account_code", "Account code"),
    Column::text("user_field", "CDR(userfield)"),
    Column::text("trunk", "The trunk, if this leg came from or went to a provider").derived(include_str!("trunk.sql")),
    Column::text("direction", "inbound or outbound, if it has a trunk").derived(
        "CASE WHEN callee_channel GLOB '[PI]*/fed-line-*' OR callee_channel GLOB 'IAX2/fed-unprobed-*' THEN 'outbound' \
         WHEN channel GLOB '[PI]*/fed-line-*' THEN 'inbound' END",
    ),
    Column::integer("call_started", "Seconds since 1970; the same in all records of a call").derived(CALL_STARTED),
    // Not `outcome`, which would make that name ambiguous in a join with `queue_calls`.
    Column::text(
        "call_outcome",
        "What became of the call as far as this server knows; see cdr_calls",
    )
    .derived(concat!(
        "coalesce(",
        include_str!("outcome.sql"),
        ", ",
        include_str!("guessed_outcome.sql"),
        ")"
    ))
    .or_older(include_str!("guessed_outcome.sql")),
];

/// The tables of the store.
pub(super) fn tables() -> impl Iterator<Item = Table> {
    let records = ("cdr", "Call records, one for each leg that a server dialled", COLUMNS);
    // With `started` in the key, a scan in key order uses its index.
    let accounts = (
        history::ACCOUNTS,
        "Each server's part of the account of a call",
        history::ACCOUNT_COLUMNS,
    );
    [records, accounts]
        .into_iter()
        .chain(details::TABLES)
        .map(|(name, help, columns)| Table {
            role: ROLE,
            key: 3,
            ..Table::new(name, help, columns, Source::CallRecords)
        })
}

pub(crate) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("cdr.db")
}

/// A file that cannot be read counts as having some.
pub(crate) async fn has_records(file: PathBuf) -> bool {
    let read = move || {
        let db = rusqlite::Connection::open_with_flags(&file, rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY);
        let any = db.and_then(|db| db.query_row("SELECT EXISTS (SELECT 1 FROM cdr)", (), |row| row.get(0)));
        any.unwrap_or(file.exists())
    };
    tokio::task::spawn_blocking(read).await.unwrap_or(true)
}

/// Records calls and deletes expired records, until it is dropped.
pub(super) async fn run(services: &Arc<Services>) {
    let store = LazyStore {
        path: path(&services.data_dir),
        open: Arc::default(),
        disk: services.disk.clone(),
    };
    let (received, arrived) = (Notify::new(), Notify::new());
    let (queue, backlog) = mpsc::channel(BACKLOG);
    tokio::join!(
        handover::serve(services, &store),
        receive(services, queue, &received, &arrived),
        write(&store, backlog, &arrived),
        collect(services, &store, &received),
        collect_legs(services, &store),
        collect_events(services, &store),
        prune(services, &store)
    );
}

/// More than an entry takes with its indexes.
const ENTRY_BYTES: u64 = 2 << 10;

/// The store, opened on first use and after each failure.
#[derive(Clone)]
struct LazyStore {
    path: PathBuf,
    open: Arc<Mutex<Option<Store>>>,
    disk: DiskBudget,
}

impl LazyStore {
    /// Runs `work` off the async workers. Logs a failure.
    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Store) -> StoreResult<T> + Send + 'static,
    ) -> Option<T> {
        let Self { path, open, .. } = self.clone();
        let done = tokio::task::spawn_blocking(move || -> StoreResult<T> {
            let mut open = open.lock();
            let mut store = open.take().map_or_else(|| Store::open(&path), Ok)?;
            let result = work(&mut store)?;
            *open = Some(store);
            Ok(result)
        });
        let result = done.await.ok()?;
        result
            .inspect_err(|error| tracing::warn!("failed to update {}: {error}", self.path.display()))
            .ok()
    }

    /// Returns whether the entries were stored.
    async fn append(&self, batch: Arc<Vec<Entry>>) -> bool {
        let Self { path, disk, .. } = self.clone();
        let written = self.with(move |store| {
            let _space = disk.take(DiskUse::CallRecords, &path, ENTRY_BYTES * batch.len() as u64)?;
            store.write(&batch)
        });
        written.await.is_some()
    }
}

/// Stores the records that Asterisk has saved, of which this node may have missed some, and has Asterisk delete them.
async fn collect(services: &Services, store: &LazyStore, received: &Notify) {
    loop {
        let ami = services.connected_for_cdr().await;
        let append = |events: Vec<Packet>| {
            let entries = events.iter().filter_map(|event| new_record(services, event));
            store.append(Arc::new(entries.collect()))
        };
        let here = services.port.here();
        let append_queued = |events: Vec<_>| {
            store.append(Arc::new(
                events
                    .into_iter()
                    .map(|event| details::queue_call(here, event))
                    .collect(),
            ))
        };
        let saved = ami.collect_call_records(append).await;
        if let Err(error) = saved.and(ami.collect_queue_events(append_queued).await) {
            tracing::debug!(%error, "failed to collect the call records that Asterisk has saved");
        }
        tokio::select! {
            // Batches the work.
            () = received.notified() => sleep(COLLECT_AFTER).await,
            () = ami.closed() => sleep(Duration::from_millis(100)).await,
            () = sleep(PRUNE_EVERY) => {}
        }
    }
}

async fn collect_legs(services: &Services, store: &LazyStore) {
    loop {
        // Batches the work.
        sleep(COLLECT_AFTER).await;
        let entry = |leg: &_| details::leg(&services.port.local().view(), leg);
        let legs = Arc::new(Vec::from_iter(services.take_measured_legs().iter().map(entry)));
        while !legs.is_empty() && !store.append(legs.clone()).await {
            sleep(RETRY).await;
        }
    }
}

async fn collect_events(services: &Services, store: &LazyStore) {
    let mut is_enabled = true;
    loop {
        let mut unsaved = services.take_unsaved_calls().await;
        if let Some(ami) = services.ami()
            && let Ok(settings) = ami.send(Action::new("CoreSettings")).await
        {
            is_enabled = settings.get("CoreCDRenabled") != "No";
        }
        // Without a store, no call is in progress there.
        unsaved.retain(|entry| match entry {
            Unsaved::Interrupted => store.path.exists(),
            Unsaved::Fact(..) => is_enabled,
            Unsaved::Wait(_) => true,
        });
        if let Some(Unsaved::Fact(first, _)) = unsaved.iter().find(|entry| matches!(entry, Unsaved::Fact(..))) {
            services.clock.protect((first.at_ms / 1_000) as i64);
        }
        let events = Arc::new(details::entries(unsaved));
        while !events.is_empty() && !store.append(events.clone()).await {
            sleep(RETRY).await;
        }
        sleep(EVENTS_EVERY).await;
    }
}

async fn receive(services: &Services, queue: mpsc::Sender<Entry>, received: &Notify, arrived: &Notify) {
    loop {
        let mut events = services.connected_for_cdr().await.events(&["Cdr", "UserEvent"]);
        while let Some(event) = events.recv().await {
            received.notify_one();
            let entry = match (event.event(), event.get("UserEvent")) {
                ("Cdr", _) => new_record(services, &event),
                (_, "FedCall") => arrival(services.port.here(), &event).inspect(|_| arrived.notify_one()),
                _ => continue,
            };
            match entry.map(|entry| queue.try_send(entry)) {
                Some(Ok(())) => {}
                Some(Err(_)) => tracing::warn!("dropped a call record: the store cannot be written"),
                None => tracing::warn!("ignored an incomplete call record; `fed-node doctor` checks the stanzas"),
            }
        }
    }
}

/// The header's value, unless it is absent or repeated.
///
/// Asterisk does not escape line breaks in dialled text. Requiring more headers than fit into an extension, each exactly
/// once, keeps a caller from forging an event.
fn only<'a>(event: &'a Packet, header: &str) -> Option<&'a str> {
    let mut values = event.all(header);
    values.next().filter(|_| values.next().is_none())
}

fn arrival(here: NodeId, event: &Packet) -> Option<Entry> {
    only(event, "Channel").filter(|name| channel::is_between_nodes(name))?;
    Some(Entry::Arrival {
        local_id: channel::call_id(here, only(event, "Uniqueid")?),
        call_id: present(only(event, "FedCall")?)?.to_owned(),
    })
}

/// The record of a call that has ended. Asterisk dated it, possibly by a wrong clock that this node never read.
fn new_record(services: &Services, event: &Packet) -> Option<Entry> {
    let entry = record(services.port.here(), &services.port.local().view(), event)?;
    if let Entry::Record { started, .. } = entry {
        services.clock.protect(started);
    }
    Some(entry)
}

fn record(here: NodeId, view: &MapView<'_>, event: &Packet) -> Option<Entry> {
    let text = |header: &str| only(event, header);
    let seconds = |header: &str| text(header)?.split('.').next()?.parse::<i64>().ok();
    let (caller, callee, unique_id) = (text("Channel")?, text("DestinationChannel")?, text("UniqueID")?);
    Some(Entry::Record {
        own_id: channel::call_id(here, unique_id),
        linked_id: channel::call_id(here, text("FedLinkedId")?),
        started: seconds("FedStart")?,
        is_repeat: channel::is_inner(caller) || fed_ari::ami::text::resumed_call(unique_id).is_some(),
        details: row![
            Some(seconds("FedAnswer")?).filter(|answered| *answered > 0),
            seconds("FedEnd")?,
            seconds("Duration")?,
            seconds("BillableSeconds")?,
            text("Disposition")?,
            redacted(text("Source")?),
            channel::caller_name(text("CallerID")?),
            channel::device(view, caller),
            redacted(text("FedDialled")?).filter(|_| !channel::is_between_nodes(caller)),
            channel::device(view, callee),
            present(text("DestinationContext")?),
            redacted(text("Destination")?),
            present(text("LastApplication")?),
            redacted(caller),
            redacted(callee),
            unique_id,
            present(text("AccountCode")?),
            present(text("UserField")?),
        ],
    })
}

async fn write(store: &LazyStore, mut backlog: mpsc::Receiver<Entry>, arrived: &Notify) {
    let mut received = Vec::new();
    while backlog.recv_many(&mut received, 1_000).await > 0 {
        let batch = Arc::new(std::mem::take(&mut received));
        while !store.append(batch.clone()).await {
            // Gives the administrator time to free space or replace the file.
            sleep(RETRY).await;
        }
        // Asterisk saves a copy of each record, but an arrival would be lost if this node stopped.
        if backlog.is_empty() {
            let _ = timeout(RECORDS_EVERY, arrived.notified()).await;
        }
    }
}

async fn prune(services: &Services, store: &LazyStore) {
    loop {
        let mut pause = PRUNE_EVERY;
        if store.path.exists() {
            // A stale replica could have a shorter retention than the federation.
            let snapshot = services.port.linearizable(RETRY).await.ok();
            match snapshot.and_then(|snapshot| RETENTION_DAYS.read(&snapshot.view()).ok()) {
                None => pause = Duration::from_secs(1),
                Some(days) => {
                    let [records, arrivals] = [days.into(), ARRIVAL_DAYS].map(|days| services.clock.cutoff(days));
                    if store.with(move |store| store.prune(records, arrivals)).await == Some(true) {
                        pause = Duration::from_millis(200);
                    }
                }
            }
        }
        // Also spreads a large deletion over time, which leaves the disk to the Raft log.
        sleep(pause).await;
    }
}
