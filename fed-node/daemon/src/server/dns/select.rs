//! Chooses the servers for a name. Pure, so nodes with the same map give the same answer.

use std::net::IpAddr;

use fed_core::ids::NodeId;
use sha2::{Digest, Sha256};

/// A user's own server and two fallbacks fit into one datagram.
const SERVERS_PER_USER: u16 = 3;

/// From best to worst. Only the best class present is published: an empty answer would strand every phone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Availability {
    InService,
    Drained,
    /// It has no session, but its Asterisk may still serve local calls.
    Down,
    /// It has no Asterisk, or the domain excludes it.
    Never,
}

/// A node as one domain publishes it.
pub(super) struct Server {
    pub(super) id: NodeId,
    pub(super) name: String,
    /// As [`zone_label`] returns it.
    pub(super) zone: Option<String>,
    /// The id of its site, in the same form.
    pub(super) site: Option<String>,
    pub(super) weight: u16,
    pub(super) availability: Availability,
    pub(super) addresses: Vec<IpAddr>,
    pub(super) port: u16,
}

/// Servers with their SRV priorities, best first.
pub(super) type Targets<'a> = Vec<(u16, &'a Server)>;

pub(in crate::server) fn zone_label(zone: &str) -> String {
    zone.to_ascii_lowercase()
        .replace(|c: char| !c.is_ascii_alphanumeric(), "-")
}

/// Every server, those of `zone` first. The order is stable for a client, for phones that take the first address.
pub(super) fn shared<'a>(servers: &'a [Server], zone: Option<&str>, client: IpAddr) -> Targets<'a> {
    let ranked = ranked(servers, &client.to_string()).into_iter();
    let mut targets: Targets<'a> = ranked.map(|server| (is_outside(server, zone).into(), server)).collect();
    targets.sort_by_key(|(priority, _)| *priority);
    targets
}

/// The assigned server, then those of the phone's site, then those in the zone of either, then the others.
pub(super) fn for_user<'a>(
    servers: &'a [Server],
    user: &str,
    assigned: Option<&str>,
    site: Option<&str>,
) -> Targets<'a> {
    let is_at_site = |server: &Server| site.is_some() && server.site.as_deref() == site;
    let is_assigned = |server: &Server| Some(server.name.as_str()) == assigned;
    let zone = servers
        .iter()
        .find(|server| is_assigned(server))
        .or_else(|| servers.iter().find(|server| is_at_site(server)))
        .and_then(|server| server.zone.as_deref());
    let mut ranked = ranked(servers, user);
    let is_far = |server: &Server| !is_at_site(server) && is_outside(server, zone);
    ranked.sort_by_key(|server| (!is_assigned(server), !is_at_site(server), is_far(server)));
    (0..SERVERS_PER_USER).zip(ranked).collect()
}

/// Adds a drained server as the last fallback, unless it is among the targets.
pub(super) fn append<'a>(targets: &mut Targets<'a>, servers: &'a [Server], node: NodeId) {
    let is_new = targets.iter().all(|(_, server)| server.id != node);
    let is_wanted = |server: &&Server| is_new && server.id == node && server.availability == Availability::Drained;
    targets.extend(servers.iter().find(is_wanted).map(|server| (SERVERS_PER_USER, server)));
}

fn is_outside(server: &Server, zone: Option<&str>) -> bool {
    zone.is_some() && server.zone.as_deref() != zone
}

/// Weighted rendezvous hashing: a server comes first for its share of all keys, and losing it moves only those keys.
/// Changing the hash would make phones alternate between servers during an upgrade.
fn ranked<'a>(servers: &'a [Server], key: &str) -> Vec<&'a Server> {
    let best = servers
        .iter()
        .map(|server| server.availability)
        .fold(Availability::Down, Ord::min);
    let score = |server: &Server| {
        let hash = Sha256::digest(format!("{}/{key}", server.id));
        let uniform = (f64::from(u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])) + 0.5) / 2_f64.powi(32);
        -uniform.ln() / f64::from(server.weight.max(1))
    };
    let candidates = servers.iter().filter(|server| server.availability == best);
    let mut scored: Vec<_> = candidates.map(|server| (score(server), server)).collect();
    scored.sort_by(|a, b| a.0.total_cmp(&b.0));
    scored.into_iter().map(|(_, server)| server).collect()
}
