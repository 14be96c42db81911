//! Addresses from which no server accepts SIP requests, because passwords were guessed from them.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::site::{LEVEL, description};
use super::{AtEdges, Declaration};
use crate::call::{Check, Objection};
use crate::kinds::FieldType::{Boolean, Integer, List, Text};
use crate::kinds::{Access, Field, InvalidField, Kind, Provider, Schema, SetBy, deadline, rules};

pub(super) const FEATURE: Declaration = Declaration::new(&[
    || Schema::new::<BanPolicy>(AtEdges::All),
    || Schema::new::<Ban>(AtEdges::All),
]);

/// How the reason of an automatic ban ends.
const AUTOMATIC: &str = " failed authentications";

/// Asterisk compares each request with every ban.
const MOST: u64 = 10_000;

/// A ban. The record's id is an IPv4 address, or an IPv6 /64 with hyphens for its colons.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Ban {
    /// When it ends.
    pub until: Option<String>,
    /// Why it was made.
    pub reason: Option<String>,
}

impl Ban {
    /// The ban for an address with this many failed authentications.
    #[must_use]
    pub fn after(failures: u64, policy: &BanPolicy, now: SystemTime) -> Self {
        Self {
            until: Some(deadline::text(now + Duration::from_secs(60 * policy.minutes))),
            reason: Some(format!("{failures}{AUTOMATIC}")),
        }
    }

    /// Whether a node has made it, and not an administrator.
    #[doc(hidden)]
    #[must_use]
    pub fn is_automatic(&self) -> bool {
        self.until.is_some() && self.reason.as_ref().is_some_and(|reason| reason.ends_with(AUTOMATIC))
    }

    /// When it ends by itself.
    #[must_use]
    pub fn end(&self) -> Option<SystemTime> {
        deadline::time(&self.until)
    }

    /// What a ban of this address covers: an IPv6 host owns its whole /64.
    #[must_use]
    pub fn network(address: IpAddr) -> IpNet {
        let address = address.to_canonical();
        IpNet::new_assert(address, if address.is_ipv4() { 32 } else { 64 }).trunc()
    }

    /// The id of the ban of an address.
    #[must_use]
    pub fn id(address: IpAddr) -> String {
        Self::network(address).addr().to_string().replace(':', "-")
    }

    /// The address in an id, or in the usual notation.
    #[must_use]
    pub fn address(id: &str) -> Option<IpAddr> {
        id.replace('-', ":").parse().ok()
    }
}

impl Kind for Ban {
    const NAME: &'static str = "ban";
    const HELP: &'static str = "IP addresses from which no server accepts SIP requests";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::deadline("until", LEVEL, "When the ban ends, such as 2h (default: when removed)").set_by(SetBy::Use),
        Field::new("reason", Text, LEVEL, "Why the address is banned").set_by(SetBy::Use),
    ];
    const EXAMPLE: &'static str = r#"{"reason":"scanner","until":"2100-01-31T18:00:00Z"}"#;
    const NODE_WRITABLE: bool = true;

    fn canonical_id(text: &str) -> Option<String> {
        Self::address(text).map(Self::id)
    }

    fn validate(&self) -> Result<(), InvalidField> {
        rules::optional("until", &self.until, deadline::rule)?;
        rules::optional("reason", &self.reason, description)
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        if !check.before.exists(check.record)? && check.before.record_count(Schema::of::<Self>())? >= MOST {
            return Ok(Some(format!(
                "there are {MOST} bans already: use a firewall for longer lists"
            )));
        }
        let why = || "name it by an IP address, such as 203.0.113.7".to_owned();
        Ok(Self::address(&check.record.id).is_none().then(why))
    }
}

/// When an address is banned. There is at most one record; without one, the defaults apply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct BanPolicy {
    /// Failed authentications within ten minutes, at all servers together; 0 bans nobody.
    pub failures: u64,
    /// The length of a ban.
    pub minutes: u64,
    /// Networks that are never blocked.
    pub allow: Vec<String>,
    /// Whether only failures over TCP, TLS and WebSocket count, whose source cannot be forged.
    pub ignore_udp: bool,
}

impl Default for BanPolicy {
    fn default() -> Self {
        Self {
            failures: 30,
            minutes: 60,
            allow: Vec::new(),
            ignore_udp: false,
        }
    }
}

impl BanPolicy {
    /// Whether a ban of the address would block any that it lists.
    #[must_use]
    pub fn allows(&self, address: IpAddr) -> bool {
        rules::overlaps(&self.allow, Ban::network(address))
    }
}

impl Kind for BanPolicy {
    const NAME: &'static str = "ban-policy";
    const HELP: &'static str = "When failed authentications lead to a ban";
    const ACCESS: Access = Provider::ACCESS;
    #[rustfmt::skip]
    const FIELDS: &'static [Field] = &[
        Field::new("failures", Integer, LEVEL, "Failed authentications in ten minutes (default 30; 0: never ban)"),
        Field::new("minutes", Integer, LEVEL, "Length of a ban (default 60)"),
        Field::new("allow", List, LEVEL, "Network that is never blocked").labelled("Allowed networks"),
        Field::new("ignore_udp", Boolean, LEVEL, "Do not count failures over UDP, whose source can be forged")
            .labelled("Ignore UDP"),
    ];
    const EXAMPLE: &'static str = r#"{"allow":["192.0.2.0/24"],"failures":20,"ignore_udp":true,"minutes":120}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        if self.failures > 0 {
            rules::range("failures", self.failures, 5..=10_000)?;
        }
        rules::range("minutes", self.minutes, 1..=43_200)?;
        rules::list("allow", &self.allow, 200, rules::network)
    }

    fn keys(&self) -> Vec<String> {
        vec!["the ban |policy".to_owned()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowed_ipv6_host_exempts_the_network_that_a_ban_would_cover() {
        let policy = BanPolicy {
            allow: vec!["2001:db8::5".to_owned()],
            ..BanPolicy::default()
        };
        let allows = |address: &str| policy.allows(address.parse().expect("an address"));
        assert_eq!(["2001:db8::", "2001:db8:0:1::"].map(allows), [true, false]);
    }
}
