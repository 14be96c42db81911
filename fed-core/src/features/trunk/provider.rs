//! Providers: carriers and other telephone systems outside the federation.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::call::{Check, Objection};
use crate::features::voicemail::is_host;
use crate::kinds::FieldType::{Boolean, Integer, List, Text};
use crate::kinds::{Access, Field, Input, InvalidField, Kind, SmtpServer, rules};
use crate::records::CODECS;

/// How a provider is reached. Accounts are [`Trunk`](super::Trunk)s.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Provider {
    /// Its name or IP address.
    pub host: String,
    /// 0: from DNS, or the protocol's usual port.
    pub port: u64,
    /// `udp`, `tcp` or `tls` for SIP, or `iax2`.
    pub protocol: String,
    /// Addresses, networks and names from which it calls; empty: `host`.
    pub source: Vec<String>,
    /// Its SIP domain, if `host` is only a proxy.
    pub domain: Option<String>,
    /// A transport of `pjsip.conf`.
    pub transport: Option<String>,
    /// Codecs, best first.
    pub codec: Vec<String>,
    /// Seconds between reachability probes; 0 disables them.
    pub qualify: u64,
    /// Whether `From` carries the caller ID instead of the account.
    pub caller_id_in_from: bool,
}

impl Default for Provider {
    fn default() -> Self {
        Self {
            host: String::new(),
            port: 0,
            protocol: "udp".to_owned(),
            source: Vec::new(),
            domain: None,
            transport: None,
            codec: vec!["ulaw".to_owned(), "alaw".to_owned()],
            qualify: 15,
            caller_id_in_from: false,
        }
    }
}

impl Provider {
    /// Whether it speaks IAX2 instead of SIP.
    #[must_use]
    pub fn is_iax2(&self) -> bool {
        self.protocol == "iax2"
    }

    /// Where its calls come from.
    #[must_use]
    pub fn sources(&self) -> &[String] {
        if self.source.is_empty() {
            std::slice::from_ref(&self.host)
        } else {
            &self.source
        }
    }

    /// Whether a source needs DNS.
    #[must_use]
    pub fn has_named_source(&self) -> bool {
        self.sources()
            .iter()
            .any(|source| !source.contains('/') && source.parse::<IpAddr>().is_err())
    }
}

fn host(text: &str) -> Result<(), String> {
    let valid = text.parse::<IpAddr>().is_ok() || (is_host(text) && text.contains(char::is_alphabetic));
    // To chan_iax2, `dynamic` means that the peer registers from anywhere.
    (valid && !text.eq_ignore_ascii_case("dynamic"))
        .then_some(())
        .ok_or_else(|| "use a host name or an IP address, without a port".to_owned())
}

fn source(text: &str) -> Result<(), String> {
    let Some((address, bits)) = text.split_once('/') else {
        return host(text);
    };
    match (address.parse::<IpAddr>(), bits.parse::<u8>()) {
        (Ok(IpAddr::V4(_)), Ok(8..=32)) | (Ok(IpAddr::V6(_)), Ok(16..=128)) => Ok(()),
        _ => Err("use the provider's own network, such as 192.0.2.0/24, and at most a /8".to_owned()),
    }
}

const PROTOCOLS: &[&str] = &["udp", "tcp", "tls", "iax2"];

impl Kind for Provider {
    const NAME: &'static str = "provider";
    const HELP: &'static str = "Carriers and other telephone systems, over SIP or IAX2";
    const ACCESS: Access = SmtpServer::ACCESS;
    const FIELDS: &'static [Field] = &[
        Field::new("host", Text, 7, "Name or IP address of its server").required(),
        Field::new(
            "port",
            Integer,
            7,
            "Port (default 0: from DNS, or the protocol's usual port)",
        ),
        Field::new("protocol", Text, 7, "udp (default), tcp or tls for SIP, or iax2").input(Input::Choice(PROTOCOLS)),
        Field::new(
            "source",
            List,
            7,
            "Address, network or name from which it calls (default: the host)",
        )
        .labelled("Sources")
        .advanced(),
        Field::new("domain", Text, 7, "SIP domain, if the host is only an outbound proxy").advanced(),
        Field::new(
            "transport",
            Text,
            7,
            "Name of a transport in pjsip.conf (default: any that fits)",
        )
        .advanced(),
        Field::new("codec", List, 7, "Codec, best first (default: ulaw, alaw)")
            .labelled("Codecs")
            .input(Input::Choice(CODECS))
            .advanced(),
        Field::new(
            "qualify",
            Integer,
            7,
            "Seconds between reachability probes (default 15; 0: none)",
        )
        .advanced(),
        Field::new(
            "caller_id_in_from",
            Boolean,
            7,
            "Put the caller ID into From, instead of the account",
        )
        .labelled("Caller ID in From")
        .advanced(),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"caller_id_in_from":true,"codec":["alaw"],"domain":"example.com","host":"sip.example.com","port":5070,"#,
        r#""protocol":"tcp","qualify":30,"source":["192.0.2.0/24"],"transport":"public"}"#
    );

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("host", &self.host, host)?;
        rules::range("port", self.port, 0..=65_535)?;
        rules::value("protocol", &self.protocol, |name| rules::one_of(name, PROTOCOLS))?;
        rules::list("source", &self.source, 50, source)?;
        rules::optional("domain", &self.domain, host)?;
        rules::optional("transport", &self.transport, rules::id)?;
        rules::required("codec", &self.codec, 10, |name| rules::one_of(name, CODECS))?;
        rules::range("qualify", self.qualify, 0..=3_600)?;
        if self.is_iax2() && (self.domain.is_some() || self.transport.is_some() || self.caller_id_in_from) {
            return Err(InvalidField::new(
                "protocol",
                "domain, transport and caller_id_in_from apply only to SIP",
            ));
        }
        if self.is_iax2() && !self.source.is_empty() && self.has_named_source() {
            return Err(InvalidField::new(
                "source",
                "IAX2 takes addresses and networks, not names",
            ));
        }
        Ok(())
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        // Sources that an earlier release has accepted must not block other changes.
        match check.before.record::<Self>(&check.record.id)? {
            Some(old) if (old.value.sources(), old.value.is_iax2()) == (self.sources(), self.is_iax2()) => {
                super::check::trunks(check.view, check.record)
            }
            _ => crate::trunks::objection(check.view, check.record),
        }
    }
}
