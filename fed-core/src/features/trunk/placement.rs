//! The nodes at which a trunk runs.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::ids::{NodeId, SessionId};
use crate::kinds::Trunk;
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::{Node, NodeState, Record};
use crate::services::CAPABILITY;

/// The federation's nodes and their sessions, as seen from one of them.
pub struct Servers {
    pub(crate) here: NodeId,
    nodes: Vec<(Node, Option<SessionId>)>,
}

/// Edge nodes get no secrets, and trunks are pushed over ARI.
fn can_run_trunks(node: &Node) -> bool {
    node.asterisk_version.is_some()
        && !crate::edge::is_edge(node)
        && !node.capabilities.iter().any(|name| name == "without_pjsip")
}

fn runs_everywhere(trunk: &Trunk) -> bool {
    trunk.node.is_empty() && trunk.zone.is_empty()
}

fn runs_at(trunk: &Trunk, node: &Node) -> bool {
    let in_zone = node.zone.as_ref().is_some_and(|zone| trunk.zone.contains(zone));
    can_run_trunks(node) && (runs_everywhere(trunk) || trunk.node.contains(&node.name) || in_zone)
}

/// Lower is better. A drained node is used only if no other can be.
fn fitness(node: &Node, session: Option<SessionId>) -> (bool, bool, bool) {
    let ready = node.capabilities.iter().any(|name| name == CAPABILITY);
    (session.is_none(), !ready, node.state == NodeState::Draining)
}

impl Servers {
    /// Reads them from the map.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn read(view: &MapView<'_>, here: NodeId) -> Result<Self, StoreError> {
        let mut nodes = Vec::new();
        for node in view.nodes()? {
            let session = view.session_of(node.value.id)?;
            nodes.push((node.value, session));
        }
        Ok(Self { here, nodes })
    }

    fn own(&self) -> Option<&Node> {
        self.nodes
            .iter()
            .map(|(node, _)| node)
            .find(|node| node.id == self.here)
    }

    fn of(&self, trunk: &Trunk) -> impl Iterator<Item = &(Node, Option<SessionId>)> {
        self.nodes
            .iter()
            .filter(move |(node, _)| !trunk.disabled && runs_at(trunk, node))
    }

    /// 0 for this node, 1 within its zone, otherwise 2.
    fn distance(&self, node: &Node) -> u8 {
        let same_zone = node.zone.is_some() && self.own().is_some_and(|own| own.zone == node.zone);
        if node.id == self.here {
            0
        } else {
            2 - u8::from(same_zone)
        }
    }

    /// Whether the trunk runs at this node, or would if it were not disabled.
    #[must_use]
    pub fn runs_here(&self, trunk: &Trunk) -> bool {
        self.own().is_some_and(|own| runs_at(trunk, own))
    }

    /// The node that registers the trunk, if it registers.
    ///
    /// It follows from the map alone, so a takeover needs no write. Sessions that are newer than the record come last,
    /// so a node that returns takes nothing back.
    #[must_use]
    pub fn owner(&self, id: &str, trunk: &Record<Trunk>) -> Option<NodeId> {
        let best = self.of(&trunk.value).min_by_key(|(node, session)| {
            let since = session.map_or(0, |session| session.0).max(trunk.created.0);
            (
                fitness(node, *session),
                since,
                xxh3_64_with_seed(id.as_bytes(), node.id.0),
            )
        });
        best.filter(|_| trunk.value.register).map(|(node, _)| node.id)
    }

    /// The other live nodes that can run trunks, best first.
    #[must_use]
    pub fn others(&self) -> Vec<&Node> {
        let live = self.nodes.iter().filter(|(_, session)| session.is_some());
        let mut others: Vec<_> = live
            .filter(|(node, _)| node.id != self.here && can_run_trunks(node))
            .collect();
        others.sort_by_key(|(node, session)| (fitness(node, *session), self.distance(node)));
        others.into_iter().map(|(node, _)| node).collect()
    }

    /// The nodes through which a call can use the trunk, best first. Many providers accept calls only from the
    /// registered address. An emergency call starts here if it can, and also tries nodes whose fed-node is down.
    pub(crate) fn gateways(&self, id: &str, trunk: &Record<Trunk>, emergency: bool, seed: u64) -> Vec<&Node> {
        let owner = self.owner(id, trunk);
        let mut nodes: Vec<_> = self.of(&trunk.value).collect();
        nodes.retain(|(node, session)| emergency || session.is_some() || node.id == self.here);
        nodes.sort_by_cached_key(|(node, session)| {
            let first = (!(emergency && node.id == self.here), Some(node.id) != owner);
            (
                first,
                fitness(node, *session),
                self.distance(node),
                xxh3_64_with_seed(node.name.as_bytes(), seed),
            )
        });
        nodes.into_iter().map(|(node, _)| node).collect()
    }

    /// Lower is closer to this site: a trunk of this node, of its zone, of all nodes, of another site.
    pub(crate) fn remoteness(&self, trunk: &Trunk) -> u8 {
        if runs_everywhere(trunk) {
            return 2;
        }
        let nearest = self.of(trunk).map(|(node, _)| self.distance(node)).min();
        nearest.filter(|distance| *distance < 2).unwrap_or(3)
    }
}
