//! Tells the state machines when a floating address, or a binding on one, has changed hands.

use std::{collections::BTreeSet, convert::Infallible, sync::Arc, time::Duration};

use fed_core::{event::Change, features::floating::FloatingAddress, ids::DeviceId, kv::StoreError, map::MapView};
use tokio::{task::coop::consume_budget, time::sleep};

use super::{state::Input, worker::Registrations};
use crate::{
    bridge::blocking,
    port::MapEvent,
    runtime::floating::{Hold, Holdings},
};

const RETRY: Duration = Duration::from_secs(1);

impl Registrations {
    /// Runs for the lifetime of a link.
    pub(crate) async fn follow_addresses(self: &Arc<Self>) -> Infallible {
        let services = self.router.attached().await;
        let (floating, here) = (&services.floating, self.port.here());
        let (mut holdings, mut wanted) = (floating.holdings.subscribe(), floating.wanted.subscribe());
        let matters = move |change: &Change| match change {
            Change::Bound { binding } => {
                binding.node != here && FloatingAddress::of_contact(binding.contact.as_str()).is_some()
            }
            change => matches!(change, Change::SessionEnded { .. }),
        };
        loop {
            let (current, snapshot) = (Arc::clone(&holdings.borrow_and_update()), self.port.local());
            if !current.has_addresses() && self.queue().floating_devices().is_empty() {
                // The sender outlives the link.
                let _ = holdings.changed().await;
                continue;
            }
            let mut changes = self.port.watch_only(snapshot.revision, Box::new(matters));
            let held = Arc::clone(&current);
            let bound = blocking::run(move || bound_elsewhere(&snapshot.view(), &held, here)).await;
            let is_read = bound.is_ok();
            let mut devices = bound.unwrap_or_default();
            devices.extend(self.queue().floating_devices());
            devices.extend(floating.unplaced.borrow().iter().cloned());
            loop {
                for device in devices {
                    self.feed(&device, Input::Holdings);
                    consume_budget().await;
                }
                let needs_retry = !is_read || !floating.unplaced.borrow().is_empty();
                devices = tokio::select! {
                    _ = holdings.changed() => break,
                    _ = wanted.changed() => {
                        let mut taken = BTreeSet::new();
                        floating.wanted.send_if_modified(|wanted| {
                            taken = std::mem::take(wanted);
                            false
                        });
                        taken
                    }
                    () = sleep(RETRY), if needs_retry => match is_read {
                        true => self.queue().failed_takeovers(),
                        false => break,
                    },
                    event = changes.next() => match event {
                        MapEvent::Changes { changes, .. } => match affected(changes, &current) {
                            Some(devices) => devices,
                            None => break,
                        },
                        MapEvent::Compacted => break,
                        MapEvent::Stopped => std::future::pending().await,
                    },
                };
            }
        }
    }
}

/// `None` if that may be any device.
fn affected(changes: Vec<Change>, holdings: &Holdings) -> Option<BTreeSet<DeviceId>> {
    let mut devices = BTreeSet::new();
    for change in changes {
        match change {
            Change::Bound { binding } if matches!(holdings.of(&binding.contact), Hold::Held(_)) => {
                devices.insert(binding.device);
            }
            Change::SessionEnded { .. } if holdings.held().next().is_some() => return None,
            _ => {}
        }
    }
    Some(devices)
}

/// The devices with a binding at another node on an address that this one holds.
fn bound_elsewhere(
    view: &MapView<'_>,
    holdings: &Holdings,
    here: fed_core::ids::NodeId,
) -> Result<BTreeSet<DeviceId>, StoreError> {
    let mut devices = BTreeSet::new();
    for node in view.nodes()? {
        if node.value.id != here && holdings.held().next().is_some() {
            let bindings = view.bindings_at(node.value.id)?.into_iter().map(|record| record.value);
            let held = bindings.filter(|binding| matches!(holdings.of(&binding.contact), Hold::Held(_)));
            devices.extend(held.map(|binding| binding.device));
        }
    }
    Ok(devices)
}
