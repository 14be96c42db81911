//! Publishes device states: `Fed:<name>` for each watched name, and `PJSIP/<device>` for calls at other nodes.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::{Duration, UNIX_EPOCH},
};

use fed_core::{
    event::Change,
    ids::DeviceId,
    kinds::{FeatureCodes, Kind, ParkingLot, RecordChange, Schedule},
    kv::StoreError,
    map::MapView,
    presence::{Lamp, Slot},
    route::resolve,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{Fault, Services, dirty::Dirty, hints, local_time, publisher::Account};
use crate::ami::{Action, Ami};

pub(super) const PREFIX: &str = "Fed:";

/// Every other state outranks this one, so publishing it withdraws ours.
const NO_STATE: &str = "UNKNOWN";

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Stale {
    Device(DeviceId),
    Name(String),
    AllNames,
}

struct Watch {
    since: Instant,
    /// Whether a service needs the name, with or without a hint.
    is_pinned: bool,
    /// Whether its state depends on the time of day.
    is_timed: bool,
}

/// The watched names, and what has to be recomputed.
#[derive(Default)]
pub(super) struct BusyLamps {
    watched: Mutex<BTreeMap<String, Watch>>,
    stale: Dirty<Stale>,
}

impl BusyLamps {
    /// Watches a name for good.
    pub(super) fn watch(&self, name: &str) {
        self.add(name, true);
    }

    /// Watches a name while it has a hint.
    pub(super) fn subscribe(&self, name: &str) {
        self.add(name, false);
    }

    /// Replaces the names that have a hint, and returns those that are no longer watched.
    pub(super) fn set_subscribed(&self, names: &BTreeSet<String>) -> Vec<String> {
        for name in names {
            self.subscribe(name);
        }
        let mut watched = self.watched.lock();
        let forgotten = watched.extract_if(.., |name, watch| !watch.is_pinned && !names.contains(name));
        forgotten.map(|(name, _)| name).collect()
    }

    pub(super) fn since(&self, name: &str) -> Option<Instant> {
        self.watched.lock().get(name).map(|watch| watch.since)
    }

    fn add(&self, name: &str, is_pinned: bool) {
        let mut watched = self.watched.lock();
        if let Some(watch) = watched.get_mut(name) {
            watch.is_pinned |= is_pinned;
            return;
        }
        let since = Instant::now();
        watched.insert(
            name.to_owned(),
            Watch {
                since,
                is_pinned,
                is_timed: false,
            },
        );
        self.name_changed(name.to_owned());
    }

    pub(super) fn name_changed(&self, name: String) {
        self.stale.mark(Stale::Name(name));
    }

    pub(super) fn device_changed(&self, device: DeviceId) {
        self.stale.mark(Stale::Device(device));
    }

    pub(super) fn refresh_all(&self) {
        self.stale.mark(Stale::AllNames);
    }

    pub(super) fn map_changed(&self, change: &Change) {
        match change {
            _ if self.watched.lock().is_empty() => {}
            Change::Bound { binding } | Change::Unbound { binding, .. } => self.device_changed(binding.device.clone()),
            // The event does not say which names led to the user before.
            Change::UserPut { .. } | Change::UserDeleted { .. } => self.refresh_all(),
            Change::DevicePut { .. } | Change::DeviceDeleted { .. } => self.refresh_all(),
            _ if RecordChange::of(change).is_some_and(|change| {
                [ParkingLot::NAME, Schedule::NAME, FeatureCodes::NAME].contains(&change.record.kind)
            }) =>
            {
                self.refresh_all()
            }
            _ => {}
        }
    }
}

/// Whether a name is that of a number, user, device, parking slot or night switch.
pub(super) fn exists(view: &MapView<'_>, name: &str) -> Result<bool, StoreError> {
    Ok(resolve(view, name)?.is_some()
        || Slot::named(view, name)?.is_some()
        || Schedule::lamp(view, name, local_time)?.is_some())
}

/// Runs until the connection ends.
pub(super) async fn run(services: &Services, ami: &Ami, account: &Account<'_>) -> Result<(), Fault> {
    tokio::try_join!(
        hints::follow(services, ami),
        publish(services, ami, account),
        follow_clock(services)
    )
    .map(drop)
}

/// Recomputes the night switches at the start of each minute.
async fn follow_clock(services: &Services) -> Result<(), Fault> {
    let lamps = &services.presence.busy_lamps;
    loop {
        sleep(Duration::from_secs(60 - UNIX_EPOCH.elapsed()?.as_secs() % 60)).await;
        let watched = lamps.watched.lock();
        let timed = watched.iter().filter(|(_, watch)| watch.is_timed);
        timed.for_each(|(name, _)| lamps.name_changed(name.clone()));
    }
}

/// Publishes every state, then the changes.
async fn publish(services: &Services, ami: &Ami, account: &Account<'_>) -> Result<(), Fault> {
    let lamps = &services.presence.busy_lamps;
    let mut publisher = account.publisher().await?;
    // A busy state may be left over from an earlier connection.
    let mut published = HashMap::new();
    for listed in ami.list(Action::new("DeviceStateList")).await? {
        if let Some(Ok(device)) = listed.get("Device").strip_prefix("PJSIP/").map(DeviceId::new)
            && ["INUSE", "RINGING", "RINGINUSE", "ONHOLD", "BUSY"].contains(&listed.get("State"))
        {
            published.insert(listed.get("Device").to_owned(), "");
            lamps.device_changed(device);
        } else if listed.get("Device").starts_with(PREFIX) {
            published.insert(listed.get("Device").to_owned(), "");
        }
    }
    for device in services.presence.table.lock().active_devices() {
        lamps.device_changed(device.clone());
    }
    lamps.refresh_all();
    loop {
        let (names, remote) = affected(services, lamps.stale.take().await)?;
        let mut states = Vec::new();
        for name in names {
            // Channels are tracked in the same task.
            tokio::task::coop::consume_budget().await;
            let device = format!("{PREFIX}{name}");
            let state = state_of(services, &name, published.contains_key(&device))?;
            states.extend(state.map(|state| (device, state)));
        }
        for (device, state) in states.into_iter().chain(remote) {
            if published.get(&device).copied().unwrap_or(NO_STATE) != state {
                publisher.device_state(&device, state).await?;
                published.insert(device, state);
            }
        }
    }
}

/// The state of a name, if it is watched and Asterisk needs one.
fn state_of(services: &Services, name: &str, was_published: bool) -> Result<Option<&'static str>, StoreError> {
    if !services.presence.busy_lamps.watched.lock().contains_key(name) {
        return Ok(None);
    }
    services.port.follow(name);
    let snapshot = services.port.local();
    // Asterisk shows a name without a state as unavailable, and would cache a published one forever.
    if !was_published && !exists(&snapshot.view(), name)? {
        return Ok(None);
    }
    if let Some(lamp) = Schedule::lamp(&snapshot.view(), name, local_time)? {
        let mut watched = services.presence.busy_lamps.watched.lock();
        watched.entry(name.to_owned()).and_modify(|watch| watch.is_timed = true);
        return Ok(Some(lamp.as_str()));
    }
    let lamp = Lamp::of_name(&snapshot.view(), &services.presence.table.lock(), name)?;
    Ok(Some(lamp.as_str()))
}

