//! The addresses that are never blocked, and those that may fail more often before they are.

use std::{
    collections::HashSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use fed_core::{
    event::Change,
    features::{
        ban::{Ban, BanPolicy},
        home::HomeExtension,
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
    port::{MapEvent, MapSnapshot},
    runtime::{Fault, Recent, Services, config_file::unless_refused},
};

/// An office stays known over a weekend, or a power cut.
const REMEMBERED: Duration = Duration::from_secs(4 * 86_400);

/// The longest registration that Asterisk grants by default.
const REGISTERED: Duration = Duration::from_secs(7_200);

/// A registration that is only refreshed causes no event.
const RESCAN: Duration = Duration::from_secs(3_600);

/// The networks from which the federation's phones have registered, or that this Asterisk has authenticated.
pub(super) struct Known {
    networks: Recent<IpNet>,
    /// Those of phones whose address the map may lack: in this Asterisk's own files, or without `rewrite_contact`.
    unmapped: Recent<IpNet>,
    is_read: watch::Sender<bool>,
}

impl Default for Known {
    fn default() -> Self {
        Self {
            networks: Recent::new(REMEMBERED),
            unmapped: Recent::new(REGISTERED),
            is_read: watch::Sender::new(false),
        }
    }
}

impl Known {
    fn note(&self, address: IpAddr) {
        self.networks.note(Ban::network(address));
    }

    /// Notes that Asterisk has accepted an endpoint's password from this address.
    pub(super) fn note_endpoint(&self, view: &MapView<'_>, endpoint: &str, address: IpAddr) {
        self.note(address);
        let is_in_map = || {
            let device = view.device(&endpoint.parse().ok()?).ok()??.value.id;
            let profile = view.profile_of(&view.device_options(&device).ok()?).ok()?;
            let rewrites = profile
                .options
                .get("rewrite_contact")
                .is_none_or(|value| value == "yes");
            Some(rewrites && HomeExtension::of(view, endpoint).ok()?.is_none())
        };
        if is_in_map() != Some(true) {
            self.unmapped.note(Ban::network(address));
        }
    }

    pub(super) fn has_unmapped_phone(&self, address: IpAddr) -> bool {
        self.unmapped.holds(&Ban::network(address))
    }

    pub(super) fn holds(&self, address: IpAddr) -> bool {
        self.networks.holds(&Ban::network(address))
    }

    /// Notes the phones that have registered at this Asterisk while no fed-node received its events.
    pub(super) async fn read_contacts(&self, services: &Services, ami: &Ami) -> Result<(), AmiError> {
        // Refused if there are none.
        let contacts = unless_refused(ami.list(Action::new("PJSIPShowContacts")).await)?;
        let snapshot = services.port.local();
        for contact in contacts.iter().flatten() {
            if let Some(address) = address_of(contact.get("Uri")) {
                self.note_endpoint(&snapshot.view(), contact.get("Endpoint"), address);
            }
        }
        Ok(())
    }
}

/// The networks from which a phone is registered at any server.
pub(super) async fn registered(snapshot: MapSnapshot) -> Result<HashSet<IpNet>, Fault> {
    let read = move || {
        let (view, mut networks) = (snapshot.view(), HashSet::new());
        for node in view.nodes()? {
            let bindings = view.bindings_at(node.value.id)?;
            let addresses = bindings.iter().filter_map(|of| address_of(of.value.contact.as_str()));
            networks.extend(addresses.map(Ban::network));
        }
        Ok::<_, StoreError>(networks)
    };
    Ok(tokio::task::spawn_blocking(read).await??)
}

pub(super) async fn follow(services: &Services) -> Result<(), Fault> {
    let (known, snapshot) = (services.state::<Known>(), services.port.local());
    let is_binding = |change: &Change| matches!(change, Change::Bound { .. } | Change::Unbound { .. });
    let mut watch = services.port.watch_only(snapshot.revision, Box::new(is_binding));
    for network in registered(snapshot).await? {
        known.networks.note(network);
    }
    known.is_read.send_replace(true);
    let rescan = Instant::now() + RESCAN;
    while let Ok(MapEvent::Changes { changes, .. }) = timeout_at(rescan, watch.next()).await {
        for change in changes {
            if let Change::Bound { binding } | Change::Unbound { binding, .. } = change
                && let Some(address) = address_of(binding.contact.as_str())
            {
                known.note(address);
            }
        }
    }
    Ok(())
}

/// The policy, and what else is exempt at the moment besides the [`registered`] networks.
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
            || self.known.has_unmapped_phone(address)
            || self.nodes.contains(&network)
            || self.sites.at(address).is_some()
            || self.policy.allows(address)
    }
}
