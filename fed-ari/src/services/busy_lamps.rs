//! Publishes device states: `Fed:<name>` for each watched name, and `PJSIP/<device>` for calls at other nodes.

use std::collections::{BTreeSet, HashMap};

use fed_core::{
    event::Change,
    ids::DeviceId,
    kinds::{Kind, ParkingLot, RecordChange},
    kv::StoreError,
    presence::Lamp,
};
use parking_lot::Mutex;

use super::{Fault, Services, dirty::Dirty, publisher::Account};
use crate::ami::{Action, Ami};

const PREFIX: &str = "Fed:";

/// Every other state outranks this one, so publishing it withdraws ours.
const NO_STATE: &str = "UNKNOWN";

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Stale {
    Device(DeviceId),
    Name(String),
    AllNames,
}

/// The watched names, and what has to be recomputed.
#[derive(Default)]
pub(super) struct BusyLamps {
    watched: Mutex<BTreeSet<String>>,
    stale: Dirty<Stale>,
}

impl BusyLamps {
    pub(super) fn watch(&self, name: &str) {
        if self.watched.lock().insert(name.to_owned()) {
            self.name_changed(name.to_owned());
        }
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
            _ if RecordChange::of(change).is_some_and(|change| change.record.kind == ParkingLot::NAME) => {
                self.refresh_all()
            }
            _ => {}
        }
    }

    /// Watches our devices in a hint such as `Fed:1001&Custom:x,CustomPresence:y`.
    fn watch_hint(&self, hint: &str) {
        let names = hint.split(['&', ',']).filter_map(|device| device.strip_prefix(PREFIX));
        names.for_each(|name| self.watch(name));
    }
}

/// Publishes every state, then the changes, until the connection ends.
pub(super) async fn run(services: &Services, ami: &Ami, account: &Account<'_>) -> Result<(), Fault> {
    let lamps = &services.presence.busy_lamps;
    let mut publisher = account.publisher().await?;
    // The first SUBSCRIBE for a name creates its hint, which raises this event.
    let mut hints = ami.events(&["ExtensionStatus"]);
    for hint in ami.list(Action::new("ExtensionStateList")).await? {
        lamps.watch_hint(hint.get("Hint"));
    }
    // A busy state may be left over from an earlier connection.
    let mut published = HashMap::new();
    for listed in ami.list(Action::new("DeviceStateList")).await? {
        if let Some(Ok(device)) = listed.get("Device").strip_prefix("PJSIP/").map(DeviceId::new)
            && ["INUSE", "RINGING", "RINGINUSE", "ONHOLD", "BUSY"].contains(&listed.get("State"))
        {
            published.insert(listed.get("Device").to_owned(), "");
            lamps.device_changed(device);
        }
    }
    for device in services.presence.table.lock().active_devices() {
        lamps.device_changed(device.clone());
    }
    lamps.refresh_all();
    loop {
        tokio::select! {
            Some(hint) = hints.recv() => lamps.watch_hint(hint.get("Hint")),
            stale = lamps.stale.take() => {
                for (device, state) in states(services, stale)? {
                    if published.get(&device).copied().unwrap_or(NO_STATE) != state {
                        publisher.device_state(&device, state).await?;
                        published.insert(device, state);
                    }
                }
            }
        }
    }
}

/// The current state of every Asterisk device that is affected.
fn states(services: &Services, stale: BTreeSet<Stale>) -> Result<Vec<(String, &'static str)>, StoreError> {
    let snapshot = services.port.local();
    let (view, presence) = (snapshot.view(), &services.presence);
    let (mut names, mut remote) = (BTreeSet::new(), Vec::new());
    for item in stale {
        match item {
            Stale::Name(name) => names.extend([name]),
            Stale::AllNames => names.extend(presence.busy_lamps.watched.lock().iter().cloned()),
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
                    Lamp::of_calls(&calls).map_or(NO_STATE, Lamp::as_str),
                ));
            }
        }
    }
    names.retain(|name| presence.busy_lamps.watched.lock().contains(name));
    let mut states = Vec::new();
    for name in names {
        services.port.follow(&name);
        let lamp = Lamp::of_name(&view, &presence.table.lock(), &name)?;
        states.push((format!("{PREFIX}{name}"), lamp.as_str()));
    }
    states.append(&mut remote);
    Ok(states)
}
