//! Finds the registrations that arrive while Asterisk is still processing new endpoints.
//!
//! An endpoint accepts a REGISTER as soon as it is written, but raises contact events only once its task has passed the
//! queue `sorcery/endpoint`. After thousands of writes, that queue is up to a minute behind. The deletion of an endpoint
//! passes the same queue before ARI stops listing it, so a scratch endpoint serves as a barrier.

use std::{convert::Infallible, pin::pin, time::Duration};

use tokio::time::{sleep, timeout};

use crate::{
    bridge::registration::Registrations,
    client::{AriClient, AriError, ObjectType, patiently},
    names::BARRIER,
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_mins(10);

/// While [`Registrations::lacks_events`] is set, requests a resync after each `interval`, and a last one behind the barrier.
pub(crate) async fn resync_while_behind(
    client: &AriClient,
    registrations: &Registrations,
    interval: Duration,
) -> Infallible {
    let mut lacks_events = registrations.lacks_events.subscribe();
    loop {
        // The sender outlives this task.
        let _ = lacks_events.wait_for(|lacks| *lacks).await;
        let mut barrier = pin!(timeout(TIMEOUT, pass(client)));
        let passed = loop {
            match timeout(interval, &mut barrier).await {
                Ok(passed) => break passed,
                Err(_) => registrations.request_resync(),
            }
        };
        if !matches!(passed, Ok(Ok(()))) {
            tracing::warn!(result = ?passed, "cannot confirm that Asterisk has processed the new endpoints");
            sleep(interval).await;
        }
        registrations.request_resync();
        // Endpoints that were written behind the barrier need another one.
        registrations
            .lacks_events
            .send_modify(|lacks| *lacks = lacks_events.has_changed().unwrap_or_default());
    }
}

/// Returns when Asterisk has processed every endpoint that was written before.
async fn pass(client: &AriClient) -> Result<(), AriError> {
    let is_listed = async || Ok::<_, AriError>(patiently(|| client.endpoint("PJSIP", BARRIER)).await?.is_some());
    let fields = [("context", BARRIER), ("allow", "!all,ulaw")];
    // The listing follows a write with a delay, and a survey may delete the endpoint in between.
    loop {
        patiently(|| client.put_object(ObjectType::Endpoint, BARRIER, &fields)).await?;
        if is_listed().await? {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    patiently(|| client.delete_object(ObjectType::Endpoint, BARRIER)).await?;
    while is_listed().await? {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
