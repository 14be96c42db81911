//! The addresses that are never blocked.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use fed_core::{
    event::Change,
    features::{
        ban::{Ban, BanPolicy},
        site::{Sites, address_of},
    },
    kv::StoreError,
    map::MapView,
};
use ipnet::IpNet;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::{
    ami::{Action, Ami, AmiError},
    port::MapEvent,
    runtime::{Fault, Recent, Services, config_file::unless_refused},
};

/// An office stays exempt over a weekend, or a power cut.
const REMEMBERED: Duration = Duration::from_secs(4 * 86_400);

/// A registration that is only refreshed causes no event.
const RESCAN: Duration = Duration::from_secs(3_600);

/// The networks from which the federation's phones have registered, or that this Asterisk has authenticated.
pub(super) struct Known {
    networks: Recent<IpNet>,
    is_read: watch::Sender<bool>,
}

impl Default for Known {
    fn default() -> Self {
        Self {
            networks: Recent::new(REMEMBERED),
            is_read: watch::Sender::new(false),
        }
    }
}

impl Known {
    pub(super) fn note(&self, address: IpAddr) {
        self.networks.note(Ban::network(address));
    }

    pub(super) fn holds(&self, address: IpAddr) -> bool {
        self.networks.holds(&Ban::network(address))
    }

    fn note_contact(&self, uri: &str) {
        address_of(uri).into_iter().for_each(|address| self.note(address));
    }

    /// Notes the phones that have registered at this Asterisk while no fed-node received its events.
    pub(super) async fn read_contacts(&self, ami: &Ami) -> Result<(), AmiError> {
        // Refused if there are none.
        let contacts = unless_refused(ami.list(Action::new("PJSIPShowContacts")).await)?;
        contacts
            .iter()
            .flatten()
            .for_each(|contact| self.note_contact(contact.get("Uri")));
        Ok(())
    }

    fn read(&self, view: &MapView<'_>) -> Result<(), StoreError> {
        for node in view.nodes()? {
            view.bindings_at(node.value.id)?
                .iter()
                .for_each(|binding| self.note_contact(binding.value.contact.as_str()));
        }
        self.is_read.send_replace(true);
        Ok(())
    }
}

pub(super) async fn follow(services: &Services) -> Result<(), Fault> {
    let (known, snapshot) = (services.state::<Known>(), services.port.local());
    let is_binding = |change: &Change| matches!(change, Change::Bound { .. } | Change::Unbound { .. });
    let mut watch = services.port.watch_only(snapshot.revision, Box::new(is_binding));
    let reader = Arc::clone(&known);
    tokio::task::spawn_blocking(move || reader.read(&snapshot.view())).await??;
    let rescan = Instant::now() + RESCAN;
    while let Ok(MapEvent::Changes { changes, .. }) = timeout_at(rescan, watch.next()).await {
        for change in changes {
            if let Change::Bound { binding } | Change::Unbound { binding, .. } = change {
                known.note_contact(binding.contact.as_str());
            }
        }
    }
    Ok(())
}

/// The policy, and what else is exempt at the moment.
pub(super) struct Exempt {
    pub(super) policy: BanPolicy,
    known: Arc<Known>,
    sites: Sites,
    nodes: Vec<IpNet>,
}

impl Exempt {
    /// Waits until the registrations have been read.
    pub(super) async fn read(services: &Services) -> Result<Self, Fault> {
        let known = services.state::<Known>();
        known.is_read.subscribe().wait_for(|is_read| *is_read).await?;
        let snapshot = services.port.local();
        let view = snapshot.view();
        let nodes = view.nodes()?.into_iter().map(|node| node.value);
        let addresses = nodes.flat_map(|node| [node.sip_address, node.peer_address]);
        let addresses = addresses.filter_map(|address| address.parse::<SocketAddr>().ok());
        Ok(Self {
            policy: view
                .records::<BanPolicy>()?
                .pop()
                .map(|(_, of)| of.value)
                .unwrap_or_default(),
            known,
            sites: Sites::read(&view)?,
            nodes: addresses.map(|address| Ban::network(address.ip())).collect(),
        })
    }

    pub(super) fn covers(&self, address: IpAddr) -> bool {
        let network = Ban::network(address);
        // The network of ::1 is ::/64.
        address.is_loopback()
            || address.is_unspecified()
            || self.known.holds(address)
            || self.nodes.contains(&network)
            || self.sites.at(address).is_some()
            || self.policy.allows(address)
    }
}
