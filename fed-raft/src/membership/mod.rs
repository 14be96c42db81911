//! Who belongs to the cluster: joining, changes of voters, addresses, placement and the feature level.

mod address;
mod admission;
pub(crate) mod audit;
mod change;
pub(crate) mod discovery;
pub(crate) mod exclusion;
mod feature_level;
pub(crate) mod join;
pub(crate) mod join_policy;
mod lag;
mod leader;
pub(crate) mod order;
pub(crate) mod placement;
mod reach;
pub(crate) mod tolerance;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use fed_machine::machine::Machine;

use crate::base::hook::Hook;
use crate::client::read::Reads;
use crate::consensus::Engine;
use crate::platform::chance;
use audit::{Scribe, Written};
pub(crate) use change::Changed;
use join_policy::Doorkeeper;
pub(crate) use leader::Led;
pub(crate) use order::{Asked, Change, Order};
use placement::ZoneOf;

/// Changes the membership, at the leader or through it.
pub(crate) struct Members<M: Machine> {
    engine: Arc<Engine<M>>,
    reads: Arc<Reads<M>>,
    /// The address at which peers reach this node.
    advertise: String,
    /// Random for each start, so that two processes on copies of one folder differ.
    pub(crate) process: u64,
    /// The addresses that members have named since the last search.
    announced: parking_lot::Mutex<BTreeMap<u64, String>>,
    /// A peer knows this node under another address.
    is_displaced: AtomicBool,
    /// Held while this node changes the membership as the leader.
    changing: tokio::sync::Mutex<Written>,
    pub(crate) doorkeeper: Hook<Arc<dyn Doorkeeper>>,
    pub(crate) scribe: Hook<Arc<dyn Scribe>>,
    pub(crate) zone_of: Hook<ZoneOf>,
}

impl<M: Machine> Members<M> {
    pub(crate) fn new(engine: &Arc<Engine<M>>, reads: &Arc<Reads<M>>, advertise: String) -> Self {
        Self {
            engine: engine.clone(),
            reads: reads.clone(),
            advertise,
            process: chance::draw_u64() | 1,
            announced: Default::default(),
            is_displaced: AtomicBool::new(false),
            changing: Default::default(),
            doorkeeper: Hook::default(),
            scribe: Hook::default(),
            zone_of: Hook::default(),
        }
    }
}
