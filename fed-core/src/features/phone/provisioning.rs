//! What all phones have in common.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::{DETAILS_LEVEL, LEVEL, Phone, check_key};
use crate::call::hours::Calendar;
use crate::call::{Check, Objection};
use crate::kinds::FieldType::{List, Map, Text};
use crate::kinds::{Access, Domain, Field, Input, InvalidField, Kind, RecordRef, rules};

/// How the nodes serve the phones' files. They listen only while this record exists, and there is at most one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Provisioning {
    /// Where phones reach the nodes: `https://HOST[:PORT]`.
    pub url: String,
    /// The id of the [`Domain`] in which they find their servers.
    pub domain: String,
    /// The path of the certificate chain, on every server.
    pub certificate: String,
    /// The path of its private key.
    pub private_key: String,
    /// The address on which the nodes listen.
    pub listen: String,
    /// The networks from which a phone may ask by its MAC address alone.
    pub enrol_network: Vec<String>,
    /// The IANA time zone of phones whose site has none.
    pub time_zone: Option<String>,
    /// Further keys, as `VENDOR.KEY`.
    pub keys: BTreeMap<String, String>,
    /// The NTP server of all phones.
    pub time_server: Option<String>,
}

impl Default for Provisioning {
    fn default() -> Self {
        Self {
            url: String::new(),
            domain: String::new(),
            certificate: String::new(),
            private_key: String::new(),
            listen: "0.0.0.0:7443".to_owned(),
            enrol_network: Vec::new(),
            time_zone: None,
            keys: BTreeMap::new(),
            time_server: None,
        }
    }
}

impl Provisioning {
    /// Whether a phone at this address may ask by its MAC address alone.
    #[must_use]
    pub fn enrols_from(&self, source: IpAddr) -> bool {
        rules::overlaps(&self.enrol_network, source.to_canonical().into())
    }

    /// The folder from which a phone fetches its files.
    #[must_use]
    pub fn url_of(&self, mac: &str, token: &str) -> String {
        format!("{}/{mac}-{token}", self.url.trim_end_matches('/'))
    }

    fn calendar(&self) -> Calendar<'_> {
        Calendar {
            hours: &[],
            holidays: &[],
            time_zone: &self.time_zone,
        }
    }
}

fn url(text: &str) -> Result<(), String> {
    let host = text.strip_prefix("https://").unwrap_or_default().trim_end_matches('/');
    let valid =
        (1..=60).contains(&host.len()) && host.bytes().all(|c| c.is_ascii_alphanumeric() || b".-:[]".contains(&c));
    valid
        .then_some(())
        .ok_or_else(|| "use https://HOST or https://HOST:PORT, without a path".to_owned())
}

fn path(text: &str) -> Result<(), String> {
    let valid = text.starts_with('/') && text.len() <= 255 && !text.contains(char::is_control);
    valid
        .then_some(())
        .ok_or_else(|| "give the absolute path of a PEM file".to_owned())
}

impl Kind for Provisioning {
    const NAME: &'static str = "provisioning";
    const HELP: &'static str = "The HTTPS service from which phones fetch their configuration";
    const ACCESS: Access = Phone::ACCESS;
    #[rustfmt::skip]
    const FIELDS: &'static [Field] = &[
        Field::new("url", Text, LEVEL, "Where phones reach the nodes, such as https://sip.example.com:7443")
            .labelled("URL").required(),
        Field::new("domain", Text, LEVEL, "Domain in which phones find their servers")
            .input(Input::Reference(&["domain"])).required(),
        Field::new("certificate", Text, LEVEL, "Path of the certificate chain on every server").required(),
        Field::new("private_key", Text, LEVEL, "Path of its private key").required(),
        Field::new("listen", Text, LEVEL, "Address on which the nodes listen (default 0.0.0.0:7443)").advanced(),
        Field::new("enrol_network", List, LEVEL, "Network from which a new phone may ask by its MAC address")
            .labelled("Enrolment networks"),
        Field::new("time_zone", Text, LEVEL, "Time zone of phones whose site has none").input(Input::TimeZone),
        Field::new("keys", Map, LEVEL, "Further key for all phones of a vendor (yealink.lang.gui=German)").advanced(),
        Field::new("time_server", Text, DETAILS_LEVEL, "NTP server of the phones (default: that of DHCP or the vendor)"),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"certificate":"/etc/fed-node/phones.crt","domain":"example","enrol_network":["192.0.2.0/24"],"#,
        r#""keys":{"snom.language":"Deutsch"},"listen":"127.0.0.1:443","private_key":"/etc/fed-node/phones.key","#,
        r#""time_server":"ntp.example.com","time_zone":"Europe/Berlin","url":"https://sip.example.com"}"#
    );

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("url", &self.url, url)?;
        rules::value("domain", &self.domain, rules::id)?;
        rules::value("certificate", &self.certificate, path)?;
        rules::value("private_key", &self.private_key, path)?;
        rules::value("listen", &self.listen, |text| {
            let address = text.parse::<SocketAddr>().map(drop);
            address.map_err(|_| "use an address and a port, such as 0.0.0.0:7443 or [::]:7443".to_owned())
        })?;
        rules::list("enrol_network", &self.enrol_network, 100, rules::network)?;
        rules::optional("time_server", &self.time_server, |host| {
            let valid = url(&format!("https://{host}")).is_ok() && !host.ends_with('/');
            valid.then_some(()).ok_or("use a host name or an address".to_owned())
        })?;
        for (name, value) in &self.keys {
            let (vendor, key) = name.split_once('.').unwrap_or((name, ""));
            rules::one_of(vendor, &Phone::VENDORS)
                .map_err(|why| InvalidField::new(&format!("key {name}"), format!("begin with the vendor: {why}")))?;
            check_key(key, value)?;
        }
        self.calendar().validate()
    }

    fn references(&self) -> Vec<RecordRef> {
        vec![RecordRef::new(Domain::NAME, &self.domain)]
    }

    fn keys(&self) -> Vec<String> {
        vec!["the provisioning |service".to_owned()]
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        Ok(self.calendar().objection(check.clock))
    }
}
