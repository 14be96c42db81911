//! Trunks: accounts at providers, and the nodes that use them.

use serde::{Deserialize, Serialize};

use crate::call::{Check, Objection};
use crate::kinds::FieldType::{Boolean, Integer, List, Text};
use crate::kinds::{Access, Field, InvalidField, Kind, Provider, RecordRef, rules};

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
        Field::new("provider", Text, 7, "Name of the provider"),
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
        ),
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
        ),
        Field::new(
            "node",
            List,
            7,
            "Node at which it runs (default: all, unless a zone is given)",
        ),
        Field::new("zone", List, 7, "Zone in which it runs"),
        Field::new(
            "caller_id",
            Text,
            7,
            "Main number: the default caller ID, and that of emergency calls",
        ),
        Field::new(
            "max_channels",
            Integer,
            7,
            "Simultaneous calls in the federation (default 0: unlimited)",
        ),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"auth_name":"login","caller_id":"+12025550100","expiry":300,"max_channels":10,"node":["n1"],"#,
        r#""password":"secret","provider":"example","register":true,"username":"account","zone":["east"]}"#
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
        rules::range("max_channels", self.max_channels, 0..=100_000)
    }

    fn references(&self) -> Vec<RecordRef> {
        vec![RecordRef::new(Provider::NAME, &self.provider)]
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        crate::trunks::objection(check.view, check.record)
    }
}
