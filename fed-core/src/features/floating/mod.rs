//! Floating addresses: IP addresses that move between servers, and take their phones with them.
//!
//! Every candidate has a transport of the same name on the address. Asterisk writes that name into the contact of a phone
//! that registers over it, so a binding says by itself which address its phone uses.

mod check;

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{AtEdges, Declaration};
use crate::call::{Check, Objection, Warnings};
use crate::ids::ContactUri;
use crate::kinds::FieldType::{Boolean, Integer, List};
use crate::kinds::{Access, Domain, Field, Input, InvalidField, Kind, RecordRef, Schema, rules};
use crate::kv::StoreError;
use crate::map::MapView;

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<FloatingAddress>(AtEdges::Nothing)]);

const LEVEL: u32 = 16;

/// Each candidate gets a VRRP priority of its own.
const MOST_CANDIDATES: usize = 8;

const TRANSPORT: &str = "fed-float-";

/// Asterisk's URI parameter for a symmetric transport.
const PARAMETER: &str = "x-ast-txp=";

/// An address that phones and providers use. The record's id is the address, with hyphens for the colons of IPv6.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct FloatingAddress {
    /// The names of the nodes that may hold it, in the order of preference.
    pub candidate: Vec<String>,
    /// The port of SIP over UDP and TCP.
    pub port: u64,
    /// The port of SIP over TLS; 0 for none.
    pub tls_port: u64,
    /// The VRRP router id; 0 derives it from the address.
    pub router_id: u64,
    /// Whether something other than keepalived moves it.
    pub external: bool,
}

impl Default for FloatingAddress {
    fn default() -> Self {
        Self {
            candidate: Vec::new(),
            port: 5060,
            tls_port: 0,
            router_id: 0,
            external: false,
        }
    }
}

impl FloatingAddress {
    /// The id of the record for an address.
    #[must_use]
    pub fn id(address: IpAddr) -> String {
        address.to_canonical().to_string().replace(':', "-")
    }

    /// The address in an id, or in the usual notation.
    #[must_use]
    pub fn address(id: &str) -> Option<IpAddr> {
        Some(id.replace('-', ":").parse::<IpAddr>().ok()?.to_canonical())
    }

    /// The name of the PJSIP transport on an address, for `udp`, `tcp` or `tls`.
    #[must_use]
    pub fn transport(address: IpAddr, protocol: &str) -> String {
        format!("{TRANSPORT}{}-{protocol}", Self::id(address))
    }

    /// The address at which a contact was registered over UDP, if that is a floating one. The connection of any other
    /// transport ends with its server.
    #[must_use]
    pub fn of_contact(contact: &str) -> Option<IpAddr> {
        let mut parameters = contact.rsplit('@').next()?.split(';');
        let name = parameters.find_map(|parameter| parameter.strip_prefix(PARAMETER))?;
        Self::of_transport(name).filter(|_| name.ends_with("-udp"))
    }

    /// The address in the name of a floating transport.
    #[must_use]
    pub fn of_transport(name: &str) -> Option<IpAddr> {
        Self::address(name.strip_prefix(TRANSPORT)?.rsplit_once('-')?.0)
    }

    /// The VRRP router id that applies.
    #[must_use]
    pub fn router_id_of(&self, address: IpAddr) -> u8 {
        let last = match address {
            IpAddr::V4(address) => address.octets()[3],
            IpAddr::V6(address) => address.octets()[15],
        };
        let given = u8::try_from(self.router_id).ok().filter(|id| *id > 0);
        given.unwrap_or(if last == 0 { u8::MAX } else { last })
    }

    /// All records with their addresses.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn all(view: &MapView<'_>) -> Result<Vec<(IpAddr, Self)>, StoreError> {
        let records = view.records::<Self>()?.into_iter();
        Ok(Vec::from_iter(
            records.filter_map(|(id, record)| Some((Self::address(&id)?, record.value))),
        ))
    }

    /// Whether the contact's address has a record. The state machine uses it, so the rule is frozen.
    pub(crate) fn covers(view: &MapView<'_>, contact: &ContactUri) -> Result<bool, StoreError> {
        Self::of_contact(contact.as_str()).map_or(Ok(false), |address| {
            view.exists(&RecordRef::new(Self::NAME, &Self::id(address)))
        })
    }
}

impl Kind for FloatingAddress {
    const NAME: &'static str = "floating-address";
    const HELP: &'static str = "IP addresses that another server takes over, with their phones";
    // It decides which servers ring a phone.
    const ACCESS: Access = Domain::ACCESS;
    #[rustfmt::skip]
    const FIELDS: &'static [Field] = &[
        Field::new("candidate", List, LEVEL, "Server that may hold it; the first is preferred")
            .labelled("Candidates")
            .input(Input::Reference(&["node"]))
            .required(),
        Field::new("port", Integer, LEVEL, "Port of SIP over UDP and TCP (default 5060)"),
        Field::new("tls_port", Integer, LEVEL, "Port of SIP over TLS (default 0: none)").labelled("TLS port"),
        Field::new("router_id", Integer, LEVEL, "VRRP router id (default 0: the last byte of the address)")
            .labelled("VRRP router id")
            .advanced(),
        Field::new("external", Boolean, LEVEL, "Something other than keepalived moves it, such as a cloud's API")
            .advanced(),
    ];
    const EXAMPLE: &'static str =
        r#"{"candidate":["n1","n2"],"external":true,"port":5080,"router_id":51,"tls_port":5081}"#;

    fn canonical_id(text: &str) -> Option<String> {
        Self::address(text).map(Self::id)
    }

    fn validate(&self) -> Result<(), InvalidField> {
        if self.candidate.len() < 2 {
            return Err(InvalidField::new("candidate", "give at least two servers"));
        }
        rules::list("candidate", &self.candidate, MOST_CANDIDATES, rules::node_name)?;
        rules::range("port", self.port, 1..=65_535)?;
        rules::range("tls_port", self.tls_port, 0..=65_535)?;
        if self.tls_port == self.port {
            return Err(InvalidField::new("tls_port", "use another port than for TCP"));
        }
        rules::range("router_id", self.router_id, 0..=255)
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        check::objection(self, check.view, &check.record.id)
    }

    fn warnings(&self, check: &Check<'_>) -> Warnings {
        // A node can change after the record was written.
        Ok(Vec::from_iter(self.objection(check)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_contact_of_a_floating_udp_transport_has_an_address() {
        for (contact, expected) in [
            ("sip:a@h;x-ast-txp=fed-float-192.0.2.1-udp", Some("192.0.2.1")),
            (
                "sip:a@h;ob;x-ast-txp=fed-float-2001-db8--1-udp;x=y",
                Some("2001:db8::1"),
            ),
            ("sip:a@h;transport=tcp;x-ast-txp=fed-float-192.0.2.1-tcp", None),
            ("sip:a;x-ast-txp=fed-float-192.0.2.1-udp;@h", None),
            ("sip:a@h;x-ast-txp=lan", None),
            ("sip:a@h", None),
        ] {
            let found = FloatingAddress::of_contact(contact).map(|address| address.to_string());
            assert_eq!(found.as_deref(), expected, "{contact}");
        }
    }
}
