//! Publishes the device states that something in this Asterisk reads, and follows the calls behind them.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, UNIX_EPOCH},
};

use fed_core::{
    event::Change,
    features::{desk::DeskLogin, home::HomeNumber},
    ids::{DeviceId, Number},
    kinds::{FeatureCodes, Group, Kind, ParkingLot, Queue, RecordChange, Schedule, UserOptions, VoiceMessage},
    kv::StoreError,
    map::MapView,
    presence::{Lamp, Slot},
    route::resolve,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{Fault, Services, dirty::Dirty, local_time, presence::Presence, publisher::Account, readers};
use crate::ami::{Action, Ami};

/// Every other state outranks this one, so publishing it withdraws ours.
const NO_STATE: &str = "UNKNOWN";

/// How many names of a large change are published before the lamps of calls get their turn again.
const BULK_ROUND: usize = 16;

/// A device state in Asterisk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Name {
    /// `Fed:<name>`: the whole state of a number, user, device, parking slot or feature code.
    Fed(String),
    /// `PJSIP/<device>`: the device's calls at other nodes, which Asterisk merges with its own.
    Endpoint(DeviceId),
}

impl Name {
    pub(super) fn parse(device: &str) -> Option<Self> {
        if let Some(name) = device.strip_prefix("Fed:") {
            return Some(Self::Fed(Number::new(name).ok()?.into()));
        }
        let (driver, id) = device.split_once('/')?;
        let id = DeviceId::new(id).ok().filter(|_| driver.eq_ignore_ascii_case("PJSIP"));
        id.map(Self::Endpoint)
    }

    /// Whether the map has what it names.
    pub(super) fn exists(&self, view: &MapView<'_>) -> Result<bool, StoreError> {
        Ok(match self {
            Self::Fed(name) => {
                resolve(view, name)?.is_some()
                    || HomeNumber::of(view, name)?.is_some()
                    || Slot::named(view, name)?.is_some()
                    || Lamp::of_code(view, name, local_time)?.is_some()
            }
            Self::Endpoint(id) => view.device(id)?.is_some(),
        })
    }

    /// The devices whose calls it shows.
    fn devices(&self, view: &MapView<'_>) -> Result<Vec<DeviceId>, StoreError> {
        match self {
            Self::Fed(name) => Lamp::devices_of(view, name),
            // Endpoints that are not in the map may share a name across servers without being the same phone.
            Self::Endpoint(id) => Ok(Vec::from_iter(self.exists(view)?.then(|| id.clone()))),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fed(name) => write!(out, "Fed:{name}"),
            Self::Endpoint(id) => write!(out, "PJSIP/{id}"),
        }
    }
}

/// Why a name is watched.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reader {
    /// A service of fed-node, for as long as the process runs.
    Service,
    Hint,
    Queue,
    Dialplan,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Stale {
    Device(DeviceId),
    Name(Name),
    AllNames,
}

struct Watch {
    since: Instant,
    readers: BTreeSet<Reader>,
    /// The devices for which it counts as a reader in the presence table.
    devices: Vec<DeviceId>,
    /// Whether it is a feature code, whose state depends on records or on the time of day.
    is_code: bool,
}

/// The watched names, and what has to be recomputed.
#[derive(Default)]
pub(super) struct BusyLamps {
    watched: Mutex<BTreeMap<Name, Watch>>,
    stale: Dirty<Stale>,
    may_select: AtomicBool,
}

impl Presence {
    /// Replaces the names of one reader, and returns those that are no longer watched.
    pub(super) fn set_watched(&self, reader: Reader, names: &BTreeSet<Name>) -> Vec<Name> {
        let lamps = &self.busy_lamps;
        names.iter().for_each(|name| lamps.watch(reader, name));
        let is_unread = |name: &Name, watch: &mut Watch| {
            !names.contains(name) && watch.readers.remove(&reader) && watch.readers.is_empty()
        };
        let forgotten: Vec<_> = lamps.watched.lock().extract_if(.., is_unread).collect();
        let release = |(name, watch): (Name, Watch)| {
            self.replace_reader(&watch.devices, &[]);
            lamps.name_changed(name.clone());
            name
        };
        forgotten.into_iter().map(release).collect()
    }
}

impl BusyLamps {
    pub(super) fn allow_selection(&self) {
        self.may_select.store(true, Ordering::Relaxed);
    }

