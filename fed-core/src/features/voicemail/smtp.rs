//! The mail servers through which voicemail is sent.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::record::{ADDRESS_RULE, is_address, is_host, require};
use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind};
use crate::records::Role;

/// A mail server. Several are tried in the order of their ids.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SmtpServer {
    /// Its name or IP address.
    pub host: String,
    /// `None`: the usual port for `tls`.
    pub port: Option<u64>,
    /// `starttls`, `implicit` or `none`.
    pub tls: String,
    /// The sender's address; `None`: the recipient's own.
    pub from: Option<String>,
    /// The account, if the server requires one.
    pub username: Option<String>,
    /// The account's password.
    pub password: Option<String>,
}

impl Default for SmtpServer {
    fn default() -> Self {
        Self {
            host: String::new(),
            port: None,
            tls: "starttls".to_owned(),
            from: None,
            username: None,
            password: None,
        }
    }
}

/// Omits the password.
impl fmt::Debug for SmtpServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SmtpServer")
            .field("host", &self.host)
            .finish_non_exhaustive()
    }
}

const CREDENTIAL_RULE: &str = "use 1 to 255 bytes without control characters";

fn is_credential(text: &str) -> bool {
    (1..=255).contains(&text.len()) && !text.contains(char::is_control)
}

const TLS_MODES: &[&str] = &["starttls", "implicit", "none"];

impl Kind for SmtpServer {
    const NAME: &'static str = "smtp";
    const HELP: &'static str = "Mail servers for voicemail and alerts";
    /// Changing the host would send the password there.
    const ACCESS: Access = Access {
        read: Role::Reader,
        write: Role::Admin,
    };
    const FIELDS: &'static [Field] = &[
        Field::new("host", FieldType::Text, 6, "Name or IP address of the server").required(),
        Field::new(
            "port",
            FieldType::Integer,
            6,
            "Port (default 587, 465 or 25, according to the TLS mode)",
        ),
        Field::new("tls", FieldType::Text, 6, "starttls (default), implicit or none")
            .labelled("TLS")
            .input(Input::Choice(TLS_MODES)),
        Field::new(
            "from",
            FieldType::Text,
            6,
            "Sender's address (default: the recipient's)",
        ),
        Field::new("username", FieldType::Text, 6, "Account at the server"),
        Field::secret("password", 6, "Its password", |text| {
            is_credential(text).then_some(()).ok_or(CREDENTIAL_RULE)
        }),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"from":"pbx@example.com","host":"mail.example.com","password":"secret","port":2465,"#,
        r#""tls":"implicit","username":"pbx"}"#
    );

    fn validate(&self) -> Result<(), InvalidField> {
        let ip = self.host.parse::<IpAddr>().ok();
        require(
            ip.is_some() || is_host(&self.host),
            "host",
            "use a host name or an IP address, without a port",
        )?;
        require(
            self.port.is_none_or(|port| (1..=65_535).contains(&port)),
            "port",
            "use 1 to 65535",
        )?;
        require(
            TLS_MODES.contains(&self.tls.as_str()),
            "tls",
            "use starttls, implicit or none",
        )?;
        require(self.from.as_deref().is_none_or(is_address), "from", ADDRESS_RULE)?;
        require(
            self.username.as_deref().is_none_or(is_credential),
            "username",
            CREDENTIAL_RULE,
        )?;
        require(
            self.username.is_some() == self.password.is_some(),
            "password",
            "give both a username and a password, or neither",
        )?;
        let private = self.tls != "none" || self.host == "localhost" || ip.is_some_and(|ip| ip.is_loopback());
        require(
            self.password.is_none() || private,
            "tls",
            "a password needs TLS, except on loopback",
        )
    }
}
