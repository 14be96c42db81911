//! The record of a site.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::LEVEL;
use crate::call::hours::Calendar;
use crate::call::{Check, Objection, Warnings};
use crate::features::outbound::hidden_warnings;
use crate::features::voicemail::is_address;
use crate::kinds::FieldType::{List, Text};
use crate::kinds::{Access, Field, Input, InvalidField, Kind, Owner, Provider, RecordRef, Trunk, is_id, rules};

/// Digits.
pub(super) const LONGEST_PREFIX: usize = 4;

/// With those of the route, the attempts must fit into one variable of the dialplan.
const MOST_TRUNKS: usize = 4;

/// A place with phones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Site {
    /// The networks from which its phones register.
    pub network: Vec<String>,
    /// The names of its servers.
    pub node: Vec<String>,
    /// Its street address, for alerts.
    pub address: Option<String>,
    /// The trunks that its emergency calls try first, in order.
    pub emergency_trunk: Vec<String>,
    /// The number that they present.
    pub callback: Option<String>,
    /// Each [`Recipient`] of its alerts.
    pub alert: Vec<String>,
    /// The digits that turn its short numbers into the federation's.
    pub prefix: Option<String>,
    /// Its IANA time zone.
    pub time_zone: Option<String>,
}

/// Who is alerted of an emergency call, and how.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recipient<'a> {
    /// `call:USER`.
    Call(&'a str),
    /// `text:USER`.
    Text(&'a str),
    /// `mail:ADDRESS`.
    Mail(&'a str),
}

impl<'a> Recipient<'a> {
    /// Reads an item of [`Site::alert`].
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        match text.split_once(':')? {
            ("call", user) if is_id(user) => Some(Self::Call(user)),
            ("text", user) if is_id(user) => Some(Self::Text(user)),
            ("mail", address) if is_address(address) => Some(Self::Mail(address)),
            _ => None,
        }
    }
}

impl Site {
    /// Whether a trunk is one of its emergency trunks, or runs only at its servers.
    pub(crate) fn owns(&self, id: &str, trunk: &Trunk) -> bool {
        let is_local = trunk.zone.is_empty() && trunk.node.iter().all(|name| self.node.contains(name));
        self.emergency_trunk.iter().any(|own| own == id) || is_local && !trunk.node.is_empty()
    }

    fn calendar(&self) -> Calendar<'_> {
        Calendar {
            hours: &[],
            holidays: &[],
            time_zone: &self.time_zone,
        }
    }
}

fn network(text: &str) -> Result<(), String> {
    let network = match text.parse() {
        Ok(network @ IpNet::V4(_)) if network.prefix_len() >= 8 => network,
        Ok(network @ IpNet::V6(_)) if (16..=64).contains(&network.prefix_len()) => network,
        _ => return Err("use a network such as 10.1.0.0/16: /8 to /32 for IPv4, /16 to /64 for IPv6".to_owned()),
    };
    // One spelling, so that the keys of two sites collide.
    let canonical = network.trunc().to_string();
    (text == canonical).then_some(()).ok_or(format!("write {canonical}"))
}

/// The rule for text that alerts show.
pub(crate) fn description(text: &str) -> Result<(), String> {
    let valid = !text.trim().is_empty() && text.len() <= 200 && !text.contains(char::is_control);
    valid
        .then_some(())
        .ok_or_else(|| "use one line of at most 200 bytes".to_owned())
}

impl Kind for Site {
    const NAME: &'static str = "site";
    const HELP: &'static str = "Where phones are: emergency trunks, alerts and short numbers";
    const ACCESS: Access = Provider::ACCESS;
    #[rustfmt::skip]
    const FIELDS: &'static [Field] = &[
        Field::new("network", List, LEVEL, "Network from which its phones register, such as 10.1.0.0/16")
            .labelled("Networks"),
        Field::new("node", List, LEVEL, "Server whose phones are at this site, unless their network says otherwise")
            .labelled("Servers").input(Input::Reference(&["node"])),
        Field::new("address", Text, LEVEL, "Street address, for alerts"),
        Field::new("emergency_trunk", List, LEVEL, "Trunk for its emergency calls, in the order of failover")
            .labelled("Emergency trunks").input(Input::Reference(&["trunk"])),
        Field::new("callback", Text, LEVEL, "Number that its emergency calls present").phone_number().labelled("Callback number"),
        Field::new("alert", List, LEVEL, "Who is alerted of an emergency call: call:USER, text:USER or mail:ADDRESS")
            .labelled("Alerts"),
        Field::new("prefix", Text, LEVEL, "Digits that its phones may omit from the start of a number"),
        Field::new("time_zone", Text, LEVEL, "Time zone of its phones and alerts, such as Europe/Berlin")
            .input(Input::TimeZone),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"address":"1 Main Street","alert":["call:example"],"callback":"+12025550111","#,
        r#""emergency_trunk":["example"],"network":["192.0.2.0/24"],"node":["n1"],"prefix":"81","#,
        r#""time_zone":"America/New_York"}"#
    );

    fn validate(&self) -> Result<(), InvalidField> {
        rules::list("network", &self.network, 50, network)?;
        rules::list("node", &self.node, 100, rules::node_name)?;
        rules::optional("address", &self.address, description)?;
        rules::list("emergency_trunk", &self.emergency_trunk, MOST_TRUNKS, rules::id)?;
        rules::optional("callback", &self.callback, rules::external_number)?;
        rules::list("alert", &self.alert, 20, |text| {
            let recipient = Recipient::parse(text).map(drop);
            recipient.ok_or_else(|| "write call:USER, text:USER or mail:ADDRESS".to_owned())
        })?;
        rules::optional("prefix", &self.prefix, |text| {
            let valid = (1..=LONGEST_PREFIX).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_digit());
            valid.then_some(()).ok_or(format!("use 1 to {LONGEST_PREFIX} digits"))
        })?;
        self.calendar().validate()
    }

    fn references(&self) -> Vec<RecordRef> {
        let users = self.alert.iter().filter_map(|text| match Recipient::parse(text)? {
            Recipient::Call(user) | Recipient::Text(user) => Some(Owner::User.reference(user)),
            Recipient::Mail(_) => None,
        });
        let trunks = self.emergency_trunk.iter().map(|id| RecordRef::new(Trunk::NAME, id));
        users.chain(trunks).collect()
    }

    fn keys(&self) -> Vec<String> {
        let networks = self.network.iter().map(|network| format!("network |{network}"));
        let servers = self.node.iter().map(|name| format!("server |{name}"));
        let prefix = self.prefix.as_deref().map(prefix_key);
        networks.chain(servers).chain(prefix).collect()
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        let before: Self = check.before.record_or_default(&check.record.id)?;
        // A server that has left since must not block other changes.
        for name in self.node.iter().filter(|name| !before.node.contains(name)) {
            if check.view.node_by_name(name)?.is_none() {
                return Ok(Some(format!("node {name} does not exist: see `fed-node node list`")));
            }
        }
        Ok(self.calendar().objection(check.clock))
    }

    fn warnings(&self, check: &Check<'_>) -> Warnings {
        match self.emergency_trunk.is_empty() {
            true => Ok(Vec::new()),
            false => hidden_warnings(check.view),
        }
    }
}

pub(super) fn prefix_key(prefix: &str) -> String {
    format!("site prefix |{prefix}")
}
