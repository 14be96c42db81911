//! Background tasks of a link: pinging Asterisk, the session keep-alive and the ownership claim.
//!
//! An open session means that both this node and its Asterisk are healthy, so it is kept alive only while Asterisk
//! responds.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::{
    sync::{Notify, mpsc},
    time::timeout,
};

use crate::{
    bridge::{
        BridgeFault, Rhythm,
        provision::owner::{Before, Owner, REFRESH},
        registration::Registrations,
    },
    client::AriClient,
    port::MapPort,
};

/// Signs of life that must fail in a row: on a busy machine a single one may take its time.
const PINGS_IN_SILENCE: u32 = 3;

/// When Asterisk last answered.
#[derive(Clone)]
pub(crate) struct Pulse(Arc<Mutex<Instant>>);

impl Pulse {
    pub(crate) fn now() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    fn silent_for(&self) -> Duration {
        self.0.lock().elapsed()
    }
}

/// Asks Asterisk for signs of life until it is silent for too long.
pub(crate) async fn watch_over(client: AriClient, pulse: Pulse, rhythm: Rhythm, fatal: mpsc::Sender<BridgeFault>) {
    loop {
        tokio::time::sleep(rhythm.ping).await;
        if matches!(
            timeout(rhythm.silence / PINGS_IN_SILENCE, client.ping()).await,
            Ok(Ok(()))
        ) {
            *pulse.0.lock() = Instant::now();
        } else if pulse.silent_for() >= rhythm.silence {
            let seconds = pulse.silent_for().as_secs();
            // The receiver is gone only when the link is being given up anyway.
            let _ = fatal.send(BridgeFault::Unresponsive { seconds }).await;
            return;
        }
    }
}

/// Keeps the session alive while Asterisk is.
pub(crate) async fn keep_alive(
    port: Arc<dyn MapPort>,
    registrations: Arc<Registrations>,
    pulse: Pulse,
    rhythm: Rhythm,
) {
    let mut ticks = tokio::time::interval(rhythm.keep_alive);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(session) = registrations.session().filter(|_| pulse.silent_for() < rhythm.silence) else {
            continue;
        };
        match timeout(rhythm.keep_alive * 2, port.keep_alive(session)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%session, %error, "the session could not be kept alive"),
            Err(_) => tracing::debug!(%session, "the session could not be kept alive in time"),
        }
    }
}

/// Shows that this Asterisk is taken, and gives up where another took it.
///
/// `cleared` is told when Asterisk's variables are gone while it runs: a reload of a dialplan with `clearglobalvars=yes`.
pub(crate) async fn show_ownership(
    client: AriClient,
    owner: Owner,
    fatal: mpsc::Sender<BridgeFault>,
    cleared: Arc<Notify>,
) {
    loop {
        tokio::time::sleep(REFRESH).await;
        match owner.claim(&client).await {
            Ok(Ok(Before::Somebody)) => {}
            Ok(Ok(Before::Nobody)) => {
                tracing::warn!("the dialplan's variables were cleared; they are written again");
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
