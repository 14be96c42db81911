//! Who belongs to the cluster: joining, changes of voters, addresses, placement and the feature level.

mod address;
mod admission;
pub(crate) mod audit;
mod change;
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

use std::sync::{Arc, OnceLock};

use fed_core::machine::Machine;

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
    /// Held while this node changes the membership as the leader.
    changing: tokio::sync::Mutex<Written>,
    pub(crate) doorkeeper: OnceLock<Arc<dyn Doorkeeper>>,
    pub(crate) scribe: OnceLock<Arc<dyn Scribe>>,
    pub(crate) zone_of: OnceLock<ZoneOf>,
}

impl<M: Machine> Members<M> {
    pub(crate) fn new(engine: &Arc<Engine<M>>, reads: &Arc<Reads<M>>, advertise: String) -> Self {
        Self {
            engine: engine.clone(),
            reads: reads.clone(),
            advertise,
            process: chance::draw_u64() | 1,
            changing: Default::default(),
            doorkeeper: OnceLock::new(),
            scribe: OnceLock::new(),
            zone_of: OnceLock::new(),
        }
    }
}