/// An Asterisk device and its state.
type State = (String, &'static str);

/// The names whose state may have changed, and the current states of the affected `PJSIP/` devices.
fn affected(services: &Services, stale: BTreeSet<Stale>) -> Result<(BTreeSet<String>, Vec<State>), StoreError> {
    let snapshot = services.port.local();
    let (view, presence) = (snapshot.view(), &services.presence);
    let (mut names, mut remote) = (BTreeSet::new(), Vec::new());
    for item in stale {
        match item {
            Stale::Name(name) => names.extend([name]),
            Stale::AllNames => names.extend(presence.busy_lamps.watched.lock().keys().cloned()),
            Stale::Device(id) => {
                let mut calls = Vec::new();
                // Endpoints that are not in the map may share a name across servers without being the same phone.
                if let Some(device) = view.device(&id)?
                    && let Some(user) = view.user(&device.value.user)?
                {
                    names.extend([id.to_string(), user.value.id.into()]);
                    names.extend(user.value.numbers.into_iter().map(String::from));
                    calls = services.calls_of_device(&id);
                }
                calls.retain(|call| call.node != services.port.here());
                remote.push((
                    format!("PJSIP/{id}"),
                    Lamp::of_device(&view, &id, &calls)?.map_or(NO_STATE, Lamp::as_str),
                ));
            }
        }
    }
    Ok((names, remote))
}
