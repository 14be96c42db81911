//! While a phone is away, its aor at home has a stand-in contact, so that the home's dialplan sees it as registered.
//!
//! The contact leads back to the home's own Asterisk. The leg with the extension's media settings thus never leaves the
//! host, and the call crosses the trunk like any other, with a capability of its own.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    time::{Duration, Instant, UNIX_EPOCH},
};

use data_encoding::HEXLOWER;
use fed_core::{
    capability::service_key,
    event::Change,
    features::home::{Home, HomeExtension},
    ids::{DeviceId, NodeId},
    kinds::Kind,
    kv::StoreError,
    map::MapView,
};
use tokio::time::{MissedTickBehavior, interval};

use crate::{
    ami::Ami,
    call::Result,
    client::{AriClient, ObjectType, contact_id},
    names::{NO_MESSAGES, STAND_IN, VISIT, is_stand_in},
    port::MapEvent,
    runtime::{
        Follower, Services,
        declared::{Declaration, Owner, Part, Reconciler, item},
        udp_transports,
    },
    sip,
};

/// A contact that fed-node no longer renews soon frees its place.
const LIFETIME: Duration = Duration::from_secs(90);
const RENEW_EVERY: Duration = Duration::from_secs(30);

/// How long a place stays free for a phone whose REGISTER was refused.
const RESERVED: Duration = Duration::from_secs(300);

/// Sorts first, and matches only what Asterisk sends to itself.
const IDENTIFY: &str = "!fed-visit";

const OWNER: Owner = Owner {
    inventory: "FED_VISIT_OBJECTS",
    name: |(part, ..)| if *part == Part::Identify { IDENTIFY } else { VISIT }.to_owned(),
};

/// Asterisk's reason for refusing an authenticated REGISTER if the aor is full.
const AOR_IS_FULL: &str = "registrar_attempt_exceeds_maximum_configured_contacts";

/// The other nodes at which a device is registered, each with a proof that holds for that binding alone.
pub(super) fn away(
    view: &MapView<'_>,
    here: NodeId,
    device: &DeviceId,
) -> std::result::Result<Vec<(NodeId, String)>, StoreError> {
    let bindings = view.live_bindings_of(device)?.into_iter().map(|binding| binding.value);
    let mut proofs = Vec::new();
    for binding in bindings.filter(|binding| binding.node != here) {
        let target = format!("visit {device} {} {}", binding.node, binding.contact);
        let key = view.capability_key()?.map(|key| service_key(&key, &target));
        proofs.extend(key.map(|key| (binding.node, HEXLOWER.encode(&key[..8]))));
    }
    Ok(proofs)
}

pub(super) async fn has_receiver(ari: &AriClient) -> Result<bool> {
    Ok(ari.get_object(ObjectType::Identify, IDENTIFY).await?.is_some())
}

/// The addresses from which Asterisk sends to itself. The first one is where it receives.
async fn own_addresses(services: &Services, ami: &Ami) -> Result<Vec<SocketAddr>> {
    // Not loopback: Asterisk would take that for an outside address, and put its public one into the SDP.
    let advertised = sip::address_of(&*services.port, services.port.here()).await;
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    let routed = advertised.and_then(|address| socket.connect(address).and_then(|()| socket.local_addr()).ok());
    let host = routed.map_or(Ipv4Addr::LOCALHOST.into(), |address| address.ip());
    let mut bound = udp_transports(&ami.command("pjsip show transports").await?);
    bound.retain(SocketAddr::is_ipv4);
    bound.sort();
    let is_any = |address: &&mut SocketAddr| address.ip().is_unspecified();
    bound.iter_mut().filter(is_any).for_each(|address| address.set_ip(host));
    Ok(Some(bound)
        .filter(|all| !all.is_empty())
        .ok_or("pjsip.conf has no UDP transport for IPv4")?)
}

/// The endpoint that takes the calls to the stand-in contacts.
fn receiver(services: &Services, addresses: &[SocketAddr]) -> Result<Declaration> {
    let allow = format!("!all,{},all", services.port.local().view().trunk_codecs()?);
    let fields = [
        ("context", VISIT),
        ("message_context", NO_MESSAGES),
        ("allow", &allow),
        ("identify_by", "ip"),
        ("direct_media", "no"),
        ("rtp_symmetric", "yes"),
        ("rewrite_contact", "yes"),
        ("media_encryption", "sdes"),
        ("media_encryption_optimistic", "yes"),
        ("media_use_received_transport", "yes"),
        ("dtmf_mode", "auto_info"),
        ("moh_passthrough", "yes"),
        ("trust_id_inbound", "yes"),
        ("send_connected_line", "no"),
        ("allow_subscribe", "no"),
        ("allow_transfer", "no"),
        ("t38_udptl", "yes"),
        ("t38_udptl_ec", "redundancy"),
        ("incoming_call_offer_pref", "remote_first"),
    ];
    let fields = Vec::from(fields.map(|(name, value)| (name, value.to_owned())));
    // Asterisk 16 lacks the last option.
    let endpoints =
        [fields.len(), fields.len() - 1].map(|known| vec![(Some(ObjectType::Endpoint), fields[..known].to_vec())]);
    let sources = Vec::from_iter(addresses.iter().map(ToString::to_string)).join(",");
    let identify = vec![("endpoint", VISIT.to_owned()), ("match", sources.clone())];
    Ok(Declaration::from([
        (item(Part::Endpoint, "", &format!("{fields:?}")), endpoints.into()),
        (
            item(Part::Identify, "", &sources),
            vec![vec![(Some(ObjectType::Identify), identify)]],
        ),
    ]))
}

struct StandIns<'a> {
    services: &'a Services,
    ari: &'a AriClient,
    address: SocketAddr,
    placed: BTreeSet<DeviceId>,
    /// Since when each aor is kept free.
    reserved: BTreeMap<DeviceId, Instant>,
}

