//! Tells phones to fetch their files again when those have changed.
//!
//! A member does so for the phones that are registered at it, and the first member also for those at edge nodes.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use fed_ari::port::{MapEvent, MapSnapshot, of_kinds};
use fed_ari::services::Services;
use fed_core::event::{Change, UnboundWhy};
use fed_core::features::desk::DeskLogin;
use fed_core::features::phone::{Phone, Provisioning};
use fed_core::features::site::{Location, Site, address_of};
use fed_core::ids::{DeviceId, NodeId, UserId};
use fed_core::kinds::{DeviceOptions, Domain, FeatureCodes, Kind, Profile, RecordChange, Schema};
use fed_core::map::MapView;
use fed_core::records::Binding;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::account::{self, Account};
use super::{Fault, notify, template};

/// Sent in place of a NOTIFY's event, it ends the device's registrations.
const UNREGISTER: &str = "unregister";
const TIMEOUT: Duration = Duration::from_secs(3);

/// Changes within this time cause one fetch.
const SETTLE: Duration = Duration::from_millis(500);

/// Spreads the fetches after a change that concerns all phones.
const BETWEEN_PHONES: Duration = Duration::from_millis(50);

const RETRY: Duration = Duration::from_secs(1);
const ATTEMPTS: u32 = 15;

/// What may have changed since the last pass.
#[derive(Default)]
pub(super) struct Stale {
    all: bool,
    devices: BTreeSet<DeviceId>,
    users: BTreeSet<UserId>,
    phones: BTreeSet<String>,
    /// The last binding of each deleted device.
    deleted: HashMap<DeviceId, Binding>,
}

impl Stale {
    /// A renamed user's lamp label and phonebook entry at other phones wait for their daily fetch.
    pub(super) fn note(&mut self, change: Change) {
        self.devices.extend(DeskLogin::reassigned_by(&change));
        match (RecordChange::of(&change).map(|change| change.record), change) {
            (Some(record), _) => match record.kind {
                Provisioning::NAME | Domain::NAME | Site::NAME | FeatureCodes::NAME | Profile::NAME => self.all = true,
                Phone::NAME => self.phones.extend([record.id]),
                Location::NAME | DeviceOptions::NAME => self.devices.extend(DeviceId::new(record.id)),
                _ => {}
            },
            (_, Change::UserPut { id }) => self.users.extend([id]),
            (_, Change::Bound { binding }) => self.devices.extend([binding.device]),
            (
                _,
                Change::Unbound {
                    binding,
                    why: UnboundWhy::DeviceDeleted,
                },
            ) => self.deleted.extend([(binding.device.clone(), binding)]),
            _ => {}
        }
    }

    fn devices(mut self, view: &MapView<'_>) -> Result<BTreeSet<DeviceId>, Fault> {
        let mut phones = if self.all { view.records::<Phone>()? } else { Vec::new() };
        for mac in self.phones {
            phones.extend(view.record::<Phone>(&mac)?.map(|phone| (mac, phone)));
        }
        self.devices.extend(
            phones
                .into_iter()
                .flat_map(|(_, phone)| DeviceId::new(phone.value.device)),
        );
        for user in self.users {
            self.devices.extend(view.phones_of(&user)?);
        }
        Ok(self.devices)
    }
}

/// A hash of each phone's settings, and the device as which it was last known to register.
#[derive(Default)]
pub(super) struct Known {
    hasher: RandomState,
    phones: HashMap<String, (u64, DeviceId)>,
    /// The hashes of each phone's token and password.
    secrets: HashMap<String, [u64; 2]>,
}

