//! The names and records of a domain (RFC 3263).
//!
//! `DOMAIN`, `ZONE.zone.DOMAIN`, `USER.user.DOMAIN` and `USER.SITE.site.DOMAIN` each have NAPTR, SRV and address
//! records; `node-ID.DOMAIN` is a host. Every label is answered, so a query does not reveal whether a user exists.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

use data_encoding::HEXLOWER;
use fed_core::ids::NodeId;
use fed_core::kinds::Domain;
use hickory_server::proto::op::ResponseCode;
use hickory_server::proto::rr::rdata::{NAPTR, NS, SOA, SRV};
use hickory_server::proto::rr::{Name, RData, Record, RecordType};

use super::select::{self, Server, Targets};

const MAX_NAME_SERVERS: usize = 5;

/// A transport's name in a [`Domain`], its NAPTR service and its SRV labels.
type Transport = (&'static str, &'static str, [&'static str; 2]);

const TRANSPORTS: [Transport; 3] = [
    ("udp", "SIP+D2U", ["_sip", "_udp"]),
    ("tcp", "SIP+D2T", ["_sip", "_tcp"]),
    ("tls", "SIPS+D2T", ["_sips", "_tcp"]),
];

/// Everything that answers depend on.
#[derive(Default)]
pub(super) struct Catalog {
    pub(super) zones: Vec<Zone>,
    /// Node names by lower-case user id, because DNS ignores case.
    pub(super) assignments: HashMap<String, String>,
}

pub(super) struct Zone {
    pub(super) origin: Name,
    pub(super) serial: u32,
    pub(super) domain: Domain,
    pub(super) servers: Vec<Server>,
    pub(super) name_servers: Vec<NodeId>,
    /// Drained servers that stay the last fallback of a user, by lower-case id.
    pub(super) retained: BTreeSet<(String, NodeId)>,
}

/// The sections of a response.
#[derive(Default)]
pub(super) struct Answer {
    pub(super) code: ResponseCode,
    pub(super) records: Vec<Record>,
    pub(super) soa: Vec<Record>,
    pub(super) additionals: Vec<Record>,
}

impl From<ResponseCode> for Answer {
    fn from(code: ResponseCode) -> Self {
        Self {
            code,
            ..Self::default()
        }
    }
}

impl Catalog {
    pub(super) fn answer(&self, name: &Name, wanted: RecordType, client: IpAddr) -> Answer {
        let zones = self.zones.iter().filter(|zone| zone.origin.zone_of(name));
        let Some(zone) = zones.max_by_key(|zone| zone.origin.num_labels()) else {
            return ResponseCode::Refused.into();
        };
        let mut answer = Answer::default();
        match zone.lookup(name, &self.assignments, client) {
            Some(found) => {
                // ANY gets one record set (RFC 8482).
                let wanted = found
                    .first()
                    .filter(|_| wanted == RecordType::ANY)
                    .map_or(wanted, RData::record_type);
                for data in found.into_iter().filter(|data| data.record_type() == wanted) {
                    if let RData::SRV(SRV { target, .. }) | RData::NS(NS(target)) = &data {
                        let addresses = zone.lookup(target, &self.assignments, client).into_iter().flatten();
                        answer
                            .additionals
                            .extend(addresses.map(|address| zone.record(target, address)));
                    }
                    answer.records.push(zone.record(name, data));
                }
            }
            None => answer.code = ResponseCode::NXDomain,
        }
        if answer.records.is_empty() {
            answer.soa.extend(zone.soa().map(|soa| zone.record(&zone.origin, soa)));
        }
        answer
    }
}

impl Zone {
    /// All data of a name in this zone; `None` if the name does not exist.
    fn lookup(&self, name: &Name, assignments: &HashMap<String, String>, client: IpAddr) -> Option<Vec<RData>> {
        let relative = name.iter().take(name.iter().count() - self.origin.iter().count());
        let labels: Vec<String> = relative
            .map(|label| String::from_utf8_lossy(label).to_ascii_lowercase())
            .collect();
        let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
        let (service, host) = labels.split_at(labels.iter().take_while(|label| label.starts_with('_')).count());
        let for_user = |labels: &[&str], site| {
            let user = user_of(labels);
            let mut targets = select::for_user(&self.servers, &user, assignments.get(&user).map(String::as_str), site);
            for (_, node) in self
                .retained
                .range((user.clone(), NodeId(0))..=(user, NodeId(u64::MAX)))
            {
                select::append(&mut targets, &self.servers, *node);
            }
            targets
        };
        let targets = match host {
            [] => select::shared(&self.servers, None, client),
            // NXDOMAIN would tell resolvers that nothing exists below these names (RFC 8020).
            ["user" | "zone" | "site"] => return service.is_empty().then(Vec::new),
            [zone, "zone"] => select::shared(&self.servers, Some(*zone), client),
            [user @ .., "user"] => for_user(user, None),
            [user @ .., site, "site"] => for_user(user, Some(*site)),
            [host] if service.is_empty() => {
                let id: NodeId = host.strip_prefix("node-")?.parse().ok()?;
                return Some(addresses(self.servers.iter().filter(|server| server.id == id)))
                    .filter(|found| !found.is_empty());
            }
            _ => return None,
        };
        match service {
            [] => {
                let best = targets.iter().take_while(|(priority, _)| *priority == targets[0].0);
                let mut data = addresses(best.map(|(_, server)| *server));
                data.extend(self.naptr(name));
                if host.is_empty() {
                    data.extend(self.name_servers().map(|host| RData::NS(NS(host))).chain(self.soa()));
                }
                Some(data)
            }
            [_] => Some(Vec::new()),
            _ => {
                let (transport, ..) = self.transports().find(|(.., labels)| labels[..] == *service)?;
                self.srv(transport, &targets)
            }
        }
    }

    fn transports(&self) -> impl Iterator<Item = Transport> {
        let names = self.domain.transport.iter();
        names.filter_map(|name| TRANSPORTS.into_iter().find(|transport| transport.0 == name.as_str()))
    }

    fn naptr(&self, name: &Name) -> impl Iterator<Item = RData> {
        self.transports()
            .zip(1_u16..)
            .filter_map(move |((_, service, labels), order)| {
                let srv = Name::from_labels(labels.map(str::as_bytes))
                    .ok()?
                    .append_domain(name)
                    .ok()?;
                let [flags, service, regexp] = ["s", service, ""].map(|text| Box::<[u8]>::from(text.as_bytes()));
                Some(RData::NAPTR(NAPTR::new(order, 0, flags, service, regexp, srv)))
            })
    }

    fn srv(&self, transport: &str, targets: &Targets<'_>) -> Option<Vec<RData>> {
        let tls_port = u16::try_from(self.domain.tls_port).ok().filter(|_| transport == "tls");
        let records = targets.iter().map(|(priority, server)| {
            let port = tls_port.unwrap_or(server.port);
            Some(RData::SRV(SRV::new(
                *priority,
                server.weight,
                port,
                self.host(server.id)?,
            )))
        });
        records.collect()
    }

    fn name_servers(&self) -> impl Iterator<Item = Name> {
        let servers = self
            .servers
            .iter()
            .filter(|server| self.name_servers.contains(&server.id));
        servers.take(MAX_NAME_SERVERS).filter_map(|server| self.host(server.id))
    }

    /// Only its last field, the TTL of negative answers, matters: there are no zone transfers.
    fn soa(&self) -> Option<RData> {
        let primary = self.name_servers().next().unwrap_or_else(|| self.origin.clone());
        let mailbox = self.origin.prepend_label("hostmaster".as_bytes()).ok()?;
        Some(RData::SOA(SOA::new(
            primary,
            mailbox,
            self.serial,
            3600,
            600,
            86_400,
            self.ttl(),
        )))
    }

    /// By id, because a node's name need not be a valid label.
    fn host(&self, node: NodeId) -> Option<Name> {
        self.origin.prepend_label(format!("node-{node}").as_bytes()).ok()
    }

    fn ttl(&self) -> u32 {
        u32::try_from(self.domain.ttl).unwrap_or(0)
    }

    fn record(&self, name: &Name, data: RData) -> Record {
        Record::from_rdata(name.clone(), self.ttl(), data)
    }
}

fn is_host_name(id: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && !label.contains('_') && label.trim_matches('-') == label;
    id.split('.').all(is_label)
}

/// What precedes `.user.DOMAIN` in the name for a user's phones. Some cannot parse an id that is no host name, such as
/// `anna_b`, so that is written in hex.
pub(in crate::server) fn user_labels(id: &str) -> String {
    let id = id.to_ascii_lowercase();
    if is_host_name(&id) {
        return id;
    }
    // A label holds 63 characters.
    let labels = id.as_bytes().chunks(31).map(|part| HEXLOWER.encode(part) + ".");
    labels.collect::<String>() + "hex"
}

/// The id that [`user_labels`] has encoded, or else the labels themselves.
fn user_of(labels: &[&str]) -> String {
    let decoded = match labels {
        [parts @ .., "hex"] => HEXLOWER.decode(parts.concat().as_bytes()).ok(),
        _ => None,
    };
    let (id, plain) = (decoded.and_then(|id| String::from_utf8(id).ok()), labels.join("."));
    id.filter(|id| !id.is_empty() && user_labels(id) == plain)
        .unwrap_or(plain)
}

/// Without duplicates: servers can share a host.
fn addresses<'a>(servers: impl Iterator<Item = &'a Server>) -> Vec<RData> {
    let mut seen = std::collections::HashSet::new();
    let all = servers.flat_map(|server| server.addresses.iter().copied());
    all.filter(|ip| seen.insert(*ip)).map(RData::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_user_has_a_host_name_that_leads_to_the_same_server_as_the_id() {
        let longest = format!("a{}", "_".repeat(39));
        for id in [
            "anna_b", "Anna_B", "a..b", "a.", "a-", "a.-b", "a._b", &longest, "a.b-c", "61.hex", "hex",
        ] {
            let name = user_labels(id);
            let labels = Vec::from_iter(name.split('.'));
            assert!(
                is_host_name(&name) && labels.iter().all(|label| label.len() < 64),
                "{name}"
            );
            assert_eq!(user_of(&labels), id.to_ascii_lowercase());
        }
        assert_eq!(
            [user_labels("anna_b"), user_labels("A.b-c")],
            ["616e6e615f62.hex", "a.b-c"]
        );
        assert_eq!(user_of(&["anna_b"]), "anna_b");
    }
}
