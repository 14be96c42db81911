//! Keeps Asterisk's TLS transport and certificate in line with the `trunk_encryption` setting.

use std::collections::BTreeSet;
use std::error::Error;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use fed_ari::client::AriClient;
use fed_ari::port::{MapEvent, MapPort};
use fed_ari::services::reload_module;
use fed_ari::trunk_encryption::{self, CA_FILE, FOLDER, IDENTITY_FILE, TRANSPORT_FILE, transport_id};
use fed_core::event::Change;
use fed_node_base::address::Address;
use fed_node_base::install::{self, TlsFolder};
use tokio::sync::watch;

use crate::security::{RENEW_AFTER, TrunkCa};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The pause before a reload is repeated. Reloading is expensive with many endpoints.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The result of the last check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct EncryptionStatus {
    /// Whether this node can write the files that encryption needs.
    pub(super) ready: bool,
    /// Why encryption does not work although it is turned on.
    pub(super) fault: Option<String>,
}

/// The task that maintains the transport.
pub(super) struct TrunkEncryption {
    pub(super) map: Arc<dyn MapPort>,
    pub(super) client: AriClient,
    pub(super) config_dir: PathBuf,
    /// Set after a reload that may have failed.
    pub(super) retry_at: Option<Instant>,
}

impl TrunkEncryption {
    /// Checks periodically and when a trunk setting changes, until the map stops.
    pub(super) async fn run(mut self, status: watch::Sender<EncryptionStatus>) {
        let mut interval = tokio::time::interval(CHECK_INTERVAL);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let is_setting = |change: &Change| matches!(change, Change::SettingPut { key } if key.starts_with("trunk_"));
        let mut changes = self.map.watch_only(self.map.applied(), Box::new(is_setting));
        loop {
            tokio::select! {
                _ = interval.tick() => {}
                event = changes.next() => match event {
                    MapEvent::Changes { .. } => {}
                    MapEvent::Compacted => changes = self.map.watch_only(self.map.applied(), Box::new(is_setting)),
                    MapEvent::Stopped => return,
                },
            }
            let folder = TlsFolder::open(&self.config_dir);
            let ready = folder.is_ok() && self.client.has_ari();
            let fault = self.reconcile(folder).await.err();
            let fault = fault.map(|error| format!("trunk encryption: {error}"));
            let now = EncryptionStatus { ready, fault };
            if *status.borrow() != now {
                if let Some(fault) = &now.fault {
                    tracing::warn!("{fault}");
                }
                status.send_replace(now);
            }
        }
    }

    async fn reconcile(&mut self, folder: std::io::Result<TlsFolder>) -> Fallible<()> {
        let Some(port) = trunk_encryption::port(&self.map.local().view())? else {
            // A transport that exists stays, for the calls that use it.
            return Ok(());
        };
        if !self.client.has_ari() {
            return Err("it needs PJSIP, so this server has no calls with others".into());
        }
        let folder = folder.map_err(|error| {
            format!(
                "cannot write to {}: {error}; run `fed-node asterisk-config --write` and restart fed-node",
                self.config_dir.join(FOLDER).display()
            )
        })?;
        let (bind, hosts) = self.addresses().await?;
        let loaded = self.client.has_transport(&transport_id(port)).await?;
        // Asterisk 16 reports success for a TLS transport whose port is taken.
        if !loaded && TcpListener::bind((bind, port)).is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
            return Err(format!("TCP port {port} is in use; choose another with the setting trunk_tls_port").into());
        }
        let config_dir = self.client.get_global("ASTETCDIR").await?;
        let pjsip = install::parsed(&self.config_dir, "pjsip.conf")?;
        let transport = trunk_encryption::transport(SocketAddr::new(bind, port), &config_dir, &pjsip);
        let changed = self.renew(&folder, &hosts)? || folder.read(TRANSPORT_FILE) != transport;

