//! `floating-address rehearse`: the holder hands an address over, and times what follows.

use std::{net::IpAddr, sync::Arc, time::Duration};

use fed_core::{features::floating::FloatingAddress, ids::NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{dialogs::Dialog, handover, mirror::Mirror};
use crate::runtime::{
    Services,
    peers::{PeerRequest, Senders},
};

const SERVICE: PeerRequest<IpAddr, Rehearsal> = PeerRequest::new("floating-rehearse", Senders::Members);
/// For the phones and the conversations.
const FOLLOW_WITHIN: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(20);

/// The result of a rehearsed takeover. Times count from the moment at which the holder gave the address up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rehearsal {
    /// The holder before it.
    pub from: NodeId,
    /// The holder after it.
    pub to: NodeId,
    /// Until the heir had the address.
    pub address_ms: u64,
    /// The contacts.
    pub phones: Moved,
    /// The phones' legs of conversations.
    pub calls: Moved,
}

/// How many of one kind have followed the address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Moved {
    /// Before the takeover.
    pub total: u64,
    /// Those that the previous holder still has.
    pub left: u64,
    /// Until the last that has moved.
    pub ms: u64,
}

impl Services {
    /// Moves a floating address to another candidate, where it stays.
    ///
    /// # Errors
    /// Why it has not moved.
    #[doc(hidden)]
    pub async fn rehearse_takeover(&self, address: IpAddr) -> Result<Rehearsal, String> {
        match self.holders(address).as_slice() {
            [holder] => {
                (self.peers.ask(*holder, SERVICE, &address, 2 * FOLLOW_WITHIN).await).map_err(|why| why.to_string())
            }
            [] => Err(format!("no reachable node holds {address}; run `fed-node doctor`")),
            _ => Err(format!("several servers hold {address}; run `fed-node doctor`")),
        }
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |_, address| {
        // In a task of its own, so that the file is reset also if the request is dropped.
        let task = tokio::spawn(rehearse(Arc::clone(&shared), address));
        async move { task.await.map_err(|why| why.to_string())? }
    });
}

async fn rehearse(services: Arc<Services>, address: IpAddr) -> Result<Rehearsal, String> {
    let own = services
        .floating
        .own
        .borrow()
        .iter()
        .find(|own| own.ip == address)
        .cloned();
    let own = own.filter(|_| services.floating.current().holds(address));
    let own = own.ok_or("the address has moved meanwhile")?;
    let obstacles = handover::obstacles(&services, address).len();
    if own.record.external {
        return Err("keepalived does not move this address: use the mechanism that does".to_owned());
    } else if obstacles > 0 {
        return Err(format!(
            "{obstacles} of its calls would not be resumed, such as held, ringing or a provider's, or any while the \
             setting reconnect is off: try again later"
        ));
    }
    let (from, mirror) = (services.port.here(), services.state::<Mirror<Dialog>>());
    let count = || {
        let bindings = services
            .port
            .local()
            .view()
            .bindings_at(from)
            .map_err(|why| why.to_string())?;
        let addresses = bindings
            .iter()
            .map(|of| FloatingAddress::of_contact(of.value.contact.as_str()));
        let dialogs = mirror.own.borrow();
        let dialogs = dialogs.iter().flatten().filter(|(_, dialog)| dialog.address == address);
        Ok::<_, String>([addresses.filter(|of| *of == Some(address)).count(), dialogs.count()].map(|n| n as u64))
    };
    let mut moved = count()?.map(|total| Moved {
        total,
        left: total,
        ms: 0,
    });
    let began = Instant::now();
    let elapsed_ms = || began.elapsed().as_millis() as u64;
    let (to, address_ms) = (handover::hand_over(&services, &own).await?, elapsed_ms());
    while moved.iter().any(|kind| kind.left > 0) && began.elapsed() < FOLLOW_WITHIN {
        for (kind, left) in moved.iter_mut().zip(count()?).filter(|(kind, left)| *left < kind.left) {
            (kind.left, kind.ms) = (left, elapsed_ms());
        }
        sleep(POLL).await;
    }
    let [phones, calls] = moved;
    Ok(Rehearsal {
        from,
        to,
        address_ms,
        phones,
        calls,
    })
}
