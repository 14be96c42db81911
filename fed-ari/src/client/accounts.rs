//! Who serves ARI. Any account of a machine may take Asterisk's port while it is down, and would be shown the password by the next request.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use reqwest::Url;

use super::listening::{self, Listening};

/// Whoever has the port is none of the accounts that may.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Stranger {
    #[error("account {0} of this machine")]
    Account(u32),
    /// It was there a moment ago, or is not of this machine's network.
    #[error("an unknown account")]
    Nobody,
}

/// Asked after each new connection, before anything is sent over it.
#[derive(Clone, Debug)]
pub(super) struct Guard {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    /// None where the address is a name: any address of loopback.
    host: Option<IpAddr>,
    port: u16,
    accounts: BTreeSet<u32>,
}

impl Guard {
    pub(super) fn new(url: &Url, accounts: BTreeSet<u32>) -> Self {
        let host = url.host_str().unwrap_or_default();
        let inner = Inner {
            host: host.trim_matches(['[', ']']).parse().ok(),
            port: url.port_or_known_default().unwrap_or(80),
            accounts,
        };
        Self { inner: Arc::new(inner) }
    }

    /// Looks who listens there now.
    ///
    /// # Errors
    /// [`Stranger`] as the cause, where it is none of the accounts; others where the kernel does not say who listens.
    pub(super) async fn check(self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let port = self.inner.port;
        // It may have to be read from tables, which takes long.
        let listening = tokio::task::spawn_blocking(move || listening::at_port(port)).await??;
        Ok(self.inner.look(&listening)?)
    }
}

impl Inner {
    fn look(&self, listening: &[Listening]) -> Result<(), Stranger> {
        let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let hosts = self.host.as_ref().map_or(&loopback[..], std::slice::from_ref);
        let answering: Vec<u32> = hosts
            .iter()
            .flat_map(|host| answering(listening, SocketAddr::new(*host, self.port)))
            .collect();
        if answering.is_empty() {
            return Err(Stranger::Nobody);
        }
        let stranger = answering.into_iter().find(|account| !self.accounts.contains(account));
        stranger.map_or(Ok(()), |account| Err(Stranger::Account(account)))
    }
}

/// The accounts whose sockets answer there: the kernel takes what is bound to the address, else what is bound to all, and a socket of IPv6 for
/// IPv4 only where there is no other.
fn answering(listening: &[Listening], address: SocketAddr) -> Vec<u32> {
    let host = address.ip().to_canonical();
    let all = [IpAddr::from(Ipv4Addr::UNSPECIFIED), IpAddr::from(Ipv6Addr::UNSPECIFIED)];
    let all = if host.is_ipv4() { &all[..] } else { &all[1..] };
    let bound_to = |ip: &IpAddr| -> Vec<u32> {
        let there = listening.iter().filter(|(at, _)| at.port() == address.port());
        let exactly = there.filter(|(at, _)| at.ip().to_canonical() == *ip);
        exactly.map(|(_, account)| *account).collect()
    };
    let mut found = std::iter::once(&host).chain(all).map(bound_to);
    found.find(|accounts| !accounts.is_empty()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_is_bound_most_exactly_must_be_one_that_may() {
        const MAY: u32 = 102;
        for (url, listening, found) in [
            ("http://127.0.0.1:8088", &[("127.0.0.1:8088", 102)][..], Ok(())),
            ("http://127.0.0.1:8088", &[("0.0.0.0:8088", 102)], Ok(())),
            ("http://127.0.0.1:8088", &[("[::]:8088", 102)], Ok(())),
            ("http://[::1]:8088", &[("[::1]:8088", 102)], Ok(())),
            ("http://localhost:8088", &[("127.0.0.1:8088", 102)], Ok(())),
            (
                "http://127.0.0.1:8088",
                &[("127.0.0.1:8088", 1000)],
                Err(Stranger::Account(1000)),
            ),
            (
                "http://127.0.0.1:8088",
                &[("0.0.0.0:8088", 1000)],
                Err(Stranger::Account(1000)),
            ),
            (
                "http://127.0.0.1:8088",
                &[("[::ffff:127.0.0.1]:8088", 1000)],
                Err(Stranger::Account(1000)),
            ),
            // A name may lead to either.
            (
                "http://localhost:8088",
                &[("127.0.0.1:8088", 102), ("[::1]:8088", 1000)],
                Err(Stranger::Account(1000)),
            ),
            // Others are somewhere else, and keep nobody from his Asterisk.
            (
                "http://127.0.0.1:8088",
                &[("[::]:8088", 1000), ("0.0.0.0:8088", 102)],
                Ok(()),
            ),
            (
                "http://localhost:8088",
                &[("127.0.0.1:8088", 102), ("127.0.0.2:8088", 1000)],
                Ok(()),
            ),
            (
                "http://[::1]:8088",
                &[("0.0.0.0:8088", 1000), ("[::]:8088", 102)],
                Ok(()),
            ),
            (
                "http://127.0.0.1:8088",
                &[
                    ("127.0.0.1:8088", 102),
                    ("0.0.0.0:8088", 1000),
                    ("127.0.0.2:8088", 1000),
                    ("127.0.0.1:80", 1000),
                ],
                Ok(()),
            ),
            ("http://127.0.0.1", &[("127.0.0.1:80", 102)], Ok(())),
            (
                "http://127.0.0.1:8088",
                &[("127.0.0.2:8088", 102)],
                Err(Stranger::Nobody),
            ),
        ] {
            let guard = Guard::new(&url.parse().expect("an address"), BTreeSet::from([0, MAY]));
            let listening: Vec<_> = listening
                .iter()
                .map(|(at, account)| (at.parse().expect("an address"), *account))
                .collect();
            assert_eq!(guard.inner.look(&listening), found, "{url} {listening:?}");
        }
    }
}