/// Runs until the connection or the watch ends.
pub(super) async fn keep(services: &Services, ari: &AriClient, ami: &Ami) -> Result {
    let addresses = own_addresses(services, ami).await?;
    let mut objects = Reconciler::open(ari, OWNER).await?;
    objects.require(ari, &receiver(services, &addresses)?).await?;
    let mut refusals = ami.events(&["FailedACL"]);
    let mut stand_ins = StandIns {
        services,
        ari,
        address: addresses[0],
        placed: BTreeSet::new(),
        reserved: BTreeMap::new(),
    };
    let matters = |change: &Change| match change {
        Change::Bound { .. } | Change::Unbound { .. } | Change::SessionOpened { .. } | Change::SessionEnded { .. } => {
            true
        }
        _ => Follower::is_of(change, &[HomeExtension::NAME]),
    };
    let mut watch = services.port.watch_only(services.port.applied(), Box::new(matters));
    let mut renewals = interval(RENEW_EVERY);
    renewals.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            event = watch.next() => {
                let MapEvent::Changes { changes, .. } = event else { return Ok(()) };
                for change in &changes {
                    match change {
                        Change::Bound { binding } => {
                            stand_ins.reserved.remove(&binding.device);
                            stand_ins.update(&binding.device, true).await?;
                        }
                        Change::Unbound { binding, .. } => stand_ins.update(&binding.device, false).await?,
                        Change::SessionOpened { .. } | Change::SessionEnded { .. } => renewals.reset_immediately(),
                        _ => renewals.reset_after(LIFETIME / 100),
                    }
                }
            }
            refusal = refusals.recv() => {
                let Some(refusal) = refusal else { return Ok(()) };
                if refusal.get("ACLName") == AOR_IS_FULL
                    && let Some(device) = stand_ins.placed.iter().find(|of| of.as_str() == refusal.get("AccountID")).cloned()
                {
                    stand_ins.reserved.insert(device.clone(), Instant::now());
                    stand_ins.update(&device, false).await?;
                }
            }
            _ = renewals.tick() => {
                objects.require(ari, &receiver(services, &addresses)?).await?;
                stand_ins.renew().await?;
            }
        }
    }
}

impl StandIns<'_> {
    async fn renew(&mut self) -> Result {
        self.reserved.retain(|_, since| since.elapsed() < RESERVED);
        let (snapshot, mut devices) = (self.services.port.local(), self.placed.clone());
        if let Some((name, _)) = Home::of(&snapshot.view(), self.services.port.here())? {
            let users = HomeExtension::users_of(&snapshot.view(), &name)?;
            devices.extend(users.into_iter().filter_map(|user| DeviceId::new(user.as_str()).ok()));
        }
        for device in devices {
            tokio::task::consume_budget().await;
            self.update(&device, false).await?;
        }
        Ok(())
    }

    /// The contact that a device's aor should have, and how many contacts that takes.
    fn wanted(&self, device: &DeviceId) -> Result<Option<(String, usize)>> {
        let (snapshot, here) = (self.services.port.local(), self.services.port.here());
        let view = snapshot.view();
        let user = HomeExtension::user_at(&view, here, device.as_str())?;
        if user.is_none_or(|user| user.as_str() != device.as_str()) || self.reserved.contains_key(device) {
            return Ok(None);
        }
        let most = view.device(device)?.map_or(0, |of| of.value.max_contacts.into());
        let proof = away(&view, here, device)?.into_iter().next();
        Ok(proof.map(|(_, proof)| (format!("{STAND_IN}{device}~{proof}@{}", self.address), most)))
    }

    /// Unless the phone `has_moved` just now, it may be back without the map knowing, and keeps its place.
    async fn update(&mut self, device: &DeviceId, has_moved: bool) -> Result {
        let (wanted, aor) = (self.wanted(device)?, device.as_str());
        if wanted.is_none() && !self.placed.remove(device) {
            return Ok(());
        }
        let uris = self.ari.contact_uris(aor).await?.unwrap_or_default();
        let (earlier, real): (Vec<_>, Vec<_>) = uris.into_iter().partition(|uri| is_stand_in(uri));
        let has_room = |(uri, most): &(String, usize)| has_moved || real.len() < *most || earlier.contains(uri);
        let wanted = wanted.filter(has_room).map(|(uri, _)| uri);
        if let Some(uri) = &wanted {
            let expiry = (UNIX_EPOCH.elapsed()? + LIFETIME).as_secs().to_string();
            let fields = [
                ("uri", uri.as_str()),
                ("expiration_time", &expiry),
                ("endpoint", aor),
                ("user_agent", "fed-node"),
            ];
            match self
                .ari
                .put_object(ObjectType::Contact, &contact_id(aor, uri), &fields)
                .await
            {
                Err(error) if error.concerns_one_object() => {
                    tracing::warn!(%device, %error, "failed to place a contact")
                }
                written => drop(written?),
            }
            self.placed.insert(device.clone());
        }
        for uri in earlier.iter().filter(|uri| wanted.as_ref() != Some(uri)) {
            self.ari.delete_contact(aor, uri).await?;
        }
        Ok(())
    }
}

pub(super) async fn withdraw(ari: &AriClient, ami: &Ami) -> Result {
    for (id, contact) in ami.database("registrar/contact").await? {
        if contact.contains(STAND_IN) {
            ari.delete_object(ObjectType::Contact, &id).await?;
        }
    }
    ari.delete_object(ObjectType::Identify, IDENTIFY).await?;
    ari.delete_object(ObjectType::Endpoint, VISIT).await?;
    ari.set_global(OWNER.inventory, "").await?;
    Ok(())
}