    pub(super) fn watch(&self, reader: Reader, name: &Name) {
        let mut watched = self.watched.lock();
        let watch = watched.entry(name.clone()).or_insert_with(|| {
            self.name_changed(name.clone());
            Watch {
                since: Instant::now(),
                readers: BTreeSet::new(),
                devices: Vec::new(),
                is_code: false,
            }
        });
        watch.readers.insert(reader);
    }

    pub(super) fn since(&self, name: &Name) -> Option<Instant> {
        self.watched.lock().get(name).map(|watch| watch.since)
    }

    pub(super) fn name_changed(&self, name: Name) {
        self.stale.mark(Stale::Name(name));
    }

    pub(super) fn device_changed(&self, device: DeviceId) {
        self.stale.mark(Stale::Device(device));
    }

    pub(super) fn refresh_all(&self) {
        self.stale.mark(Stale::AllNames);
    }

    fn refresh_codes(&self) {
        let watched = self.watched.lock();
        let codes = watched.iter().filter(|(_, watch)| watch.is_code);
        codes.for_each(|(name, _)| self.name_changed(name.clone()));
    }

    pub(super) fn map_changed(&self, change: &Change) {
        match change {
            _ if self.watched.lock().is_empty() => {}
            Change::Bound { binding } | Change::Unbound { binding, .. } => self.device_changed(binding.device.clone()),
            // The event does not say which names led to the user before.
            Change::UserPut { .. } | Change::UserDeleted { .. } => self.refresh_all(),
            Change::DevicePut { .. } | Change::DeviceDeleted { .. } => self.refresh_all(),
            _ => match RecordChange::of(change).map(|change| change.record.kind) {
                Some(
                    ParkingLot::NAME
                    | Schedule::NAME
                    | FeatureCodes::NAME
                    | DeskLogin::NAME
                    | Queue::NAME
                    | Group::NAME,
                ) => self.refresh_all(),
                Some(UserOptions::NAME | VoiceMessage::NAME) => self.refresh_codes(),
                _ => {}
            },
        }
    }
}

/// Runs until the connection ends.
pub(super) async fn run(services: &Services, ami: &Ami, account: &Account<'_>) -> Result<(), Fault> {
    /// Without this task nothing keeps the readers current, so the node follows every device.
    struct Selection<'a>(&'a Presence);
    impl Drop for Selection<'_> {
        fn drop(&mut self) {
            self.0.set_selective(false);
        }
    }
    // Starts again at once if the dialplan changes whether it reads every device: lamps and queues wait meanwhile.
    loop {
        let _selection = Selection(&services.presence);
        let readers = readers::Readers::list(services, ami).await?;
        let is_selective = !readers.reads_all && services.presence.busy_lamps.may_select.load(Ordering::Relaxed);
        tokio::select! {
            result = readers.follow(services, ami) => result?,
            result = publish(services, ami, account, is_selective) => result?,
            result = follow_clock(services) => result?,
        }
    }
}

/// Recomputes the night switches at the start of each minute.
async fn follow_clock(services: &Services) -> Result<(), Fault> {
    let lamps = &services.presence.busy_lamps;
    loop {
        sleep(Duration::from_secs(60 - UNIX_EPOCH.elapsed()?.as_secs() % 60)).await;
        lamps.refresh_codes();
    }
}

/// Publishes every state, then the changes.
async fn publish(services: &Services, ami: &Ami, account: &Account<'_>, is_selective: bool) -> Result<(), Fault> {
    let lamps = &services.presence.busy_lamps;
    let mut publisher = account.publisher().await?;
    // A busy state may be left over from an earlier connection.
    let mut published = HashMap::new();
    for listed in ami.list(Action::new("DeviceStateList")).await? {
        let is_busy = ["INUSE", "RINGING", "RINGINUSE", "ONHOLD", "BUSY"].contains(&listed.get("State"));
        if let Some(name) = Name::parse(listed.get("Device")).filter(|name| is_busy || matches!(name, Name::Fed(_))) {
            lamps.name_changed(name.clone());
            published.insert(name, "");
        }
    }
    for device in services.presence.table.lock().active_devices() {
        lamps.device_changed(device.clone());
    }
    lamps.refresh_all();
    let mut backlog = BTreeSet::new();
    loop {
        let stale = match backlog.is_empty() {
            true => lamps.stale.take().await,
            false => lamps.stale.take_now(),
        };
        let mut states = Vec::new();
        for name in next_round(services, stale, &mut backlog)? {
            // Channels are tracked in the same task.
            tokio::task::coop::consume_budget().await;
            let state = state_of(services, &name, published.contains_key(&name), is_selective)?;
            states.extend(state.map(|state| (name, state)));
        }
        // Not before every reader is counted, or peers would withdraw calls that are still read.
        if backlog.is_empty() {
            services.presence.set_selective(is_selective);
        }
        for (name, state) in states {
            if published.get(&name).copied().unwrap_or(NO_STATE) != state {
                publisher.device_state(&name.to_string(), state).await?;
                published.insert(name, state);
            }
        }
    }
}