/// Where a phone is registered, as which device, its contact, and the event to send.
type Notice = (NodeId, DeviceId, String, &'static str);

impl Known {
    /// The phones to tell. One that is offline keeps its hash, and is told when it registers.
    pub(super) fn compare(
        &mut self,
        snapshot: &MapSnapshot,
        mut stale: Stale,
        nodes: &[NodeId],
    ) -> Result<Vec<Notice>, Fault> {
        let (view, mut notices) = (snapshot.view(), Vec::new());
        let service = account::service(&view)?;
        if service.is_none() {
            self.phones.clear();
        }
        let deleted = std::mem::take(&mut stale.deleted);
        if !deleted.is_empty() {
            let orphans = self
                .phones
                .iter()
                .filter(|(_, (_, device))| deleted.contains_key(device));
            stale.phones.extend(orphans.map(|(mac, _)| mac.clone()));
        }
        for mac in &stale.phones {
            if view.record::<Phone>(mac)?.is_none() {
                self.phones.remove(mac);
                self.secrets.remove(mac);
            }
        }
        let changed = stale.phones.clone();
        for device in stale.devices(&view)? {
            let Some(mac) = Phone::of_device(&view, &device)? else {
                continue;
            };
            let Some(phone) = view.record::<Phone>(&mac)? else {
                continue;
            };
            // Without its token, a phone cannot fetch a new password: it is locked out, and must get no more calls.
            let secrets = [&phone.value.url_token, &phone.value.password].map(|secret| self.hasher.hash_one(secret));
            let before = self.secrets.insert(mac.clone(), secrets);
            // It was added and locked out since the last pass.
            let is_locked = phone
                .value
                .password
                .as_ref()
                .is_some_and(|of| of.starts_with(Phone::LOCKED));
            if before.map_or(is_locked && changed.contains(&mac), |[token, password]| {
                token != secrets[0] && password != secrets[1]
            }) {
                let bindings = view.bindings_of(&device)?.into_iter().map(|binding| binding.value);
                let own = bindings.filter(|binding| nodes.contains(&binding.node));
                notices.extend(own.map(|of| (of.node, of.device, of.contact.to_string(), UNREGISTER)));
                self.phones.remove(&mac);
            }
            let Some(service) = &service else { continue };
            // A phone that has been given another device is still registered as the old one.
            let (hash, registered) = self.phones.get(&mac).cloned().unzip();
            let live = |device| {
                view.live_bindings_of(device)
                    .map(|mut all| all.pop().map(|binding| binding.value))
            };
            let old = registered.as_ref().unwrap_or(&device);
            let binding = live(old)?.or(deleted.get(old).cloned()).or(live(&device)?);
            if binding.is_none() && hash.is_some() {
                continue;
            }
            let address = binding
                .as_ref()
                .and_then(|binding| address_of(binding.contact.as_str()));
            let Ok(account) = Account::read(&view, service, (&mac, phone.value), address) else {
                continue;
            };
            let new = self.hasher.hash_one(&account);
            if let Some(binding) =
                binding.filter(|binding| hash.is_some_and(|old| old != new) && nodes.contains(&binding.node))
            {
                let event = template::resync_event(&account.vendor);
                notices.extend(event.map(|event| (binding.node, binding.device, binding.contact.to_string(), event)));
            }
            self.phones.insert(mac, (new, device));
        }
        Ok(notices)
    }
}

pub(super) async fn run(services: &Services) {
    let (port, stale, arrived) = (&*services.port, Mutex::new(Stale::default()), Notify::new());
    let follow = async {
        loop {
            let from = port.applied();
            if port.local().view().record_count(Schema::of::<Phone>()) == Ok(0)
                && port.watch_only(from, of_kinds(&[Phone::NAME])).next().await == MapEvent::Stopped
            {
                return;
            }
            let mut watch = port.watch(port.applied());
            stale.lock().all = true;
            loop {
                arrived.notify_one();
                match watch.next().await {
                    MapEvent::Changes { changes, .. } => {
                        changes.into_iter().for_each(|change| stale.lock().note(change))
                    }
                    MapEvent::Compacted => break,
                    MapEvent::Stopped => return,
                }
            }
        }
    };
    let (waiting, queued) = (Mutex::new(VecDeque::<(Notice, u32)>::new()), Notify::new());
    let compare = async {
        let mut known = Known::default();
        loop {
            arrived.notified().await;
            // Lets related changes arrive.
            sleep(SETTLE).await;
            let (stale, snapshot, nodes) = (std::mem::take(&mut *stale.lock()), port.local(), own_nodes(services));
            let concerns_all = stale.all;
            let pass = tokio::task::spawn_blocking(move || (known.compare(&snapshot, stale, &nodes), known));
            let Ok((notices, after)) = pass.await else { return };
            known = after;
            let notices = notices.inspect_err(|error| tracing::error!(%error, "failed to read the phones"));
            let (notices, mut waiting) = (BTreeSet::from_iter(notices.unwrap_or_default()), waiting.lock());
            waiting.retain(|(notice, _)| !notices.contains(notice));
            for notice in notices {
                // A new password must not wait behind all other phones.
                match concerns_all {
                    true => waiting.push_back((notice, 1)),
                    false => waiting.push_front((notice, 1)),
                }
            }
            queued.notify_one();
        }
    };
    let notify = async {
        loop {
            let next = waiting.lock().pop_front();
            let Some(((node, device, contact, event), attempt)) = next else {
                queued.notified().await;
                continue;
            };
            if matches!(port.local().view().device(&device), Ok(None)) {
                tokio::spawn(async move {
                    if let Err(error) = notify::send(&contact, event).await {
                        tracing::warn!(%device, %error, "failed to notify the phone of a deleted device; restart it");
                    }
                });
                // Paces the fetches.
                sleep(BETWEEN_PHONES).await;
                continue;
            }
            let sent = services
                .peers
                .ask(
                    node,
                    fed_ari::services::PHONE_RESYNC,
                    &(device.clone(), event.to_owned()),
                    TIMEOUT,
                )
                .await;
            // Paces the fetches, and the attempts while AMI reconnects.
            sleep(if sent.is_ok() { BETWEEN_PHONES } else { RETRY }).await;
            match sent {
                Ok(()) => {}
                Err(_) if attempt < ATTEMPTS => waiting.lock().push_back(((node, device, contact, event), attempt + 1)),
                Err(error) => {
                    tracing::warn!(%device, %error, "failed to tell a phone of a change; it needs res_pjsip_notify.so")
                }
            }
        }
    };
    tokio::select! {
        () = compare => {}
        () = follow => {}
        () = notify => {}
    }
}

/// The nodes whose phones this one tells.
fn own_nodes(services: &Services) -> Vec<NodeId> {
    let (here, members) = (services.port.here(), services.members());
    let edges = services.live_nodes().into_iter().filter(|node| !members.contains(node));
    edges.filter(|_| members.first() == Some(&here)).chain([here]).collect()
}
