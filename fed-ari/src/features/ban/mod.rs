//! Bans the addresses from which passwords are guessed.
//!
//! Every server reports its failed authentications to one member, which counts them in memory and proposes the bans.
//! The source of a UDP packet can be forged, and Asterisk's events do not tell whether it had issued the nonce. So the
//! addresses that are in use are [exempt], and bans that rest on UDP cannot fill the list.

mod block;
mod exempt;
mod refusals;
mod report;
mod tally;

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use fed_core::{command::Expect, features::ban::Ban, kinds::RecordCommand};
use tokio::sync::Mutex;

pub(super) use self::block::withdraw;
pub use self::refusals::Refusal;
use self::{
    exempt::Exempt,
    tally::{Failures, Tally},
};
use crate::{
    call::Feature,
    runtime::{Fault, Recent, Services, expiry, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[]).with_task(|services, _| {
    refusals::serve(&services);
    let shared = Arc::clone(&services);
    services.peers.handle(SERVICE, move |_, batch| {
        let services = Arc::clone(&shared);
        async move { count(&services, batch).await.map_err(|fault| fault.to_string()) }
    });
    Box::pin(async move {
        let at_asterisk = async {
            if let Some(ari) = &services.ari {
                tokio::join!(
                    link::repeat("bans", || block::enforce(&services, ari)),
                    link::repeat("failed authentications", || report::run(&services, ari))
                );
            }
        };
        tokio::join!(
            at_asterisk,
            link::repeat("the addresses of phones", || exempt::follow(&services)),
            link::repeat("the expiry of bans", || expiry::run(&services, Ban::end))
        );
    })
});

const SERVICE: PeerRequest<Vec<(IpAddr, Failures)>, ()> = PeerRequest::new("failed-authentications", Senders::AllNodes);

/// Addresses in one report, besides as many proven ones.
const MOST_REPORTED: usize = 500;

/// Of automatic bans. This bounds what guessers can write into the log: two entries for each, in the length of a ban.
const MOST_BANS: usize = 500;

/// The list takes no further address that may be forged.
const MOST_UNPROVEN: usize = 250;

/// An address from which a phone has authenticated, but none is registered, may fail this many times as often.
const KNOWN_FACTOR: u64 = 10;

struct Counter {
    tally: Mutex<Tally>,
    /// The addresses that the log has named as not banned.
    warned: Recent<Option<IpAddr>>,
}

impl Default for Counter {
    fn default() -> Self {
        Self {
            tally: Mutex::default(),
            warned: Recent::new(Duration::from_secs(3_600)),
        }
    }
}

impl Services {
    /// Whether a phone has lately authenticated from this address.
    pub(crate) fn knows_address(&self, address: IpAddr) -> bool {
        self.state::<exempt::Known>().holds(address)
    }
}

async fn count(services: &Services, batch: Vec<(IpAddr, Failures)>) -> Result<(), Fault> {
    let (exempt, counter) = (Exempt::read(services).await?, services.state::<Counter>());
    let (mut tally, limit) = (counter.tally.lock().await, exempt.policy.failures);
    let warn = |about: Option<IpAddr>, why: &str| {
        if !counter.warned.holds(&about) && counter.warned.len() < MOST_REPORTED {
            counter.warned.note(about);
            tracing::warn!(address = ?about, "many failed authentications, but no ban: {why}");
        }
    };
    let mut automatic = None;
    for (address, failures) in batch.into_iter().take(2 * MOST_REPORTED).filter(|_| limit > 0) {
        let (snapshot, id) = (services.port.local(), Ban::id(address));
        if snapshot.view().record::<Ban>(&id)?.is_some() {
            tally.forget(address);
            continue;
        }
        let is_exempt = failures.is_exempt || exempt.covers(address);
        let is_known = failures.is_known || services.knows_address(address);
        let Failures { all, proven, .. } = tally.add(address, failures, Instant::now());
        let failures = if exempt.policy.ignore_udp { proven } else { all };
        let most = if proven < limit { MOST_UNPROVEN } else { MOST_BANS };
        if failures < limit {
            continue;
        }
        let automatic = match &mut automatic {
            Some(count) => count,
            none => {
                let bans = snapshot.view().records::<Ban>()?;
                none.insert(bans.iter().filter(|(_, ban)| ban.value.is_automatic()).count())
            }
        };
        let is_tolerated = is_known && failures < limit.saturating_mul(KNOWN_FACTOR);
        if is_tolerated || is_exempt {
            warn(Some(address), "it is exempt; check its phones' passwords");
        } else if is_known && exempt::registered(snapshot).await?.contains(&Ban::network(address)) {
            warn(Some(address), "it is exempt; check its phones' passwords");
            // Spaces out the reads of all bindings.
            tally.forget(address);
        } else if *automatic >= most {
            warn(None, "the list is full");
        } else {
            let ban = Ban::after(failures, &exempt.policy, SystemTime::now());
            let put = RecordCommand::put(&id, &ban, Expect::Absent).map_err(|why| why.to_string())?;
            tokio::time::timeout(Duration::from_secs(3), services.port.propose(put.into())).await??;
            tracing::warn!(%address, failures, "address banned; see `fed-node ban list`");
            tally.forget(address);
            *automatic += 1;
        }
    }
    Ok(())
}
