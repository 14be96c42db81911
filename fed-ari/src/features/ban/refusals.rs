//! Why this server last refused each phone, for `fed-node where`.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use fed_core::{
    ids::{DeviceId, NodeId, UserId},
    kv::StoreError,
    map::MapView,
    route::{Dialled, resolve},
};
use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::report::{FAILED, SUCCEEDED};
use crate::{
    ami::Packet,
    runtime::{
        Recent, Services,
        peers::{PeerRequest, Senders},
    },
};

pub(super) const UNKNOWN: &str = "InvalidAccountID";
pub(super) const DENIED: &str = "FailedACL";
pub(super) const UNSUPPORTED: &str = "RequestNotSupported";

/// The refusals for these SIP user names.
const REFUSALS: PeerRequest<Vec<String>, Vec<Refusal>> = PeerRequest::new("refusals", Senders::Members);
const TIMEOUT: Duration = Duration::from_secs(1);

/// A refused request of a phone, most often a REGISTER.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The SIP user name.
    pub account: String,
    /// By the clock of the server.
    pub unix_ms: u64,
    /// The sender, which over UDP may be forged.
    pub source: IpAddr,
    /// With the remedy.
    pub reason: String,
}

/// Only names in the map are noted, which bounds it. A success leaves `None`.
struct Refusals(Recent<String, Option<Refusal>>);

impl Default for Refusals {
    fn default() -> Self {
        Self(Recent::new(Duration::from_secs(86_400)))
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let refusals = services.state::<Refusals>();
    services.peers.handle(REFUSALS, move |_, accounts: Vec<String>| {
        std::future::ready(Ok(accounts
            .iter()
            .filter_map(|account| refusals.0.get(account)?)
            .collect()))
    });
}

/// `None` if the account means nothing to the federation.
fn reason(view: &MapView<'_>, event: &Packet, account: &str) -> Result<Option<&'static str>, StoreError> {
    let device = DeviceId::new(account)
        .ok()
        .map(|id| view.device(&id))
        .transpose()?
        .flatten();
    Ok(Some(match (event.event(), event.get("ACLName")) {
        (UNKNOWN, _) if device.is_some() => "the server did not have the device; see `fed-node doctor` there",
        (UNKNOWN, _) if matches!(resolve(view, account)?, Some(Dialled::User(_))) => {
            "that is no device id; enter the device's id as the SIP user name"
        }
        _ if device.is_none() => return Ok(None),
        (FAILED, _) => "wrong password or authentication name",
        (DENIED, "not_match_endpoint_acl" | "not_match_endpoint_contact_acl") => {
            "the deny and permit options of its profile exclude that address"
        }
        (DENIED, "registrar_attempt_exceeds_maximum_configured_contacts") => {
            "the device has as many registrations as it may have"
        }
        (DENIED, _) => "the request has an invalid Contact or To address",
        _ => "the To address does not name the device",
    }))
}

pub(super) fn note(services: &Services, event: &Packet, source: IpAddr) {
    let (account, refusals) = (event.get("AccountID"), services.state::<Refusals>());
    let device = DeviceId::new(account).ok();
    if event.event() == SUCCEEDED {
        if let Some(device) = device.filter(|_| event.get("UsingPassword") == "1") {
            match services.port.local().view().device(&device) {
                Ok(None) => services.note_own_phone(account),
                _ => services.note_authentication(device, None),
            }
        }
        if refusals.0.get(account).flatten().is_some() {
            refusals.0.insert(account.to_owned(), None);
        }
    } else if let Ok(Some(reason)) = reason(&services.port.local().view(), event, account) {
        // A scanner tries real names too, but from an address at which no phone has authenticated.
        let exists = |device: &_| matches!(services.port.local().view().device(device), Ok(Some(_)));
        if let Some(device) = device.filter(|device| services.knows_address(source) && exists(device)) {
            services.note_authentication(device, Some((reason, source)));
        }
        let refusal = Refusal {
            account: account.to_owned(),
            unix_ms: UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64,
            source,
            reason: reason.to_owned(),
        };
        refusals.0.insert(account.to_owned(), Some(refusal));
    }
}

impl Services {
    /// The last refusal at any server for each of a user's names and numbers, and for those devices that are offline.
    ///
    /// # Errors
    /// If the map cannot be read.
    #[doc(hidden)]
    pub async fn refusals_of(&self, user: &UserId) -> Result<Vec<(NodeId, Refusal)>, StoreError> {
        let (snapshot, mut accounts) = (self.port.local(), vec![user.to_string()]);
        let record = snapshot.view().user(user)?;
        accounts.extend(
            record
                .iter()
                .flat_map(|user| &user.value.numbers)
                .map(ToString::to_string),
        );
        for device in snapshot.view().device_ids_of(user)? {
            accounts.retain(|account| account != device.as_str());
            if snapshot.view().live_bindings_of(&device)?.is_empty() {
                accounts.push(device.to_string());
            }
        }
        let ask = async |node| {
            let found = self
                .peers
                .ask(node, REFUSALS, &accounts, TIMEOUT)
                .await
                .unwrap_or_default();
            found.into_iter().map(move |refusal| (node, refusal))
        };
        let mut all = Vec::from_iter(
            join_all(self.live_nodes().into_iter().map(ask))
                .await
                .into_iter()
                .flatten(),
        );
        all.sort_by(|(_, a), (_, b)| (&a.account, b.unix_ms).cmp(&(&b.account, a.unix_ms)));
        all.dedup_by(|(_, later), (_, first)| later.account == first.account);
        Ok(all)
    }
}
