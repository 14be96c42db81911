//! Trunks: accounts at providers, and the nodes that use them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::rewrite;
use crate::call::{Check, Objection};
use crate::features::site::LEVEL;
use crate::kinds::FieldType::{Boolean, Integer, List, Map, Text};
use crate::kinds::{Access, Field, Input, InvalidField, Kind, Profile, Provider, RecordRef, rules};

/// Endpoint options that keep a provider from reaching more than its DIDs, or that the provider's record sets.
const RESERVED: &str = "allow allow_subscribe allow_transfer aor.qualify_frequency context message_context \
                        outbound_auth overlap_context subscribe_context transport";

/// A connection to a provider.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Trunk {
    /// The id of its [`Provider`].
    pub provider: String,
    /// The account; `None` if the provider authenticates by address.
    pub username: Option<String>,
    /// SIP: the digest user name. IAX2: the name under which the provider calls. `None`: `username`.
    pub auth_name: Option<String>,
    /// The account's password.
    pub password: Option<String>,
    /// Whether one node registers the account.
    pub register: bool,
    /// Seconds for which a SIP registration is requested.
    pub expiry: u64,
    /// Names of the nodes at which it runs. Without nodes and zones it runs everywhere.
    pub node: Vec<String>,
    /// Zones in which it runs.
    pub zone: Vec<String>,
    /// Its main number.
    pub caller_id: Option<String>,
    /// Simultaneous calls in both directions, in the whole federation; 0 is unlimited.
    pub max_channels: u64,
    /// Whether it is out of service.
    pub disabled: bool,
    /// PJSIP options, as in a [`Profile`].
    pub options: BTreeMap<String, String>,
    /// Rules `OLD=NEW` for the prefix of called numbers.
    pub rewrite_number: Vec<String>,
    /// The same for the caller ID that it presents.
    pub rewrite_caller_id: Vec<String>,
    /// The same for the numbers of outside callers.
    pub rewrite_inbound: Vec<String>,
    /// The SIP header that holds the DID.
    pub did_header: Option<String>,
    /// Whether a forwarded outside call presents its caller, and the forwarding user in `Diversion`.
    pub diversion: bool,
    /// Whether a drained node unregisters only after its successor has registered.
    pub overlap: bool,
    /// A dialplan context that runs as a subroutine for each inbound call.
    pub inbound_hook: Option<String>,
    /// The same on each outbound leg, except in an emergency.
    pub outbound_hook: Option<String>,
    /// Outside calls per day, in the whole federation; 0 is unlimited.
    pub daily_calls: u64,
    /// Their minutes; 0 is unlimited.
    pub daily_minutes: u64,
    /// The e-mail addresses that are told when it reaches one of these.
    pub cap_alert: Vec<String>,
}

impl Default for Trunk {
    fn default() -> Self {
        Self {
            provider: String::new(),
            username: None,
            auth_name: None,
            password: None,
            register: false,
            expiry: 120,
            node: Vec::new(),
            zone: Vec::new(),
            caller_id: None,
            max_channels: 0,
            disabled: false,
            options: BTreeMap::new(),
            rewrite_number: Vec::new(),
            rewrite_caller_id: Vec::new(),
            rewrite_inbound: Vec::new(),
            did_header: None,
            diversion: false,
            overlap: false,
            inbound_hook: None,
            outbound_hook: None,
            daily_calls: 0,
            daily_minutes: 0,
            cap_alert: Vec::new(),
        }
    }
}

impl Trunk {
    /// The rule of [`Trunk::suits_iax2`].
    pub const IAX2_PASSWORD: &str = "a password without @ : ; [ > and backslash";

    /// Whether `iax.conf` can hold the password.
    #[must_use]
    pub fn suits_iax2(password: &str) -> bool {
        !password.contains(['@', ':', ';', '[', '>', '\\'])
    }

    /// `auth_name` or its default; empty without an account.
    #[must_use]
    pub fn login(&self) -> &str {
        self.auth_name
            .as_deref()
            .or(self.username.as_deref())
            .unwrap_or_default()
    }

