//! The authoritative DNS server through which phones find their servers. It listens only while a domain exists.
//!
//! This module keeps a [`Catalog`] in step with the local replica, so a query reads neither the store nor the network.

mod listener;
mod message;
mod select;
#[cfg(test)]
mod tests;
mod zone;

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use fed_ari::port::{MapEvent, MapPort, MapSnapshot};
use fed_core::event::Change;
use fed_core::features::phone::Phone;
use fed_core::features::site::{Site, Sites};
use fed_core::ids::NodeId;
use fed_core::kinds::{Assignment, Domain, Kind, RecordChange};
use fed_core::records::{Node, NodeState};
use futures::future::join_all;
use hickory_server::proto::rr::Name;
use parking_lot::RwLock;
use tokio::time::{Instant, timeout, timeout_at};

use self::listener::Listeners;
pub(super) use self::select::zone_label;
use self::select::{Availability, Server};
pub(super) use self::zone::user_labels;
use self::zone::{Catalog, Zone};
use fed_node_base::address::Address;

/// How often host names are resolved again, and a failed bind is retried.
const REFRESH: Duration = Duration::from_secs(5);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

type Fault = Box<dyn std::error::Error + Send + Sync>;

/// Serves DNS until it is dropped. `local` is the address behind `sip.advertise`, which NAT may translate, and
/// `name_servers` returns the nodes that run this server.
pub(crate) async fn run(
    port: Arc<dyn MapPort>,
    local: Option<IpAddr>,
    name_servers: impl Fn() -> Vec<NodeId> + Send + Sync + 'static,
) {
    let mut follower = Follower {
        port,
        local,
        name_servers: Box::new(name_servers),
        catalog: Arc::default(),
        listeners: Listeners::default(),
        resolved: HashMap::new(),
    };
    while let Err(error) = follower.follow().await {
        tracing::error!(%error, "failed to update the DNS zones");
        // Back off; the previous zones are served meanwhile.
        tokio::time::sleep(REFRESH).await;
    }
}

struct Follower {
    port: Arc<dyn MapPort>,
    local: Option<IpAddr>,
    name_servers: Box<dyn Fn() -> Vec<NodeId> + Send + Sync>,
    catalog: Arc<RwLock<Catalog>>,
    listeners: Listeners,
    /// The last successful lookup of each node's SIP address.
    resolved: HashMap<NodeId, Vec<SocketAddr>>,
}

fn concerns_dns(change: &Change) -> bool {
    match change {
        Change::NodePut { .. } | Change::NodeDeleted { .. } => true,
        Change::SessionOpened { .. } | Change::SessionEnded { .. } => true,
        _ => RecordChange::of(change)
            .is_some_and(|of| [Assignment::NAME, Domain::NAME, Site::NAME].contains(&of.record.kind)),
    }
}

impl Follower {
    /// Returns when the map stops.
    async fn follow(&mut self) -> Result<(), Fault> {
        loop {
            let mut watch = self.port.watch_only(self.port.applied(), Box::new(concerns_dns));
            let snapshot = self.port.local();
            let assignments = tokio::task::spawn_blocking(move || assignments(&snapshot)).await??;
            self.catalog.write().assignments = assignments;
            let mut refresh_at = Instant::now();
            loop {
                if Instant::now() >= refresh_at {
                    self.refresh().await?;
                    refresh_at = Instant::now() + REFRESH;
                }
                match timeout_at(refresh_at, watch.next()).await {
                    Ok(MapEvent::Changes { changes, .. }) => {
                        for change in &changes {
                            if self.apply(change)? {
                                refresh_at = Instant::now();
                            }
                        }
                    }
                    Ok(MapEvent::Compacted) => break,
                    Ok(MapEvent::Stopped) => return Ok(()),
                    Err(_) => {}
                }
            }
        }
    }

    /// Updates an assignment. Returns whether the zones need a refresh.
    fn apply(&self, change: &Change) -> Result<bool, Fault> {
        let Some(RecordChange { record, .. }) = RecordChange::of(change) else {
            return Ok(true);
        };
        if record.kind == Assignment::NAME {
            let stored = self.port.local().view().record::<Assignment>(&record.id)?;
            let (user, mut catalog) = (record.id.to_ascii_lowercase(), self.catalog.write());
            match stored {
                Some(stored) => catalog.assignments.insert(user, stored.value.node),
                None => catalog.assignments.remove(&user),
            };
        }
        Ok(record.kind != Assignment::NAME)
    }

