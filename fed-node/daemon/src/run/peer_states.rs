//! The state of every node, which the leader polls and the others fetch from it when it has changed.

use fed_ari::services::{PeerRequest, Senders};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fed_ari::router::Router;
use fed_ari::services::{PeerError, Services};
use fed_core::ids::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

const SERVICE: PeerRequest<u64, Option<(u64, States)>> = PeerRequest::new("peer-states", Senders::AllNodes);
const TIMEOUT: Duration = Duration::from_millis(700);

/// How often the states are polled and fetched.
pub(super) const INTERVAL: Duration = Duration::from_secs(3);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct PeerState {
    /// Whether the node had a session when it was polled.
    pub(super) session: bool,
    pub(super) answered: bool,
    /// Whether its Asterisk works, and what is wrong with it.
    pub(super) asterisk: Option<(bool, String)>,
    /// Its wall clock minus that of the node that holds this state.
    pub(super) clock_ahead_s: i32,
}

pub(super) type States = BTreeMap<NodeId, PeerState>;

/// States with a random version.
type Versioned = (u64, Arc<States>);

pub(super) struct PeerStates {
    services: Arc<Services>,
    published: Arc<Mutex<Versioned>>,
    fetched: Mutex<Versioned>,
}

impl PeerStates {
    pub(super) fn serve(services: &Arc<Services>) -> Self {
        let published = Arc::<Mutex<Versioned>>::default();
        let served = published.clone();
        services.peers.handle(SERVICE, move |_, known: u64| {
            let (version, states) = served.lock().clone();
            std::future::ready(Ok((version != known).then(|| (version, States::clone(&states)))))
        });
        Self {
            services: services.clone(),
            published,
            fetched: Mutex::default(),
        }
    }

    /// Makes these the states that this node reports and routes by. Returns whether they have changed.
    pub(super) fn publish(&self, states: &States, router: &Router) -> bool {
        let mut published = self.published.lock();
        let changed = *published.1 != *states;
        if changed {
            *published = (rand::random(), Arc::new(states.clone()));
            states
                .iter()
                .for_each(|(id, state)| router.set_clock_ahead(*id, state.clock_ahead_s));
        }
        changed
    }

    /// The leader's states, with clocks relative to this node's.
    pub(super) async fn fetch(&self, leader: NodeId) -> Result<Arc<States>, PeerError> {
        let known = self.fetched.lock().0;
        let reply: Option<(u64, States)> = self.services.peers.ask(leader, SERVICE, &known, TIMEOUT).await?;
        if let Some((version, mut states)) = reply {
            let own = states
                .get(&self.services.port.here())
                .map_or(0, |own| own.clock_ahead_s);
            states.entry(leader).or_default();
            for state in states.values_mut() {
                state.clock_ahead_s = state.clock_ahead_s.saturating_sub(own);
            }
            *self.fetched.lock() = (version, Arc::new(states));
        }
        Ok(self.fetched.lock().1.clone())
    }
}