    /// Its PJSIP options.
    #[must_use]
    pub fn profile(&self) -> Profile {
        self.options.iter().collect()
    }

    /// An outside caller's number as phones show it.
    #[must_use]
    pub fn inbound_number(&self, received: &str) -> String {
        rewrite::apply(&self.rewrite_inbound, received)
    }

    /// A caller ID as the provider gets it.
    #[doc(hidden)]
    #[must_use]
    pub fn presented_number(&self, caller_id: &str) -> String {
        rewrite::apply(&self.rewrite_caller_id, caller_id)
    }
}

fn token(text: &str) -> Result<(), String> {
    let plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    (plain && (1..=64).contains(&text.len()))
        .then_some(())
        .ok_or_else(|| "use 1 to 64 letters, digits, _ and -".to_owned())
}

fn hook(context: &str) -> Result<(), String> {
    match context.to_ascii_lowercase().starts_with("fed-") {
        true => Err("name a context of your own".to_owned()),
        false => token(context),
    }
}

fn account(text: &str, punctuation: &str) -> Result<(), String> {
    let plain = text
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c));
    (plain && (1..=64).contains(&text.len()))
        .then_some(())
        .ok_or_else(|| format!("use 1 to 64 letters, digits and {punctuation}"))
}

impl Kind for Trunk {
    const NAME: &'static str = "trunk";
    const HELP: &'static str = "Accounts at providers, and where they run";
    const ACCESS: Access = Provider::ACCESS;
    const FIELDS: &'static [Field] = &[
        Field::new("provider", Text, 7, "Name of the provider")
            .input(Input::Reference(&["provider"]))
            .required(),
        Field::new(
            "username",
            Text,
            7,
            "Account (default: none; the provider checks the address)",
        ),
        Field::new(
            "auth_name",
            Text,
            7,
            "SIP digest name, or the name under which an IAX2 provider calls",
        )
        .labelled("Authentication name")
        .advanced(),
        Field::secret("password", 7, "Password of the account", |text| {
            let valid = (1..=79).contains(&text.len()) && text.trim() == text && !text.contains(char::is_control);
            valid
                .then_some(())
                .ok_or("use 1 to 79 bytes without control characters and outer spaces")
        }),
        Field::new("register", Boolean, 7, "Register the account, from one node at a time"),
        Field::new(
            "expiry",
            Integer,
            7,
            "Seconds for which a SIP registration is requested (default 120)",
        )
        .advanced(),
        Field::new(
            "node",
            List,
            7,
            "Node at which it runs (default: all, unless a zone is given)",
        )
        .labelled("Servers")
        .input(Input::Reference(&["node"]))
        .advanced(),
        Field::new("zone", List, 7, "Zone in which it runs")
            .labelled("Zones")
            .advanced(),
        Field::new(
            "caller_id",
            Text,
            7,
            "Main number: the default caller ID, and that of emergency calls",
        )
        .phone_number()
        .labelled("Caller ID"),
        Field::new(
            "max_channels",
            Integer,
            7,
            "Simultaneous calls in the federation (default 0: unlimited)",
        ),
        Field::new(
            "disabled",
            Boolean,
            9,
            "Take it out of service; calls in progress continue",
        ),
        Field::new(
            "options",
            Map,
            9,
            "PJSIP endpoint option (dtmf_mode=info) or aor option (aor.qualify_timeout=5)",
        )
        .advanced(),
        Field::new(
            "rewrite_number",
            List,
            9,
            "OLD=NEW for the prefix of called numbers, such as +49=0",
        )
        .advanced(),
        Field::new(
            "rewrite_caller_id",
            List,
            9,
            "OLD=NEW for the prefix of the caller ID that it presents",
        )
        .labelled("Rewrite caller ID")
        .advanced(),
        Field::new(
            "rewrite_inbound",
            List,
            9,
            "OLD=NEW for the prefix of outside callers' numbers",
        )
        .advanced(),
        Field::new(
            "did_header",
            Text,
            9,
            "SIP header that holds the DID, such as P-Called-Party-ID",
        )
        .labelled("DID header")
        .advanced(),
        Field::new(
            "diversion",
            Boolean,
            9,
            "Forwarded outside calls present their caller, with a Diversion header",
        )
        .advanced(),
        Field::new(
            "overlap",
            Boolean,
            9,
            "Drain without a gap; the provider must unregister contacts one by one",
        )
        .advanced(),
        Field::new(
            "inbound_hook",
            Text,
            9,
            "Your dialplan context to run for each inbound call",
        )
        .advanced(),
        Field::new(
            "outbound_hook",
            Text,
            9,
            "Your dialplan context to run on each outbound leg",
        )
        .advanced(),
        Field::new(
            "daily_calls",
            Integer,
            LEVEL,
            "Outside calls per day (default 0: unlimited)",
        )
        .advanced(),
        Field::new(
            "daily_minutes",
            Integer,
            LEVEL,
            "Minutes of outside calls per day (default 0: unlimited)",
        )
        .advanced(),
        Field::new(
            "cap_alert",
            List,
            LEVEL,
            "E-mail address to alert when a daily cap is reached",
        )
        .labelled("Alert addresses")
        .advanced(),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"auth_name":"login","caller_id":"+12025550100","cap_alert":["ops@example.com"],"daily_calls":2000,"#,
        r#""daily_minutes":6000,"did_header":"To","disabled":true,"diversion":true,"#,
        r#""expiry":300,"inbound_hook":"in","max_channels":10,"node":["n1"],"options":{"dtmf_mode":"info"},"#,
        r#""outbound_hook":"out","overlap":true,"password":"secret","provider":"example","register":true,"#,
        r#""rewrite_caller_id":["+1="],"rewrite_inbound":["+1=91"],"rewrite_number":["+=011"],"#,
        r#""username":"account","zone":["east"]}"#
    );

    fn validate(&self) -> Result<(), InvalidField> {
        if self.provider.is_empty() {
            return Err(InvalidField::new("provider", "give the name of a provider"));
        }
        rules::value("provider", &self.provider, rules::id)?;
        rules::optional("username", &self.username, |text| account(text, "+*._-"))?;
        rules::optional("auth_name", &self.auth_name, |text| account(text, "+*._-@"))?;
        if self.username.is_some() != self.password.is_some() {
            return Err(InvalidField::new(
                "password",
                "give both a username and a password, or neither",
            ));
        }
        if self.username.is_none() && (self.register || self.auth_name.is_some()) {
            return Err(InvalidField::new(
                "username",
                "register and auth_name need a username and a password",
            ));
        }
        rules::range("expiry", self.expiry, 30..=86_400)?;
        rules::list("node", &self.node, 100, rules::node_name)?;
        rules::list("zone", &self.zone, 100, |zone| {
            let valid = (1..=40).contains(&zone.chars().count()) && !zone.contains(char::is_control);
            valid
                .then_some(())
                .ok_or_else(|| "use the value of a node's node.zone".to_owned())
        })?;
        rules::optional("caller_id", &self.caller_id, rules::external_number)?;
        if let Some(name) = RESERVED.split(' ').find(|name| self.options.contains_key(*name)) {
            let why = "the federation sets it; see the provider's fields, and --inbound-hook";
            return Err(InvalidField::new(&format!("option {name}"), why));
        }
        self.profile().validate()?;
        rewrite::check("rewrite_number", &self.rewrite_number)?;
        rewrite::check("rewrite_caller_id", &self.rewrite_caller_id)?;
        rewrite::check("rewrite_inbound", &self.rewrite_inbound)?;
        rules::optional("did_header", &self.did_header, token)?;
        rules::optional("inbound_hook", &self.inbound_hook, hook)?;
        rules::optional("outbound_hook", &self.outbound_hook, hook)?;
        rules::caps(self.daily_calls, self.daily_minutes, &self.cap_alert)?;
        rules::range("max_channels", self.max_channels, 0..=100_000)
    }

    fn references(&self) -> Vec<RecordRef> {
        vec![RecordRef::new(Provider::NAME, &self.provider)]
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        crate::trunks::objection(check.view, check.record)
    }
}