    async fn refresh(&mut self) -> Result<(), Fault> {
        let snapshot = self.port.local();
        let domains = snapshot.view().records::<Domain>()?;
        let nodes = if domains.is_empty() {
            Vec::new()
        } else {
            snapshot.view().nodes()?
        };
        let sites = Sites::read(&snapshot.view())?;
        let drained = nodes.iter().filter(|node| node.value.state == NodeState::Draining);
        let (map, drained) = (snapshot.clone(), Vec::from_iter(drained.map(|node| node.value.id)));
        let retained = tokio::task::spawn_blocking(move || retained(&map, &drained)).await??;
        let lookups: Vec<_> = nodes.iter().map(|node| resolve(&node.value)).collect();
        self.resolved.extend(join_all(lookups).await.into_iter().flatten());
        let (mut zones, mut listen, here) = (Vec::new(), BTreeSet::new(), self.port.here());
        for (name, domain) in domains {
            let (domain, mut servers) = (domain.value, Vec::new());
            for node in &nodes {
                let is_live = snapshot.view().session_of(node.value.id)?.is_some();
                servers.extend(self.server(&node.value, is_live, &domain, &sites));
            }
            let published = servers
                .iter()
                .filter(|server| server.id == here)
                .flat_map(|server| server.addresses.clone());
            let port = u16::try_from(domain.dns_port)?;
            listen.extend(published.chain(self.local).map(|ip| SocketAddr::new(ip, port)));
            zones.push(Zone {
                origin: Name::from_ascii(format!("{name}."))?,
                // Serial numbers wrap around (RFC 1982).
                serial: snapshot.revision.0 as u32,
                name_servers: (self.name_servers)(),
                retained: retained.clone(),
                domain,
                servers,
            });
        }
        self.catalog.write().zones = zones;
        self.listeners.update(listen, &self.catalog).await;
        Ok(())
    }

    /// `None` while the node has no known address.
    fn server(&self, node: &Node, is_live: bool, domain: &Domain, sites: &Sites) -> Option<Server> {
        let resolved = || Some(self.resolved.get(&node.id)?.iter().map(SocketAddr::ip).collect());
        Some(Server {
            id: node.id,
            name: node.name.clone(),
            zone: node.zone.as_deref().map(select::zone_label),
            site: sites.find(None, "", &node.name).map(|(id, _)| zone_label(id)),
            weight: node.weight,
            availability: match node.state {
                _ if node.asterisk_version.is_none() || domain.exclude.contains(&node.name) => Availability::Never,
                _ if !is_live => Availability::Down,
                NodeState::Draining => Availability::Drained,
                NodeState::Up => Availability::InService,
            },
            addresses: domain.addresses_of(&node.name).or_else(resolved)?,
            port: node.sip_address.parse::<Address>().ok()?.port(),
        })
    }
}

fn assignments(snapshot: &MapSnapshot) -> Result<HashMap<String, String>, Fault> {
    let records = snapshot.view().records::<Assignment>()?.into_iter();
    Ok(records
        .map(|(user, record)| (user.to_ascii_lowercase(), record.value.node))
        .collect())
}

/// The users who still have a Poly at one of these nodes. It takes calls only from the servers that its name lists, and
/// returns to the first of them by itself. Other phones may stay at any server that is listed.
fn retained(snapshot: &MapSnapshot, drained: &[NodeId]) -> Result<BTreeSet<(String, NodeId)>, Fault> {
    let (view, mut users) = (snapshot.view(), BTreeSet::new());
    for node in drained {
        for binding in view.bindings_at(*node)? {
            if let Some(mac) = Phone::of_device(&view, &binding.value.device)?
                && view
                    .record::<Phone>(&mac)?
                    .is_some_and(|phone| phone.value.vendor == "poly")
                && let Some(device) = view.device(&binding.value.device)?
            {
                users.insert((device.value.user.as_str().to_ascii_lowercase(), *node));
            }
        }
    }
    Ok(users)
}

async fn resolve(node: &Node) -> Option<(NodeId, Vec<SocketAddr>)> {
    let address: Address = node.sip_address.parse().ok()?;
    let mut found = timeout(LOOKUP_TIMEOUT, address.resolve()).await.ok()?.ok()?;
    // Debian maps a host's own name to 127.0.1.1, which no phone can reach.
    found.retain(|found| address.is_loopback() || !found.ip().is_loopback());
    (!found.is_empty()).then_some((node.id, found))
}
