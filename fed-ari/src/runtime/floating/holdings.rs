//! Who holds each floating address, from this host's addresses and the other nodes' claims. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::{
    features::floating::FloatingAddress,
    ids::{ContactUri, DeviceId, NodeId, Revision},
};
use serde::{Deserialize, Serialize};

/// What a candidate reports to the other nodes. Nodes of different versions exchange it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Claim {
    /// Its addresses, each with the milliseconds since it got it.
    pub(super) held: BTreeMap<IpAddr, u64>,
    /// Whether it would serve the phones of another address: it has its Asterisk, and is not drained.
    pub(super) is_ready: bool,
    /// After this time without another claim, nothing is known about the node.
    pub(super) valid_ms: u64,
}

/// The claims that are still valid, and when each arrived.
pub(super) type Claims = BTreeMap<NodeId, (Instant, Claim)>;

pub(super) fn expire(claims: &mut Claims, now: Instant) {
    claims.retain(|_, (at, claim)| now.saturating_duration_since(*at) < Duration::from_millis(claim.valid_ms));
}

/// Whether one of these nodes is ready, by a claim that arrived at `since` or later.
pub(super) fn is_any_ready(claims: &Claims, nodes: &[NodeId], since: Option<Instant>) -> bool {
    let mut claims = nodes.iter().filter_map(|node| claims.get(node));
    claims.any(|(at, claim)| claim.is_ready && Some(*at) >= since)
}

/// The other nodes that claim an address, beginning with the one that got it last, as the phones' ARP caches have it.
pub(super) fn claimants(claims: &Claims, address: IpAddr, now: Instant) -> Vec<NodeId> {
    let mut found = Vec::from_iter(claims.iter().filter_map(|(node, (at, claim))| {
        let held = Duration::from_millis(*claim.held.get(&address)?);
        Some((held.saturating_add(now.saturating_duration_since(*at)), *node))
    }));
    found.sort_unstable();
    found.into_iter().map(|(_, node)| node).collect()
}

/// What a holder knows about a contact that it has inherited, and that its phone has not refreshed since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inheritance {
    /// The revision of the binding that the phone's own REGISTER made.
    pub(crate) origin: Revision,
    /// In Unix seconds, by this host's clock.
    pub(crate) expiry: u64,
}

pub(crate) type Inheritances = BTreeMap<DeviceId, Vec<(ContactUri, Inheritance)>>;

/// The time for which this node holds an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tenure {
    pub(crate) began: Instant,
    /// The local replica's revision then.
    pub(crate) since: Revision,
    /// The nodes that have just reported that they do not hold it.
    pub(crate) released: BTreeSet<NodeId>,
    /// Those of earlier holders. A takeover does not extend them.
    pub(crate) inherited: Arc<Inheritances>,
}

/// Whose a contact is.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hold<'a> {
    /// It is not on a floating address.
    Fixed,
    /// The host's addresses have not been read yet.
    Unknown,
    /// This node does not hold its address.
    Away,
    Held(&'a Tenure),
}

/// Each floating address of the map, with this node's tenure. `None` until they have been read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Holdings(pub(crate) Option<BTreeMap<IpAddr, Option<Tenure>>>);

impl Default for Holdings {
    /// Without floating addresses.
    fn default() -> Self {
        Self(Some(BTreeMap::new()))
    }
}

impl Holdings {
    pub(crate) fn of(&self, contact: &ContactUri) -> Hold<'_> {
        let Some(address) = FloatingAddress::of_contact(contact.as_str()) else {
            return Hold::Fixed;
        };
        match self.0.as_ref().map(|all| all.get(&address)) {
            None => Hold::Unknown,
            Some(None) => Hold::Fixed,
            Some(Some(tenure)) => tenure.as_ref().map_or(Hold::Away, Hold::Held),
        }
    }

    pub(crate) fn held(&self) -> impl Iterator<Item = (IpAddr, &Tenure)> {
        let all = self.0.iter().flatten();
        all.filter_map(|(address, tenure)| Some((*address, tenure.as_ref()?)))
    }

    pub(crate) fn holds(&self, address: IpAddr) -> bool {
        self.held().any(|(held, _)| held == address)
    }

    /// Whether any contact can be on a floating address.
    pub(crate) fn has_addresses(&self) -> bool {
        self.0.as_ref().is_none_or(|all| !all.is_empty())
    }

    /// The holdings that follow these. `addresses` says of each whether this node holds it, and `begin` starts a tenure.
    pub(super) fn next(
        &self,
        addresses: impl Iterator<Item = (IpAddr, bool)>,
        claims: &Claims,
        begin: impl Fn() -> Tenure,
    ) -> Self {
        let tenure = |address: IpAddr| {
            let running = self.held().find(|(held, _)| *held == address);
            let released = claims
                .iter()
                .filter(|(_, (_, claim))| !claim.held.contains_key(&address));
            Tenure {
                released: released.map(|(node, _)| *node).collect(),
                ..running.map_or_else(&begin, |(_, tenure)| tenure.clone())
            }
        };
        Self(Some(BTreeMap::from_iter(
            addresses.map(|(address, is_held)| (address, is_held.then(|| tenure(address)))),
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_holder_comes_first_and_a_silent_one_is_forgotten() {
        let (address, start) = (IpAddr::from([192, 0, 2, 1]), Instant::now());
        let claim = |held_ms: Option<u64>| Claim {
            held: held_ms.map(|ms| (address, ms)).into_iter().collect(),
            is_ready: true,
            valid_ms: 1_500,
        };
        let at = |ms| start + Duration::from_millis(ms);
        let mut claims = Claims::from([
            (NodeId(1), (at(0), claim(Some(100)))),
            (NodeId(2), (at(1_000), claim(Some(200)))),
            (NodeId(3), (at(1_000), claim(None))),
        ]);
        assert_eq!(claimants(&claims, address, at(1_000)), [NodeId(2), NodeId(1)]);
        expire(&mut claims, at(1_500));
        assert_eq!(claimants(&claims, address, at(1_500)), [NodeId(2)]);
    }

    #[test]
    fn a_claim_from_before_a_takeover_does_not_make_its_sender_an_heir() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let claim = |is_ready| Claim {
            held: BTreeMap::new(),
            is_ready,
            valid_ms: 1_500,
        };
        let (dead, drained, live) = (NodeId(1), NodeId(2), NodeId(3));
        let claims = Claims::from([
            (dead, (at(0), claim(true))),
            (drained, (at(700), claim(false))),
            (live, (at(700), claim(true))),
        ]);
        assert!(is_any_ready(&claims, &[dead], None));
        assert!(!is_any_ready(&claims, &[dead, drained], Some(at(600))));
        assert!(is_any_ready(&claims, &[dead, live], Some(at(600))));
    }
}
