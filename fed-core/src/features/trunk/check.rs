//! Checks of trunks and routes that need the rest of the map.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use super::Index;
use super::index::Shape;
use crate::call::Objection;
use crate::features::outbound::{Outbound, emergency_routes, is_internal};
use crate::ids::DeviceId;
use crate::kinds::{InboundRoute, Kind, OutboundRoute, Provider, RecordRef, Schema, Trunk};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Dialled, resolve};
use crate::sealing::is_sealed;

/// Lookups after which a pattern is assumed to match something.
const SEARCH_LIMIT: usize = 200;

/// Why a provider, trunk or route should be refused, with the remedy. `view` is the map with the record in it.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn objection(view: &MapView<'_>, record: &RecordRef) -> Objection {
    let id = record.id.as_str();
    if [OutboundRoute::NAME, Trunk::NAME].contains(&record.kind)
        && has_disabled_trunk(view)?
        && let Some(why) = strands_emergency(view, record)?
    {
        return Ok(Some(why));
    }
    match record.kind {
        OutboundRoute::NAME => never_matches(
            view,
            Index::Outbound,
            &view.record_or_default::<OutboundRoute>(id)?.pattern,
        ),
        InboundRoute::NAME => inbound(view, &view.record_or_default(id)?),
        Provider::NAME => {
            captures(view, &view.record_or_default(id)?)?.map_or_else(|| trunks(view, record), |why| Ok(Some(why)))
        }
        Trunk::NAME => trunks(view, record),
        _ => Ok(None),
    }
}

/// Spares a large import of routes the search for the emergency routes.
fn has_disabled_trunk(view: &MapView<'_>) -> Result<bool, StoreError> {
    let bodies = view.record_bodies(Schema::of::<Trunk>(), "", usize::MAX)?;
    Ok(bodies.iter().any(|(_, trunk)| trunk.value.contains_key("disabled")))
}

/// Whether this route or trunk leaves an emergency number with only disabled trunks.
fn strands_emergency(view: &MapView<'_>, record: &RecordRef) -> Objection {
    for (number, Outbound { id, route, .. }) in emergency_routes(view)? {
        let mut is_involved = *record == RecordRef::new(OutboundRoute::NAME, &id);
        let mut has_trunk = false;
        for (_, trunk, _) in route.shares() {
            is_involved |= *record == RecordRef::new(Trunk::NAME, trunk);
            has_trunk |= view
                .sealed_record::<Trunk>(trunk)?
                .is_none_or(|trunk| !trunk.value.disabled);
        }
        if is_involved && !has_trunk {
            let holder = match id.is_empty() {
                true => "a site".to_owned(),
                false => format!("outbound-route {id}"),
            };
            return Ok(Some(format!(
                "the emergency number {number} would have no trunk: {holder} needs one that is not disabled"
            )));
        }
    }
    Ok(None)
}

fn never_matches(view: &MapView<'_>, index: Index, patterns: &[String]) -> Objection {
    for text in patterns {
        if let Ok(shape) = index.parse(text)
            && let Some(rival) = hidden_by(view, index, &shape)?
        {
            return Ok(Some(format!(
                "{text} can never match, because {rival} takes precedence: change one of them"
            )));
        }
    }
    Ok(None)
}

/// Searches for a number that `shape` wins. If there is none, returns one of the rivals.
fn hidden_by(view: &MapView<'_>, index: Index, shape: &Shape) -> Objection {
    let (mut parts, mut rival) = (vec![shape.clone()], None);
    for _ in 0..SEARCH_LIMIT {
        let Some(part) = parts.pop() else { return Ok(rival) };
        let (number, narrower) = (part.example(), part.split());
        let is_covered = match index.find(view, &number)? {
            _ if index == Index::Outbound && is_internal(view, &number)? => {
                rival = Some(format!("the internal number {number}"));
                narrower.is_empty() && part.length().is_some()
            }
            Some((winner, route)) if winner != *shape => {
                rival = Some(format!("{} of route {route}", winner.text()));
                winner.covers(&part)
            }
            _ => break,
        };
        match is_covered {
            true => {}
            false if narrower.is_empty() => break,
            false => parts.extend(narrower),
        }
    }
    Ok(None)
}