        // Never with `allow_reload`: after a listener is recreated, requests on its old connections are lost.
        if changed || self.retry_at.map_or(!loaded, |at| Instant::now() >= at) {
            self.retry_at = Some(Instant::now() + RETRY_INTERVAL);
            // Asterisk skips the reload unless a configuration file is newer.
            folder.write(TRANSPORT_FILE, &transport)?;
            reload_module(&self.client, "res_pjsip.so").await?;
            if self.client.has_transport(&transport_id(port)).await? {
                self.retry_at = None;
            }
        }
        if self.client.has_transport(&transport_id(port)).await? {
            return Ok(());
        }
        Err(format!(
            "Asterisk did not start the TLS transport, so calls to and from other servers fail; see its log, and \
             check that pjsip.conf includes a readable {FOLDER}/{TRANSPORT_FILE}"
        )
        .into())
    }

    /// The address to listen on, and the names and addresses by which other servers may dial this one.
    async fn addresses(&self) -> Fallible<(IpAddr, BTreeSet<String>)> {
        let node = self.map.local().view().node(self.map.here())?;
        let address = node.ok_or("this node has no record in the map yet")?.value.sip_address;
        let name = address.parse::<Address>()?.host().to_owned();
        let resolved = tokio::net::lookup_host(&address).await;
        let resolved: BTreeSet<IpAddr> = resolved.into_iter().flatten().map(|address| address.ip()).collect();
        let mut hosts: BTreeSet<String> = resolved.iter().map(IpAddr::to_string).collect();
        let bind = match name.parse::<IpAddr>() {
            // Binding fails for the public address of a server behind NAT.
            Ok(ip) if UdpSocket::bind((ip, 0)).is_ok() => ip,
            _ if resolved.is_empty() || resolved.iter().any(IpAddr::is_ipv4) => Ipv4Addr::UNSPECIFIED.into(),
            _ => Ipv6Addr::UNSPECIFIED.into(),
        };
        if bind.is_unspecified() {
            hosts.extend(self.source_addresses().await?);
        }
        hosts.insert(name);
        Ok((bind, hosts))
    }

    /// The local addresses that lead to the other servers. A server's own name often resolves to loopback locally.
    async fn source_addresses(&self) -> Fallible<Vec<String>> {
        let nodes = self.map.local().view().nodes()?;
        let mut sources = Vec::new();
        for node in nodes {
            let peers = tokio::net::lookup_host(node.value.sip_address).await;
            sources.extend(peers.into_iter().flatten().filter_map(|peer| {
                // Connecting a UDP socket selects a route and sends nothing.
                let socket = UdpSocket::bind(if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
                socket.connect(peer).ok()?;
                Some(socket.local_addr().ok()?.ip().to_string())
            }));
        }
        Ok(sources)
    }

    /// Issues a certificate if the current one is old, from another CA or lacks a host. Returns whether it did.
    fn renew(&self, folder: &TlsFolder, hosts: &BTreeSet<String>) -> Fallible<bool> {
        let key = self.map.local().view().capability_key()?;
        let ca = TrunkCa::derive(&key.ok_or("the setting capability_key is missing")?)?;
        let identity = folder.read(IDENTITY_FILE);
        // PEM allows text before the first block.
        let labels: Vec<String> = hosts.iter().map(|host| format!("Host: {host}\n")).collect();
        let suitable = labels.iter().all(|label| identity.contains(label)) && folder.read(CA_FILE) == ca.certificate();
        if suitable && folder.age(IDENTITY_FILE).is_some_and(|age| age < RENEW_AFTER) {
            return Ok(false);
        }
        if !suitable && !identity.is_empty() {
            tracing::warn!("the trunk CA or this server's address changed; Asterisk 16 must be restarted to apply it");
        }
        folder.write(IDENTITY_FILE, &(labels.concat() + &ca.issue(hosts, SystemTime::now())?))?;
        folder.write(CA_FILE, &ca.certificate())?;
        tracing::info!(?hosts, "issued a trunk certificate");
        Ok(true)
    }
}
