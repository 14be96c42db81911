//! Background tasks of a link: pinging Asterisk, the session keep-alive and the ownership claim.
//!
//! An open session means that both this node and its Asterisk are healthy, so it is kept alive only while Asterisk
//! responds.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::ids::SessionId;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, mpsc},
    time::timeout,
};

use crate::{
    bridge::{
        BridgeFault, Rhythm,
        backend::Server,
        provision::owner::{Before, Owner, REFRESH},
        registration::Registrations,
    },
    port::MapPort,
};

/// Signs of life that must fail in a row: on a busy machine a single one may take its time.
const PINGS_IN_SILENCE: u32 = 3;

/// When Asterisk last answered.
#[derive(Clone)]
pub(crate) struct Heartbeat(Arc<Mutex<Instant>>);

impl Heartbeat {
    pub(crate) fn now() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    fn silent_for(&self) -> Duration {
        self.0.lock().elapsed()
    }
}

/// Asks Asterisk for signs of life until it is silent for too long.
pub(crate) async fn ping(client: impl Server, heartbeat: Heartbeat, rhythm: Rhythm, fatal: mpsc::Sender<BridgeFault>) {
    loop {
        tokio::time::sleep(rhythm.ping).await;
        if matches!(
            timeout(rhythm.silence / PINGS_IN_SILENCE, client.ping()).await,
            Ok(Ok(()))
        ) {
            *heartbeat.0.lock() = Instant::now();
        } else if heartbeat.silent_for() >= rhythm.silence {
            let seconds = heartbeat.silent_for().as_secs();
            // The receiver is gone only when the link is being given up anyway.
            let _ = fatal.send(BridgeFault::Unresponsive { seconds }).await;
            return;
        }
    }
}

/// Keeps the session alive while Asterisk is; before the first resync, that is the `inherited` one.
pub(crate) async fn keep_alive(
    port: Arc<dyn MapPort>,
    registrations: Arc<Registrations>,
    mut inherited: Option<SessionId>,
    heartbeat: Heartbeat,
    rhythm: Rhythm,
) {
    let mut ticks = tokio::time::interval(rhythm.keep_alive);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let own = registrations.session();
        inherited = inherited.filter(|_| own.is_none());
        let Some(session) = own.or(inherited).filter(|_| heartbeat.silent_for() < rhythm.silence) else {
            continue;
        };
        match timeout(rhythm.keep_alive * 2, port.keep_alive(session)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%session, %error, "session keep-alive failed"),
            Err(_) => tracing::debug!(%session, "session keep-alive timed out"),
        }
    }
}

/// Shows that this Asterisk is taken, and gives up where another took it.
///
/// `cleared` is told when Asterisk's variables are gone while it runs: a reload of a dialplan with `clearglobalvars=yes`.
pub(crate) async fn renew_ownership(
    client: impl Server,
    owner: Owner,
    fatal: mpsc::Sender<BridgeFault>,
    cleared: Arc<Notify>,
) {
    loop {
        tokio::time::sleep(REFRESH).await;
        match owner.claim(&client).await {
            Ok(Ok(Before::Somebody)) => {}
            Ok(Ok(Before::Nobody)) => {
                tracing::warn!("global dialplan variables were cleared; rewriting them");
                cleared.notify_one();
            }
            Ok(Err(fault)) => {
                // As above.
                let _ = fatal.send(fault).await;
                return;
            }
            // The next turn sees whether it is there again.
            Err(_) => {}
        }
    }
}
