//! Resolves the names of other servers before Asterisk dials them. Asterisk's default SIP resolver asks only the
//! DNS, so it does not find a name that is in `/etc/hosts`.

use std::{
    collections::HashMap,
    net::SocketAddr,
    ops::Range,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::{net::lookup_host, time::timeout};

use super::dialling::Dialling;

/// How long the result of a lookup is reused.
const CACHED: Duration = Duration::from_secs(10);

/// The longest a lookup may delay a call.
const TIMEOUT: Duration = Duration::from_millis(250);

/// The system resolver with a cache, by `host:port`.
#[derive(Default)]
pub(super) struct Resolver {
    cache: Mutex<HashMap<String, (Instant, Option<SocketAddr>)>>,
    /// Whether trunks are peers of `chan_sip`, which hold the address themselves.
    pub(super) by_chan_sip: AtomicBool,
}

impl Resolver {
    /// Replaces host names by addresses in the legs to other nodes. A name that does not resolve is left to Asterisk.
    pub(super) async fn resolve(&self, decision: &mut Dialling) {
        let mut lookups = Vec::new();
        for (_, dial) in decision.remote_legs() {
            lookups.push(self.rewrite(dial));
        }
        join_all(lookups).await;
    }

    pub(super) async fn rewrite(&self, dial: &mut String) {
        if self.by_chan_sip.load(Ordering::Relaxed)
            && let Some((target, _)) = dial.strip_prefix("PJSIP/").and_then(|rest| rest.split_once('@'))
        {
            *dial = format!("SIP/{}", target.replacen("/sip:", "/", 1));
        } else if let Some(name) = host_name(dial)
            && let Some(address) = self.lookup(&dial[name.clone()]).await
        {
            dial.replace_range(name, &address.to_string());
        }
    }

    async fn lookup(&self, name: &str) -> Option<SocketAddr> {
        let cached = self.cache.lock().get(name).copied();
        if let Some((at, address)) = cached
            && at.elapsed() < CACHED
        {
            return address;
        }
        let address = match timeout(TIMEOUT, lookup_host(name)).await {
            // IPv4 first: not every Asterisk has an IPv6 transport.
            Ok(Ok(found)) => found.min_by_key(SocketAddr::is_ipv6),
            Ok(Err(_)) => None,
            Err(_) => cached.and_then(|(_, address)| address),
        };
        self.cache.lock().insert(name.to_owned(), (Instant::now(), address));
        address
    }
}

/// Where `host:port` is in a dial string, unless the host is an IP address.
fn host_name(dial: &str) -> Option<Range<usize>> {
    let start = dial.rfind('@')? + 1;
    let host = dial[start..].split(';').next()?;
    host.parse::<SocketAddr>().is_err().then(|| start..start + host.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_resolved_names_are_replaced() {
        let resolver = Resolver::default();
        for (name, address) in [("pbx:5060", "192.0.2.7:5060".parse().ok()), ("gone:5060", None)] {
            resolver.cache.lock().insert(name.to_owned(), (Instant::now(), address));
        }
        for (host, expected) in [
            ("pbx:5060", "192.0.2.7:5060"),
            ("pbx:5060;transport=tcp", "192.0.2.7:5060;transport=tcp"),
            ("gone:5060", "gone:5060"),
            ("[2001:db8::1]:5060", "[2001:db8::1]:5060"),
        ] {
            let mut dial = format!("PJSIP/fed-node-2/sip:a~b@{host}");
            resolver.rewrite(&mut dial).await;
            assert_eq!(dial, format!("PJSIP/fed-node-2/sip:a~b@{expected}"));
        }
    }

    mod fuzz {
        #[test]
        fn a_damaged_dial_string_has_its_host_within_it() {
            let corpus = [b"PJSIP/fed/sip:ann@pbx:5060;transport=tcp".to_vec()];
            crate::fuzzing::fuzz("dial string", &corpus, &["@", ";", "é"], |bytes| {
                let text = String::from_utf8_lossy(bytes);
                super::host_name(&text).is_some_and(|host| !text[host].is_empty())
            });
        }
    }
}
