//! Read-only SQL over the map and over every server's own data.
//!
//! SQLite runs in [`worker`] processes. The node that a client asks is the coordinator: its [`driver`] feeds the worker
//! from the local replica, and has the nodes run statements over their own rows ([`gather`]).

mod catalog;
pub(super) mod cdr;
mod channel;
mod driver;
mod gather;
mod live;
mod methods;
mod pool;
mod protocol;
mod replicated;
pub mod worker;

use std::sync::{Arc, Weak};

use fed_ari::services::Services;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

pub(crate) use catalog::row;
pub(crate) use catalog::{Column, LiveTable};
pub(crate) use cdr::handover::hand_over as hand_over_call_records;
pub(crate) use channel::{redacted, unescaped};
pub(crate) use live::is_idle_without_ami;
pub use live::list as list_over_ami;
pub(crate) use protocol::Row;

use self::pool::Pool;
use super::NodeView;
use fed_node_base::config::Config;

/// What the queries at one node share.
pub(crate) struct Sql {
    services: Arc<Services>,
    name: String,
    has_asterisk: bool,
    /// Separate from `mappers`, because a coordinator waits for those.
    coordinators: Pool,
    mappers: Pool,
    /// Held while Asterisk lists a table, so that other AMI actions wait for one listing at most.
    listing: Arc<Mutex<()>>,
}

impl Sql {
    pub(crate) fn new(services: &Arc<Services>, config: &Config) -> Arc<Self> {
        Arc::new(Self {
            services: services.clone(),
            name: config.node.name.clone(),
            has_asterisk: config.asterisk.enabled,
            coordinators: Pool::default(),
            mappers: Pool::default(),
            listing: Arc::default(),
        })
    }

    /// Keeps call records and serves the statements of other nodes. Without a `member`, they cannot read the map.
    pub(crate) fn start(self: Arc<Self>, member: Weak<NodeView>, tasks: &mut JoinSet<()>) {
        gather::serve(&self, member);
        tasks.spawn(async move {
            let records = cdr::run(&self.services);
            tokio::join!(records, self.coordinators.retire_idle(), self.mappers.retire_idle());
        });
    }
}
