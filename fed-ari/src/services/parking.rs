//! Assigns parking slots across the federation, and finds parked calls.
//!
//! A call stays at the server where it was parked, and its slot shows in presence. Until it does, the live node with
//! the lowest id reserves the slot. The two sides of a partition may fill the same slot; neither call is lost.

use std::{
    collections::HashMap,
    future::ready,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use fed_core::presence::Slot;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::Services;
use crate::router::{Handler, Session};

const SERVICE: &str = "parking";
const RESERVATION: Duration = Duration::from_secs(5);
const PEER_TIMEOUT: Duration = Duration::from_millis(800);

/// For all peers together. The dialplan waits three seconds.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Slots that were assigned but do not show in presence yet.
#[derive(Default)]
pub(super) struct Reservations(Mutex<HashMap<u32, Instant>>);

impl Reservations {
    pub(super) fn release(&self, slot: u32) {
        self.0.lock().remove(&slot);
    }
}

/// Handles the query `parking`, whose parameter is `park` or `retrieve`.
pub(super) struct Parking(Arc<Services>);

impl Parking {
    /// Also serves the reservations of other nodes.
    pub(super) fn start(services: &Arc<Services>) -> Self {
        let arbiter = Self(Arc::clone(services));
        services.peers.serve_json(SERVICE, move |_, slots: Vec<u32>| {
            ready(Ok(arbiter.reserve_here(&slots)))
        });
        Self(Arc::clone(services))
    }

    fn is_free(&self, slot: u32) -> bool {
        self.0.presence.table.lock().parked_at(slot).is_none()
    }

    fn reserve_here(&self, slots: &[u32]) -> Option<u32> {
        let mut reserved = self.0.presence.reservations.0.lock();
        reserved.retain(|_, since| since.elapsed() < RESERVATION);
        let slot = slots
            .iter()
            .copied()
            .find(|slot| !reserved.contains_key(slot) && self.is_free(*slot))?;
        reserved.insert(slot, Instant::now());
        Some(slot)
    }

    /// Reserves the first free slot at the first node that answers.
    async fn reserve(&self, slots: &[Slot]) -> Option<Slot> {
        // Without AMI the call could never be found again.
        self.0.ami()?;
        let free: Vec<u32> = slots
            .iter()
            .map(|slot| slot.number)
            .filter(|slot| self.is_free(*slot))
            .collect();
        let ask = async {
            for node in self.0.live_nodes() {
                if let Ok(slot) = self.0.peers.request_json(node, SERVICE, &free, PEER_TIMEOUT).await {
                    return slot;
                }
            }
            self.reserve_here(&free)
        };
        let number: Option<u32> = timeout(TIMEOUT, ask).await.unwrap_or_else(|_| self.reserve_here(&free));
        slots.iter().copied().find(|slot| Some(slot.number) == number)
    }
}

#[async_trait]
impl Handler for Parking {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let dialled = session.argument().to_owned();
        if session.parameter(0) == "retrieve" {
            let node = dialled
                .parse()
                .ok()
                .and_then(|slot| self.0.presence.table.lock().parked_at(slot));
            let Some(node) = node else { return Ok(()) };
            return session.send_to(node, "fed-park", &dialled).await;
        }
        let slots = match dialled.as_str() {
            "" => Slot::of_user(&self.0.port.local().view(), session.user().as_ref()),
            slot => Slot::named(&self.0.port.local().view(), slot).map(Vec::from_iter),
        };
        let Some(slot) = self.reserve(&slots.map_err(io::Error::other)?).await else {
            return Ok(());
        };
        session.set("FED_PARK_TIME", &slot.return_after.to_string()).await?;
        session.set("PARKINGEXTEN", &slot.number.to_string()).await
    }
}
