//! DNS domains in which phones find their servers.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{Access, Field, FieldType, Input, InvalidField, Kind, rules};
use crate::records::Role;

/// A domain for which the nodes are the authoritative name servers. The record's id is the domain name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Domain {
    /// Seconds for which an answer may be cached.
    pub ttl: u64,
    /// The SIP transports to publish, best first: `udp`, `tcp` or `tls`.
    pub transport: Vec<String>,
    /// The port of SIP over TLS. UDP and TCP use the port of each node's SIP address.
    pub tls_port: u64,
    /// The port on which the nodes answer DNS.
    pub dns_port: u64,
    /// The names of nodes to which no phone is sent.
    pub exclude: Vec<String>,
    /// By node name: comma-separated IP addresses to publish instead of its SIP address.
    pub addresses: BTreeMap<String, String>,
}

impl Default for Domain {
    fn default() -> Self {
        Self {
            ttl: 10,
            transport: vec!["udp".to_owned()],
            tls_port: 5061,
            dns_port: 53,
            exclude: Vec::new(),
            addresses: BTreeMap::new(),
        }
    }
}

impl Domain {
    /// The addresses set for a node; `None` if there are none, or if a phone could not use one of them.
    #[must_use]
    pub fn addresses_of(&self, node: &str) -> Option<Vec<IpAddr>> {
        let usable = |ip: &IpAddr| !ip.is_unspecified() && !ip.is_multicast();
        let texts = self.addresses.get(node)?.split(',');
        texts.map(|text| text.trim().parse().ok().filter(usable)).collect()
    }
}

const TRANSPORTS: &[&str] = &["udp", "tcp", "tls"];

impl Kind for Domain {
    const NAME: &'static str = "domain";
    const HELP: &'static str = "DNS domains in which phones find their servers";
    // It opens a port, and decides where phones send their credentials.
    const ACCESS: Access = Access {
        read: Role::Reader,
        write: Role::Admin,
    };
    const FIELDS: &'static [Field] = &[
        Field::new(
            "ttl",
            FieldType::Integer,
            7,
            "Seconds for which answers are cached (default 10)",
        )
        .labelled("TTL"),
        Field::new("transport", FieldType::List, 7, "udp (default), tcp or tls, best first")
            .labelled("Transports")
            .input(Input::Choice(TRANSPORTS)),
        Field::new("tls_port", FieldType::Integer, 7, "Port of SIP over TLS (default 5061)")
            .labelled("TLS port")
            .advanced(),
        Field::new(
            "dns_port",
            FieldType::Integer,
            7,
            "Port on which nodes answer DNS (default 53)",
        )
        .labelled("DNS port")
        .advanced(),
        Field::new("exclude", FieldType::List, 7, "Node to which no phone is sent")
            .labelled("Excluded servers")
            .input(Input::Reference(&["node"]))
            .advanced(),
        Field::new(
            "addresses",
            FieldType::Map,
            7,
            "NODE=IP[,IP] to publish instead of its sip.advertise",
        )
        .advanced(),
    ];
    const EXAMPLE: &'static str = r#"{"addresses":{"n1":"192.0.2.1,2001:db8::1"},"dns_port":5300,"exclude":["n1"],"tls_port":5063,"transport":["tls","udp"],"ttl":30}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        rules::range("ttl", self.ttl, 1..=3600)?;
        rules::range("tls_port", self.tls_port, 1..=65_535)?;
        rules::range("dns_port", self.dns_port, 1..=65_535)?;
        if self.transport.is_empty() {
            return Err(InvalidField::new("transport", "give at least one"));
        }
        rules::list("transport", &self.transport, 3, |text| rules::one_of(text, TRANSPORTS))?;
        rules::list("exclude", &self.exclude, 250, rules::node_name)?;
        for node in self.addresses.keys() {
            rules::node_name(node).map_err(|why| InvalidField::new(node, why))?;
            if self.addresses_of(node).is_none_or(|addresses| addresses.len() > 4) {
                return Err(InvalidField::new(
                    node,
                    "use 1 to 4 unicast IP addresses, separated by commas",
                ));
            }
        }
        Ok(())
    }
}
