//! External calls from a SIP proxy that is a member site. The proxy takes the place of the dialplan,
//! and sends each attempt to the server that runs the trunk.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    iter::repeat,
};

use fed_core::{
    call::{Action, Call, Plan},
    ids::{DeviceId, NodeId},
    kv::StoreError,
    map::MapView,
    route::Caller,
    services::Service,
    trunks::{Outbound, Servers, authorize, emergency_routes},
};

use super::{drop_repeat, line_argument};
use crate::{
    call::{READ_BUDGET, Router},
    features::site::{self, Place},
    port::{MapPort, fresh_or_stale},
};

/// How long an attempt takes if the provider does not respond. Later capabilities must outlast it.
const ATTEMPT_S: u32 = 32;

/// The gateways of all emergency numbers must fit into one of Kamailio's buffers.
const EMERGENCY_ATTEMPTS: usize = 4;

/// One attempt of a proxy's call to an external number.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gateway {
    /// The request URI.
    pub uri: String,
    /// A header that the INVITE needs, as `Name: value`.
    pub header: String,
}

impl Gateway {
    fn new(dial: &str, header: String) -> Option<Self> {
        let uri = dial[dial.find("/sip:")? + 1..].to_owned();
        Some(Self { uri, header })
    }

    /// What to try in order; `None` unless the call, or the callee's forward, starts with an outbound route.
    ///
    /// # Errors
    /// If the map cannot be read.
    pub async fn for_call(
        port: &dyn MapPort,
        router: &Router,
        device: &DeviceId,
        dialled: &str,
    ) -> Result<Option<Vec<Self>>, StoreError> {
        let snapshot = fresh_or_stale(port, READ_BUDGET).await;
        let Some((number, outbound, caller)) = decide(&snapshot.view(), port.here(), device, dialled)? else {
            return Ok(None);
        };
        let place = Place::of(&snapshot.view(), Some(device), port.here())?;
        if let Some((services, place)) = router.services.get().zip(place.as_ref()).filter(|_| outbound.emergency) {
            site::report(services, place.emergency(&number));
        }
        if outbound.emergency
            && let Some(relays) = Self::for_place(port, router, place.as_ref()).await?.remove(&number)
        {
            return Ok(Some(relays));
        }
        let outbound = outbound.at(place.as_ref().map(|place| &place.site));
        let (servers, seed) = (
            Servers::read(&snapshot.view(), port.here())?,
            RandomState::new().hash_one(0),
        );
        let (attempts, mut gateways) = (
            outbound.attempts(&snapshot.view(), &servers, &caller, seed)?,
            Vec::new(),
        );
        let capped = super::cap::capped_user(&snapshot.view(), &caller)?;
        for (earlier, attempt) in (0..).zip(attempts) {
            let target = format!(
                "fed-line/{}/",
                line_argument(&outbound, &attempt, place.as_ref(), capped.as_ref())
            );
            match router.service_leg(attempt.node, &target, earlier * ATTEMPT_S).await {
                Ok(dial) => gateways.extend(Self::new(&dial, format!("X-Fed-Service: {target}"))),
                Err(error) => tracing::warn!(trunk = attempt.trunk, %error, "trunk skipped"),
            }
        }
        Ok(Some(gateways))
    }

    /// The same for each emergency number. These stay valid, and need no fed-node at either end.
    ///
    /// # Errors
    /// If the map cannot be read.
    pub async fn for_emergencies(
        port: &dyn MapPort,
        router: &Router,
    ) -> Result<BTreeMap<String, Vec<Self>>, StoreError> {
        let place = Place::of(&port.local().view(), None, port.here())?;
        Self::for_place(port, router, place.as_ref()).await
    }

    async fn for_place(
        port: &dyn MapPort,
        router: &Router,
        place: Option<&Place>,
    ) -> Result<BTreeMap<String, Vec<Self>>, StoreError> {
        let suffix = |place: &Place| format!("/{}/{}", place.id, place.own_callback().unwrap_or_default());
        let suffix = place.map(suffix).unwrap_or_default();
        let (snapshot, mut all) = (port.local(), BTreeMap::new());
        let servers = Servers::read(&snapshot.view(), port.here())?;
        let routes = emergency_routes(&snapshot.view())?;
        for (number, outbound) in routes {
            let outbound = outbound.at(place.map(|place| &place.site));
            let (mut attempts, mut gateways) = (outbound.attempts(&snapshot.view(), &servers, "", 0)?, Vec::new());
            while attempts.len() > EMERGENCY_ATTEMPTS && drop_repeat(&mut attempts, |attempt| &attempt.trunk) {}
            // At first each gateway gives up early on a provider that makes no progress. Then each may take its time.
            let quick = attempts.iter().filter(|_| attempts.len() > 1).zip(repeat("quick"));
            for (attempt, haste) in quick.chain(attempts.iter().zip(repeat(""))) {
                let header = format!("X-Fed-Relay: emergency/{}/{number}/{haste}{suffix}", attempt.trunk);
                let dial = router.relay_leg(attempt.node).await?;
                gateways.extend(dial.and_then(|dial| Self::new(&dial, header)));
            }
            all.insert(number, gateways);
        }
        Ok(all)
    }
}

/// The external number of the call's first stage, its route, and the user whose caller ID is presented.
fn decide(
    view: &MapView<'_>,
    here: NodeId,
    device: &DeviceId,
    dialled: &str,
) -> Result<Option<(String, Outbound, String)>, StoreError> {
    let nobody = Caller::default();
    let mut call = Call::new(here, &nobody, dialled);
    call.actor = Some(device.clone());
    let (number, by) = match Plan::of(view, &call)?.steps.into_iter().next().map(|step| step.action) {
        Some(Action::Enter(entered)) if entered.service == Service::Outbound => (entered.argument, None),
        Some(Action::DialOut(forward)) => (forward.number.into(), Some(forward.by)),
        _ => return Ok(None),
    };
    let Some(outbound) = Outbound::find(view, &number)? else {
        return Ok(None);
    };
    let caller = match by {
        None => authorize(view, &call)?.ok().map(String::from),
        // A forward could loop through an own DID.
        Some(_) if outbound.is_own_did(view)? => None,
        Some(by) => Some(by.map(String::from).unwrap_or_default()),
    };
    Ok(caller.map(|caller| (number, outbound, caller)))
}