fn inbound(view: &MapView<'_>, route: &InboundRoute) -> Objection {
    for to in route.destinations() {
        if let Some(fault) = to.fault(view)? {
            return Ok(Some(fault));
        }
    }
    if route.caller_id && !matches!(resolve(view, &route.to)?, Some(Dialled::User(_))) {
        return Ok(Some("caller_id needs a user as the destination".to_owned()));
    }
    never_matches(view, Index::Inbound, &route.did)
}

/// Older versions of Asterisk try their identifies in hash order, so such a provider could get the calls of a node.
fn captures(view: &MapView<'_>, provider: &Provider) -> Objection {
    let nodes = view.nodes()?.into_iter().map(|node| node.value.sip_address);
    let others = Vec::from_iter(nodes.chain(view.sip_peers()?));
    let network = |text: &str| {
        let address = text
            .parse::<IpAddr>()
            .ok()
            .or_else(|| Some(text.parse::<SocketAddr>().ok()?.ip()));
        let network = text.parse().ok().or(address.map(IpNet::from));
        // No other server calls from there.
        network.filter(|network: &IpNet| !network.addr().is_loopback())
    };
    for source in provider.sources().iter().filter(|_| !provider.is_iax2()) {
        let overlaps = |other: &&String| {
            (network(source).zip(network(other)))
                .is_some_and(|(one, other)| one.contains(&other) || other.contains(&one))
        };
        if let Some(other) = others.iter().find(overlaps) {
            return Ok(Some(format!(
                "the source {source} covers {other}, which is a node or in sip_peers: list the provider's own addresses"
            )));
        }
    }
    Ok(None)
}

/// Checks a trunk, or the trunks of a provider.
pub(super) fn trunks(view: &MapView<'_>, record: &RecordRef) -> Objection {
    let mut all = Vec::new();
    for (id, _) in view.record_bodies(Schema::of::<Trunk>(), "", usize::MAX)? {
        let trunk = view
            .sealed_record::<Trunk>(&id)?
            .map(|trunk| trunk.value)
            .unwrap_or_default();
        all.push((
            id,
            view.record_or_default::<Provider>(&trunk.provider)?.is_iax2(),
            trunk,
        ));
    }
    let is_trunk = record.kind == Trunk::NAME;
    for (id, is_iax2, trunk) in &all {
        if record.id != *(if is_trunk { id } else { &trunk.provider }) {
            continue;
        }
        for name in trunk.node.iter().filter(|_| is_trunk) {
            if view.node_by_name(name)?.is_none() {
                return Ok(Some(format!("node {name} does not exist: see `fed-node node list`")));
            }
        }
        if *is_iax2 && let Some(rule) = iax2_rule(view, trunk)? {
            return Ok(Some(format!("the IAX2 trunk {id} needs {rule}")));
        }
        for (other, other_is_iax2, rival) in all.iter().filter(|(other, ..)| other != id) {
            if other.eq_ignore_ascii_case(id) {
                return Ok(Some(format!(
                    "it differs only in case from {other}, and Asterisk ignores case"
                )));
            }
            if *is_iax2 && *other_is_iax2 && rival.login().eq_ignore_ascii_case(trunk.login()) {
                return Ok(Some(format!("trunk {other} has the same IAX2 name: set auth_name")));
            }
        }
    }
    Ok(None)
}

/// The login becomes a section of `iax.conf`, and the password a part of its `register` line.
fn iax2_rule(view: &MapView<'_>, trunk: &Trunk) -> Result<Option<&'static str>, StoreError> {
    if !trunk.options.is_empty() || trunk.did_header.is_some() || trunk.diversion {
        return Ok(Some("a SIP provider for options, did_header and diversion"));
    }
    let Some(password) = &trunk.password else {
        return Ok(Some("a username and a password"));
    };
    if !is_sealed(password) && !Trunk::suits_iax2(password) {
        return Ok(Some(Trunk::IAX2_PASSWORD));
    }
    let reserved = ["general", "guest", "callnumberlimits"].contains(&trunk.login().to_ascii_lowercase().as_str());
    Ok(match DeviceId::new(trunk.login()) {
        Ok(name) if !reserved && view.device(&name)?.is_none() => None,
        _ => Some("an auth_name of letters and digits that no device and no section of iax.conf has"),
    })
}