/// The state that Asterisk needs for a name, if any. Also brings the devices that the name reads up to date.
fn state_of(
    services: &Services,
    name: &Name,
    was_published: bool,
    is_selective: bool,
) -> Result<Option<&'static str>, StoreError> {
    let presence = &services.presence;
    let mut watched = presence.busy_lamps.watched.lock();
    let mut watch = watched.get_mut(name);
    if let (Name::Fed(name), Some(_)) = (name, &watch) {
        services.port.follow(name);
    }
    let snapshot = services.port.local();
    let view = snapshot.view();
    if let Some(watch) = &mut watch {
        let devices = name.devices(&view)?;
        presence.replace_reader(&std::mem::replace(&mut watch.devices, devices), &watch.devices);
    }
    let lamp = match (name, watch) {
        (Name::Endpoint(_), None) if is_selective => return Ok(Some(NO_STATE)),
        (Name::Endpoint(id), _) => {
            let mut calls = presence.table.lock().calls(&name.devices(&view)?);
            calls.retain(|call| call.node != services.port.here());
            return Ok(Some(Lamp::of_device(&view, id, &calls)?.map_or(NO_STATE, Lamp::as_str)));
        }
        // Asterisk shows a name without a state as unavailable, and would cache a published one forever.
        (Name::Fed(text), Some(watch)) if was_published || name.exists(&view)? => {
            let of_code = Lamp::of_code(&view, text, local_time)?;
            watch.is_code |= of_code.is_some();
            of_code.map_or_else(|| Lamp::of_name(&view, &presence.table.lock(), text), Ok)?
        }
        (Name::Fed(_), _) => return Ok(None),
    };
    Ok(Some(lamp.as_str()))
}

/// The names to recompute now: those of changed devices, and a few from `backlog`, which gets all other stale names.
fn next_round(
    services: &Services,
    stale: BTreeSet<Stale>,
    backlog: &mut BTreeSet<Name>,
) -> Result<BTreeSet<Name>, StoreError> {
    let snapshot = services.port.local();
    let (view, mut names) = (snapshot.view(), BTreeSet::new());
    for item in stale {
        match item {
            Stale::Name(name) => backlog.extend([name]),
            Stale::AllNames => backlog.extend(services.presence.busy_lamps.watched.lock().keys().cloned()),
            Stale::Device(id) => {
                if let Some(user) = view.user_at_id(&id)?
                    && let Some(user) = view.user(&user)?
                {
                    let numbers = user.value.numbers.into_iter().map(String::from);
                    names.extend(numbers.chain([id.to_string(), user.value.id.into()]).map(Name::Fed));
                }
                names.insert(Name::Endpoint(id));
            }
        }
    }
    names.extend(std::iter::from_fn(|| backlog.pop_first()).take(BULK_ROUND));
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

    #[test]
    fn the_lamp_of_a_call_does_not_wait_for_five_hundred_new_ones() {
        let (office, mut backlog) = (Office::new(), BTreeSet::new());
        let mut round = |stale| next_round(&office.services, stale, &mut backlog).expect("readable");
        let mut done = round((0..500).map(|n| Stale::Name(Name::Fed(format!("0{n}")))).collect());
        assert_eq!(done.len(), BULK_ROUND);
        let second = round([Stale::Device(DeviceId::new("bob").expect("an id"))].into());
        assert!(second.contains(&Name::Fed("1002".to_owned())) && second.len() < 2 * BULK_ROUND);
        done.extend(
            second
                .into_iter()
                .chain((0..500 / BULK_ROUND).flat_map(|_| round(BTreeSet::new()))),
        );
        assert!((0..500).all(|n| done.contains(&Name::Fed(format!("0{n}")))));
    }

    mod fuzz {
        #[test]
        fn a_damaged_device_state_name_is_refused() {
            let corpus = [b"PJSIP/alice".to_vec()];
            crate::fuzzing::fuzz("device state name", &corpus, &["Fed:", "/", "&"], |bytes| {
                let text = String::from_utf8_lossy(bytes);
                super::Name::parse(&text).is_some()
            });
        }
    }
}
