//! Paces the creation of aors.
//!
//! For each new aor, Asterisk queues a scan of all endpoints: 56 ms with 2,000 endpoints on version 22, 2 ms on 16.
//! Contact events wait behind that queue, and with 500 tasks queued Asterisk drops new SIP requests. Aors are therefore
//! written in batches. After each, a probe endpoint gets an aor; it comes online once the queue has drained.

use std::time::Duration;

use tokio::time::Instant;

use crate::client::{AriClient, AriError, EndpointState, ObjectType, patiently};
use crate::render::PULSE;

/// What may wait at Asterisk: so late registrations are told of.
const STEP: Duration = Duration::from_secs(1);
/// Most aors of a step; well below those at which requests are dropped.
const MOST: usize = 100;
/// Those of the first step, and where it cannot be told.
const FEW: usize = 10;
/// Longest wait for one step.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two looks.
const LOOK: Duration = Duration::from_millis(5);

/// Tells how many aors Asterisk may be given at once.
pub(crate) struct Pulse<'a> {
    client: &'a AriClient,
    /// How many go next.
    next: usize,
}

impl<'a> Pulse<'a> {
    /// Makes the endpoint by which it is told.
    pub(crate) async fn begin(client: &'a AriClient) -> Self {
        let fields = [("aors", PULSE), ("context", PULSE), ("allow", "!all,ulaw")];
        let made = patiently(|| client.put_object(ObjectType::Endpoint, PULSE, &fields)).await;
        if let Err(error) = &made {
            tracing::debug!(%error, "backpressure probe failed");
        }
        Self { client, next: FEW }
    }

    /// How many aors go next.
    pub(crate) fn next(&self) -> usize {
        self.next
    }

    /// Returns when Asterisk has done all that it was given before, or after a pause where that cannot be told.
    pub(crate) async fn beat(&mut self) {
        let began = Instant::now();
        self.next = match tokio::time::timeout(PATIENCE, self.seen()).await {
            Ok(Ok(())) => after(self.next, began.elapsed()),
            Ok(Err(error)) => {
                tracing::debug!(%error, "backpressure probe failed");
                tokio::time::sleep(STEP).await;
                FEW
            }
            Err(_) => {
                tracing::warn!(
                    "Asterisk needed more than {} s to process {} new aors",
                    PATIENCE.as_secs(),
                    self.next
                );
                1
            }
        };
    }

    async fn seen(&self) -> Result<(), AriError> {
        let contact = [("max_contacts", "0"), ("contact", "sip:pulse@127.0.0.1:9")];
        patiently(|| self.client.put_object(ObjectType::Aor, PULSE, &contact)).await?;
        while patiently(|| self.client.endpoint("PJSIP", PULSE))
            .await?
            .map(|found| found.state)
            != Some(EndpointState::Online)
        {
            tokio::time::sleep(LOOK).await;
        }
        patiently(|| self.client.delete_object(ObjectType::Aor, PULSE))
            .await
            .map(drop)
    }

    /// Takes the endpoint away again.
    pub(crate) async fn end(self) {
        for kind in [ObjectType::Endpoint, ObjectType::Aor] {
            // What is left is found by the next comparison of everything.
            let _ = self.client.delete_object(kind, PULSE).await;
        }
    }
}

/// How many go next, where so many took so long.
fn after(step: usize, took: Duration) -> usize {
    let fitting = step as f64 * STEP.as_secs_f64() / took.as_secs_f64().max(0.001);
    // Not by one lucky step to more than twice as many.
    (fitting as usize).clamp(1, (step * 2).min(MOST))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_go_as_asterisk_does_in_a_second() {
        for (step, took_ms, next) in [
            (10, 1, 20),
            (80, 10, 100),
            (100, 1_000, 100),
            (100, 5_600, 17),
            (1, 9_000, 1),
            (4, 1_000, 4),
        ] {
            assert_eq!(
                after(step, Duration::from_millis(took_ms)),
                next,
                "{step} in {took_ms} ms"
            );
        }
    }
}
