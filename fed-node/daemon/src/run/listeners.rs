//! Starts the FastAGI and SIP redirect servers that the local Asterisk queries.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use fed_ari::port::MapPort;
use fed_ari::router::{FastAgi, OwnDial, Router};
use fed_core::ids::{DeviceId, NodeId};
use fed_node_base::config::{Config, RedirectTransport};
use fed_node_base::install;
use tokio::net::UdpSocket;

use super::error::RunError;
use crate::server::sip::{self, MapLocator, RedirectServer, Stamp, Stamper};

pub(super) fn agi_failed(config: &Config, source: std::io::Error) -> RunError {
    RunError::Agi {
        address: config.agi.listen.to_string(),
        source,
    }
}

pub(super) async fn bind_agi(config: &Config) -> Result<FastAgi, RunError> {
    let address = config
        .agi
        .listen
        .resolve_one()
        .await
        .map_err(|source| agi_failed(config, source))?;
    FastAgi::bind(address)
        .await
        .map_err(|source| agi_failed(config, source))
}

/// Capabilities given out by the redirect server draw from the router's nonces: one sequence for the whole node.
struct RouterStamper(Arc<Router>);

impl Stamper for RouterStamper {
    fn stamp(&self) -> Stamp {
        let elapsed = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap_or_default();
        let now_unix_s = u32::try_from(elapsed.as_secs()).unwrap_or(u32::MAX);
        Stamp {
            now_unix_s,
            nonce: self.0.next_nonce(),
        }
    }

    fn stamp_for(&self, node: NodeId) -> Stamp {
        Stamp {
            now_unix_s: self.0.unix_s_at(node),
            ..self.stamp()
        }
    }

    fn redirected(&self, call_id: &str, asked: &str, to: Option<NodeId>) {
        self.0.redirected(call_id, asked, to);
    }

    fn forward(&self, device: &DeviceId, dial: &OwnDial) -> Option<String> {
        self.0.forward(device, dial)
    }

    fn rings_already(&self, device: &DeviceId) -> bool {
        self.0.rings_already(device)
    }

    async fn silent(&self, among: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        self.0.still_silent(among.into_iter()).await
    }
}

/// This host's address towards the other servers, if it has one.
///
/// Asterisk offers its media at the address by which it reaches whom it asks first, and keeps that offer when it is redirected: asked over loopback, the
/// other server would send its media to its own loopback, until the caller's first packet tells it better (res_pjsip's `pjsip_message_filter.c`).
pub(super) async fn own_address(config: &Config) -> Option<IpAddr> {
    let advertised = config.sip_advertised().resolve_one().await.ok()?;
    let any: IpAddr = match advertised.ip() {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // Nothing is sent: the kernel says which address it would send from. That is the advertised one where it is this host's.
    let socket = UdpSocket::bind((any, 0)).await.ok()?;
    socket.connect(advertised).await.ok()?;
    let own = socket.local_addr().ok()?.ip();
    (!own.is_loopback()).then_some(own)
}

pub(super) async fn start_redirect(
    config: &Config,
    own: Option<IpAddr>,
    port: &Arc<dyn MapPort>,
    router: &Arc<Router>,
) -> Result<RedirectServer, sip::StartError> {
    let locator = MapLocator::new(port.clone(), Duration::from_millis(config.redirect.budget_ms));
    for warning in config.redirect.warnings() {
        tracing::warn!("{warning}");
    }
    let listen = &config.redirect.listen;
    // Who asks from another host hears nothing there either, unless `redirect.allow` has it.
    let beside = own.filter(|_| listen.is_loopback() && listen.port() != 0);
    let beside = beside.map(|ip| SocketAddr::new(ip, listen.port()).to_string());
    let listen = sip::RedirectConfig {
        listen: std::iter::once(listen.to_string()).chain(beside).collect(),
        allow: sip::LOOPBACK
            .into_iter()
            .chain(config.redirect.allow.iter().copied())
            .collect(),
        sip_port: config.sip_advertised().port(),
        ..Default::default()
    };
    RedirectServer::start(listen, port.here(), locator, RouterStamper(router.clone())).await
}

/// Where this host's own Asterisk reaches what listens at these addresses: at its own one, if it can.
fn reached(listening: &[SocketAddr], own: Option<IpAddr>) -> Option<SocketAddr> {
    let own = own.and_then(|own| {
        let there = |at: &&SocketAddr| at.ip() == own || at.ip().is_unspecified() && at.is_ipv4() == own.is_ipv4();
        let port = listening.iter().find(there)?.port();
        Some(SocketAddr::new(own, port))
    });
    own.or_else(|| listening.first().copied().map(reachable))
}

fn reachable(mut address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    address
}

/// The redirect server as this host's own Asterisk reaches it; empty where nothing is listened on.
pub(super) fn redirect_reached(config: &Config, listening: &[SocketAddr], own: Option<IpAddr>) -> String {
    let transport = match install::redirect_transport(config) {
        (RedirectTransport::Tcp, _) => ";transport=tcp",
        (RedirectTransport::Udp | RedirectTransport::Auto, _) => "",
    };
    reached(listening, own)
        .map(|address| format!("{address}{transport}"))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn asterisk_asks_at_its_own_address_where_that_is_listened_on() {
        for (listening, own, expected) in [
            (
                vec!["127.0.0.1:302", "192.0.2.1:302"],
                Some("192.0.2.1"),
                "192.0.2.1:302",
            ),
            (vec!["0.0.0.0:302"], Some("192.0.2.1"), "192.0.2.1:302"),
            (vec!["0.0.0.0:302"], Some("2001:db8::1"), "127.0.0.1:302"),
            (vec!["[::]:302"], None, "[::1]:302"),
            (vec!["192.0.2.7:302"], Some("192.0.2.1"), "192.0.2.7:302"),
            (vec!["127.0.0.1:302"], None, "127.0.0.1:302"),
        ] {
            let parsed: Vec<SocketAddr> = listening.iter().map(|at| at.parse().expect("an address")).collect();
            let own = own.map(|own| own.parse().expect("an address"));
            assert_eq!(
                reached(&parsed, own),
                Some(expected.parse().expect("an address")),
                "{listening:?}"
            );
        }
        assert_eq!(reached(&[], None), None);
    }
}
