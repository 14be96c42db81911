//! Background tasks of a link: pinging Asterisk, the session keep-alive and the ownership claim.
//!
//! An open session means that both this node and its Asterisk are healthy, so it is kept alive only while Asterisk
//! responds.

use std::{sync::Arc, time::Duration};

use fed_core::ids::SessionId;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, mpsc},
    time::{Instant, timeout},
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

/// A ping gets at least this part of the silence, because this process may have stalled for the rest.
const LEAST_PART: u32 = 3;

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
        // An Asterisk that answers slowly still serves its phones.
        let left = rhythm.silence.saturating_sub(heartbeat.silent_for());
        let answer = timeout(left.max(rhythm.silence / LEAST_PART), client.ping()).await;
        if matches!(answer, Ok(Ok(()))) {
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

#[cfg(test)]
mod tests {
    use async_trait::async_trait;

    use super::*;

    /// Answers after this long.
    #[derive(Clone)]
    struct Slow(Duration);

    #[async_trait]
    impl Server for Slow {
        type Error = ();

        async fn ping(&self) -> Result<(), ()> {
            tokio::time::sleep(self.0).await;
            Ok(())
        }

        async fn get_global(&self, _: &str) -> Result<String, ()> {
            Err(())
        }

        async fn set_global(&self, _: &str, _: &str) -> Result<(), ()> {
            Err(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_asterisk_that_answers_slowly_is_not_given_up() {
        let is_given_up = async |answers_after, watched_for| {
            let ((fatal, _faults), server) = (mpsc::channel(1), Slow(Duration::from_secs(answers_after)));
            let pinging = ping(server, Heartbeat::now(), Rhythm::default(), fatal);
            timeout(Duration::from_secs(watched_for), pinging).await.is_ok()
        };
        assert_eq!(tokio::join!(is_given_up(1, 4), is_given_up(60, 30)), (false, true));
    }
}
