//! A trunk together with its provider, and what Asterisk needs for it.

use std::net::IpAddr;

use fed_core::{
    features::floating::FloatingAddress,
    ids::NodeId,
    kinds::{Provider, Schema, Trunk},
    kv::StoreError,
    map::MapView,
    trunks::Servers,
};
use ipnet::IpNet;

use crate::{port::MapPort, render::NO_MESSAGES, runtime::declared::Options};

const CONTEXT: &str = "fed-inbound";

/// The name of a trunk's objects in Asterisk. No device id begins with `fed-`.
pub(crate) fn object_name(trunk: &str) -> String {
    format!("fed-line-{trunk}")
}

#[derive(Clone)]
pub(crate) struct Line {
    pub(crate) id: String,
    pub(crate) trunk: Trunk,
    pub(crate) provider: Provider,
    pub(crate) owner: Option<NodeId>,
    /// Whether this node is the owner.
    pub(crate) registers: bool,
    runs_here: bool,
    /// Whether another trunk here takes calls from one of its sources. See [`Line::mark_shared`].
    shares_source: bool,
}

fn options(pairs: &[(&'static str, &str)]) -> Options {
    let set = pairs.iter().filter(|(_, value)| !value.is_empty());
    set.map(|(name, value)| (*name, (*value).to_owned())).collect()
}

/// The administrator's options replace the federation's, except for the variables.
fn overridden<'a>(mut own: Options, custom: impl Iterator<Item = (&'static str, &'a str)>) -> Options {
    for (name, value) in custom {
        own.retain(|(other, _)| *other != name || name == "set_var");
        own.push((name, value.to_owned()));
    }
    own
}

fn bracketed(host: &str) -> String {
    if host.contains(':') {
        format!("[{host}]")
    } else {
        host.to_owned()
    }
}

/// Whether calls to the provider leave from a floating address.
fn floats(provider: &Provider) -> bool {
    (provider.transport.as_deref()).is_some_and(|name| FloatingAddress::of_transport(name).is_some())
}

impl Line {
    fn read(view: &MapView<'_>, servers: &Servers, here: NodeId, id: &str) -> Result<Option<Self>, StoreError> {
        let Some(trunk) = view.record::<Trunk>(id)? else {
            return Ok(None);
        };
        let owner = servers.owner(id, &trunk);
        let mut provider = view
            .record::<Provider>(&trunk.value.provider)?
            .map(|record| record.value);
        // Only the holder can send probes, and its heir must not wait for the next one.
        (provider.iter_mut().filter(|provider| floats(provider))).for_each(|provider| provider.qualify = 0);
        Ok(provider.map(|provider| Self {
            id: id.to_owned(),
            provider,
            owner,
            registers: owner == Some(here),
            runs_here: servers.runs_here(&trunk.value),
            shares_source: false,
            trunk: trunk.value,
        }))
    }

    pub(crate) fn find(port: &dyn MapPort, id: &str) -> Result<Option<Self>, StoreError> {
        let snapshot = port.local();
        Self::read(
            &snapshot.view(),
            &Servers::read(&snapshot.view(), port.here())?,
            port.here(),
            id,
        )
    }

    /// The trunks that run at this node, including the disabled ones.
    pub(crate) fn all_here(port: &dyn MapPort) -> Result<Vec<Self>, StoreError> {
        let (snapshot, mut lines) = (port.local(), Vec::new());
        let view = snapshot.view();
        if view.record_count(Schema::of::<Trunk>())? > 0 {
            let servers = Servers::read(&view, port.here())?;
            for (id, _) in view.record_bodies(Schema::of::<Trunk>(), "", usize::MAX)? {
                lines.extend(Self::read(&view, &servers, port.here(), &id)?.filter(|line| line.runs_here));
            }
        }
        Ok(lines)
    }

    /// Marks the trunks whose calls Asterisk may take for those of another.
    pub(super) fn mark_shared(lines: &mut [Self]) {
        for index in 0..lines.len() {
            let shares = |other: &Self| other.id != lines[index].id && other.also_takes(&lines[index], None);
            lines[index].shares_source = lines.iter().any(shares);
        }
    }

    /// Whether this SIP trunk takes calls that `other` takes: those from `address`, or without one from any source.
    pub(crate) fn also_takes(&self, other: &Self, address: Option<IpAddr>) -> bool {
        let network = |source: &str| (source.parse().ok()).or_else(|| source.parse::<IpAddr>().ok().map(IpNet::from));
        let overlap = |own: &String, theirs: &String| match (network(own), network(theirs), address) {
            (Some(own), _, Some(address)) => own.contains(&address),
            (Some(own), Some(theirs), None) => own.contains(&theirs) || theirs.contains(&own),
            _ => own.eq_ignore_ascii_case(theirs),
        };
        let is_shared = |own| other.provider.sources().iter().any(|theirs| overlap(own, theirs));
        !self.provider.is_iax2() && !other.provider.is_iax2() && self.provider.sources().iter().any(is_shared)
    }

    /// The trunk without the administrator's PJSIP options, for an Asterisk that rejects one. `None` if it has none.
    pub(crate) fn without_options(&self) -> Option<Self> {
        let mut plain = self.clone();
        (!std::mem::take(&mut plain.trunk.options).is_empty()).then_some(plain)
    }

    /// What `fed-inbound` needs to know.
    pub(crate) fn inbound_variables(&self) -> [(&'static str, &str); 3] {
        [
            ("FED_TRUNK", &self.id),
            ("FED_DID_HEADER", self.trunk.did_header.as_deref().unwrap_or_default()),
            ("FED_HOOK", self.trunk.inbound_hook.as_deref().unwrap_or_default()),
        ]
    }

    /// The same under the option that sets a channel variable.
    fn variables(&self, option: &'static str) -> Options {
        let shares = self.shares_source.then_some(("FED_SHARES", "1"));
        let all = self.inbound_variables().into_iter().chain(shares);
        Vec::from_iter(
            all.filter(|(_, value)| !value.is_empty())
                .map(|(name, value)| (option, format!("{name}={value}"))),
        )
    }

    pub(crate) fn name(&self) -> String {
        object_name(&self.id)
    }

    pub(crate) fn dial_string(&self, number: &str) -> String {
        match self.provider.is_iax2() {
            true => format!("IAX2/{}/{number}", self.name()),
            false => format!("PJSIP/{number}@{}", self.name()),
        }
    }

    /// As [`Line::dial_string`], but Asterisk calls the provider even if it does not answer probes.
    pub(crate) fn forced_dial_string(&self, number: &str) -> String {
        match self.provider.is_iax2() {
            true => format!("IAX2/{}/{number}", self.unprobed_name()),
            false => {
                let user = format!("sip:{}@", number.replace('#', "%23"));
                format!("PJSIP/{}/{}", self.name(), self.uris().0.replacen("sip:", &user, 1))
            }
        }
    }

    fn unprobed_name(&self) -> String {
        format!("fed-unprobed-{}", self.id)
    }

    pub(crate) fn username(&self) -> &str {
        self.trunk.username.as_deref().unwrap_or_default()
    }

    pub(crate) fn password(&self) -> &str {
        self.trunk.password.as_deref().unwrap_or_default()
    }

    /// `host` or `host:port`.
    pub(crate) fn address(&self) -> String {
        match self.provider.port {
            0 => bracketed(&self.provider.host),
            port => format!("{}:{port}", bracketed(&self.provider.host)),
        }
    }

    pub(crate) fn domain(&self) -> String {
        bracketed(self.provider.domain.as_ref().unwrap_or(&self.provider.host))
    }

    /// The request URI, and the outbound proxy or nothing.
    fn uris(&self) -> (String, String) {
        let uri = |address: String| match self.provider.protocol.as_str() {
            "udp" => format!("sip:{address}"),
            protocol => format!("sip:{address};transport={protocol}"),
        };
        match self.provider.domain {
            Some(_) => (uri(self.domain()), format!("{};lr", uri(self.address()))),
            None => (uri(self.address()), String::new()),
        }
    }

    fn codecs(&self) -> String {
        format!("!all,{}", self.provider.codec.join(","))
    }

    /// The provider's realm is not known beforehand, so this needs the password and not a digest.
    pub(crate) fn auth(&self) -> Options {
        options(&[("username", self.trunk.login()), ("password", self.password())])
    }

    pub(crate) fn aor(&self) -> Options {
        let ((uri, proxy), qualify) = (self.uris(), self.provider.qualify.to_string());
        let own = options(&[
            ("contact", &uri),
            ("outbound_proxy", &proxy),
            ("qualify_frequency", &qualify),
        ]);
        overridden(own, self.trunk.profile().aor_options())
    }

    pub(crate) fn endpoint(&self) -> Options {
        let (name, domain, has_account) = (self.name(), self.domain(), self.trunk.username.is_some());
        let own = options(&[
            ("context", CONTEXT),
            ("message_context", NO_MESSAGES),
            ("identify_by", "ip"),
            ("allow_transfer", "no"),
            ("allow_subscribe", "no"),
            ("aors", &name),
            ("outbound_auth", if has_account { &name } else { "" }),
            ("outbound_proxy", &self.uris().1),
            ("transport", self.provider.transport.as_deref().unwrap_or_default()),
            (
                "from_user",
                if self.provider.caller_id_in_from {
                    ""
                } else {
                    self.username()
                },
            ),
            ("from_domain", if has_account { &domain } else { "" }),
            ("allow", &self.codecs()),
            (
                "media_encryption",
                if self.provider.protocol == "tls" { "sdes" } else { "no" },
            ),
            ("direct_media", "no"),
            ("rtp_symmetric", "yes"),
            // Tones for a provider without telephone events.
            ("dtmf_mode", "auto"),
            ("send_pai", "yes"),
            // A withheld number travels with `Privacy: id`, and providers refuse a call without one.
            ("trust_id_outbound", "yes"),
            // Both would reveal internal numbers.
            ("send_diversion", "no"),
            ("send_connected_line", "no"),
        ]);
        // An endpoint's transport would bind its RTP too, but the SDP names the server's own address.
        let any = if self.provider.transport.as_ref().is_some_and(|name| name.contains('.')) {
            "0.0.0.0"
        } else {
            "::"
        };
        let media = [("media_address", any), ("bind_rtp_to_media_address", "yes")];
        let media = options(if floats(&self.provider) { &media } else { &[] });
        overridden(
            [own, media, self.variables("set_var")].concat(),
            self.trunk.profile().endpoint_options(),
        )
    }

    pub(crate) fn identify(&self) -> Options {
        options(&[
            ("endpoint", &self.name()),
            ("match", &self.provider.sources().join(",")),
        ])
    }

    pub(crate) fn registration(&self) -> Options {
        let (name, (uri, proxy)) = (self.name(), self.uris());
        // The owner of the registration need not hold a floating address, and so uses its own.
        let transport = self.provider.transport.as_deref().filter(|_| !floats(&self.provider));
        options(&[
            ("server_uri", &uri),
            ("client_uri", &format!("sip:{}@{}", self.username(), self.domain())),
            ("contact_user", self.username()),
            ("outbound_auth", &name),
            ("outbound_proxy", &proxy),
            ("transport", transport.unwrap_or_default()),
            ("expiration", &self.trunk.expiry.to_string()),
            ("line", "yes"),
            ("endpoint", &name),
            ("max_random_initial_delay", "0"),
            // Never give up, but retry a rejected password slowly: providers lock accounts.
            ("max_retries", "1000000000"),
            ("retry_interval", "10"),
            ("forbidden_retry_interval", "120"),
            ("fatal_retry_interval", "120"),
        ])
    }

    /// The sections of `iax.conf` for calls to and from the provider.
    pub(crate) fn iax_sections(&self) -> [(String, Options); 3] {
        let provider = &self.provider;
        let both = options(&[
            ("secret", self.password()),
            ("auth", "md5"),
            ("context", CONTEXT),
            ("allow", &self.codecs()),
            ("transfer", "no"),
        ]);
        let interval_ms = (provider.qualify * 1_000).to_string();
        let peer = options(&[
            ("type", "peer"),
            ("host", &provider.host),
            (
                "port",
                &if provider.port == 0 {
                    String::new()
                } else {
                    provider.port.to_string()
                },
            ),
            ("username", self.username()),
        ]);
        let probes = options(&[
            ("qualify", if provider.qualify == 0 { "no" } else { "3000" }),
            ("qualifyfreqok", &interval_ms),
            ("qualifyfreqnotok", &interval_ms),
        ]);
        let mut user = [options(&[("type", "user")]), self.variables("setvar")].concat();
        if !provider.has_named_source() {
            user.push(("deny", "0.0.0.0/0,::/0".to_owned()));
            user.extend(provider.sources().iter().map(|source| ("permit", source.clone())));
        }
        [
            (self.name(), [peer.clone(), probes, both.clone()].concat()),
            (self.unprobed_name(), [peer, both.clone()].concat()),
            (self.trunk.login().to_owned(), [user, both].concat()),
        ]
    }
}
