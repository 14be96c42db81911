//! The names and AMI requests in which `chan_sip` and `chan_iax2` differ.
//!
//! With read-only realtime, both keep each peer's one registration in Asterisk's database, and read it back whenever
//! they load the peer. Only a loaded peer's registration expires.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use fed_core::records::Technology;

use crate::ami::{Ami, AmiError};

/// Ends a contact of `chan_sip`. PJSIP writes no escape where none is needed, so its phones cannot imitate this.
const CHAN_SIP: &str = ";chan%5Fsip";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Driver {
    Sip,
    Iax2,
}

impl Driver {
    fn pick(self, sip: &'static str, iax2: &'static str) -> &'static str {
        match self {
            Self::Sip => sip,
            Self::Iax2 => iax2,
        }
    }

    /// As in dial strings and channel names.
    pub(crate) fn technology(self) -> &'static str {
        self.pick("SIP", "IAX2")
    }

    pub(crate) fn module(self) -> &'static str {
        self.pick("chan_sip.so", "chan_iax2.so")
    }

    pub(crate) fn file(self) -> &'static str {
        self.pick("sip.conf", "iax.conf")
    }

    /// Its peers in the realtime database.
    pub(crate) fn table(self) -> &'static str {
        self.pick("sip_peer", "iax_peer")
    }

    /// Its registrations in Asterisk's database.
    pub(crate) fn registry(self) -> &'static str {
        self.pick("SIP/Registry", "IAX/Registry")
    }

    /// A dialplan expression: `&` and the peer's dial string if it is registered, otherwise nothing.
    pub(crate) fn leg(self, peer: &str) -> String {
        format!(
            "${{IF(${{DB_EXISTS({}/{peer})}}?&{}/{peer})}}",
            self.registry(),
            self.technology()
        )
    }

    pub(crate) fn of_technology(technology: Technology) -> Option<Self> {
        match technology {
            Technology::Pjsip => None,
            Technology::Sip => Some(Self::Sip),
            Technology::Iax2 => Some(Self::Iax2),
        }
    }

    /// Splits `IAX2/alice`.
    pub(crate) fn split(name: &str) -> Option<(Self, &str)> {
        let (technology, rest) = name.split_once('/')?;
        let driver = [Self::Sip, Self::Iax2]
            .into_iter()
            .find(|driver| driver.technology() == technology)?;
        Some((driver, rest))
    }

    /// The driver and the peer of a channel such as `IAX2/alice-4711`.
    pub(crate) fn of_channel(channel: &str) -> Option<(Self, &str)> {
        Self::split(channel.rsplit_once('-')?.0)
    }

    pub(crate) fn of_contact(uri: &str) -> Option<Self> {
        let sip = uri.ends_with(CHAN_SIP).then_some(Self::Sip);
        sip.or(uri.starts_with("iax2:").then_some(Self::Iax2))
    }

    /// The contact in a registry entry, `ADDRESS:PORT:EXPIRY[:...]`.
    fn parse_contact(self, peer: &str, entry: &str) -> Option<String> {
        let mut prefixes = entry.match_indices(':').map(|(end, _)| &entry[..end]);
        let found = prefixes.find_map(|prefix| prefix.parse::<SocketAddr>().ok().filter(|found| found.port() != 0))?;
        let address = SocketAddr::new(found.ip(), found.port());
        Some(format!(
            "{}:{peer}@{address}{}",
            self.pick("sip", "iax2"),
            self.pick(CHAN_SIP, "")
        ))
    }

    pub(crate) async fn contact(self, ami: &Ami, peer: &str) -> Result<Option<String>, AmiError> {
        // AMI may not call the DB function.
        let output = ami.command(&format!("database get {} {peer}", self.registry())).await?;
        let entry = output.strip_prefix("Value: ");
        Ok(entry.and_then(|entry| self.parse_contact(peer, entry)))
    }

    /// The peers that have a registration, including the administrator's own.
    pub(crate) async fn registered(self, ami: &Ami) -> Result<BTreeSet<String>, AmiError> {
        Ok(ami.database(self.registry()).await?.into_keys().collect())
    }

    /// Those of the `selected` peers that are registered over a connection, each with a `transport` option that keeps
    /// it: `chan_sip` loads a peer with its first transport, and then finds the connection by its address.
    pub(crate) async fn connected(
        self,
        ami: &Ami,
        selected: impl Fn(&str) -> bool,
    ) -> Result<BTreeMap<String, String>, AmiError> {
        let mut found = BTreeMap::new();
        if self == Self::Sip {
            for (peer, entry) in ami.database(self.registry()).await? {
                let entry = entry.to_ascii_lowercase();
                if (entry.contains(";transport=t") || entry.contains(":sips:")) && selected(&peer) {
                    let shown = ami.command(&format!("sip show peer {peer}")).await;
                    found.extend(shown.ok().and_then(|shown| transports(&shown)).map(|list| (peer, list)));
                }
            }
        }
        Ok(found)
    }

    /// Loads a peer unless it is cached, and returns whether it exists.
    pub(crate) async fn load(self, ami: &Ami, peer: &str) -> Result<bool, AmiError> {
        let function = format!("{}({peer},dynamic)", self.pick("SIPPEER", "IAXPEER"));
        Ok(!ami.variable("", &function).await?.is_empty())
    }

    /// Drops a peer from the cache, or all of them, and keeps their registrations. The commands that take one name
    /// would end the registration, at once for IAX2 and by a leftover timer for SIP.
    pub(crate) async fn prune(self, ami: &Ami, peer: Option<&str>) -> Result<(), AmiError> {
        let command = match (self, peer) {
            (Self::Sip, Some(peer)) => format!("sip prune realtime peer like ^{peer}$"),
            _ => format!("{} prune realtime all", self.pick("sip", "iax2")),
        };
        ami.command(&command).await.map(drop)
    }

    pub(crate) async fn unregister(self, ami: &Ami, peer: &str) -> Result<(), AmiError> {
        self.load(ami, peer).await?;
        // `iax2 unregister` leaves its timer running, which would end the peer's next registration.
        let command = self.pick("sip unregister", "iax2 prune realtime");
        ami.command(&format!("{command} {peer}")).await?;
        ami.command(&format!("database del {} {peer}", self.registry()))
            .await
            .map(drop)
    }
}

/// The transports that the output of `sip show peer` allows, with the current one first.
fn transports(shown: &str) -> Option<String> {
    let value = |label| {
        let rest = shown.lines().find_map(|line| line.trim().strip_prefix(label))?;
        Some(rest.trim_start_matches([' ', ':']))
    };
    let (current, mut all) = (
        value("Prim.Transp.")?,
        Vec::from_iter(value("Allowed.Trsp")?.split(',')),
    );
    all.sort_by_key(|name| *name != current);
    Some(all.join(",").to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use fed_core::ids::ContactUri;

    use super::*;

    #[test]
    fn a_registry_entry_yields_its_address_and_nothing_that_the_phone_wrote() {
        for (driver, entry, contact) in [
            (Driver::Iax2, "192.0.2.1:4569:60", Some("iax2:a@192.0.2.1:4569")),
            (
                Driver::Sip,
                "[fe80::1%2]:5060:60:x:sip:x&y@h",
                Some("sip:a@[fe80::1]:5060;chan%5Fsip"),
            ),
            (Driver::Sip, "(null):0:60", None),
            (Driver::Iax2, "", None),
        ] {
            assert_eq!(driver.parse_contact("a", entry).as_deref(), contact);
            assert!(contact.is_none_or(|uri| ContactUri::new(uri).is_ok() && Driver::of_contact(uri) == Some(driver)));
        }
    }
}
