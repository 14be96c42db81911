//! The host program's callbacks.

use std::sync::Arc;

use fed_machine::machine::Machine;

use super::start::Parts;
use crate::base::lifecycle::BeforeExit;
use crate::client::ask::{Answerer, Relay};
use crate::membership::audit::Scribe;
use crate::membership::join_policy::Doorkeeper;
use crate::membership::placement::ZoneOf;

/// The host program's callbacks, for [`Cluster::start_with`](crate::Cluster::start_with). All are optional, and are
/// dropped by [`Cluster::shutdown`](crate::Cluster::shutdown).
#[derive(Default)]
#[non_exhaustive]
pub struct Hooks {
    /// Decides who may join or change its address. Without one, anyone may over plaintext, and nobody may join with
    /// TLS. Give it to every node.
    pub join_policy: Option<Arc<dyn Doorkeeper>>,
    /// Records each change of the membership or leadership before this node makes it as the leader.
    pub membership_audit: Option<Arc<dyn Scribe>>,
    /// Reads a member's zone, so that the leader spreads the voters over the zones.
    pub zone_of: Option<ZoneOf>,
    /// Answers the [requests](crate::Cluster::ask) of other members.
    pub request_handler: Option<Answerer>,
    /// Answers the requests of disconnected learners whose certificates expired within the last 90 days. It should
    /// only issue certificates. Without one they are refused.
    pub renewal_handler: Option<Answerer>,
    /// Delivers requests for nodes that are not members.
    pub relay: Option<Relay>,
    /// Runs before a fatal error ends the process, for example to flush a log. Without one, the reason is printed to
    /// stderr.
    pub before_exit: Option<BeforeExit>,
}

impl std::fmt::Debug for Hooks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hooks").finish_non_exhaustive()
    }
}

impl<M: Machine> Parts<M> {
    pub(super) fn install(&self, hooks: Hooks) {
        self.members.doorkeeper.set("join_policy", hooks.join_policy);
        self.members.scribe.set("membership_audit", hooks.membership_audit);
        self.members.zone_of.set("zone_of", hooks.zone_of);
        self.requests.answerer.set("request_handler", hooks.request_handler);
        self.requests.renewer.set("renewal_handler", hooks.renewal_handler);
        self.requests.relay.set("relay", hooks.relay);
        self.engine.life.before_exit.set("before_exit", hooks.before_exit);
    }

    pub(super) fn clear_hooks(&self) {
        self.members.doorkeeper.clear();
        self.members.scribe.clear();
        self.requests.answerer.clear();
        self.requests.renewer.clear();
        self.requests.relay.clear();
        self.engine.life.before_exit.clear();
    }
}
