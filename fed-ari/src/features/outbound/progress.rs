//! Gives up an attempt that neither rings nor plays early media. `Dial` has no such timeout on Asterisk 16.

use std::time::Duration;

use crate::{
    ami::{Action, AmiError},
    call::{Context, Result},
    digest::random_hex,
};

/// Calls to mobile and foreign networks can take half as long to ring.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Times the attempt that this request starts. After the timeout, the channel runs its handler again.
pub(super) async fn limit(cx: &mut Context<'_>) -> Result {
    let Some(ami) = cx.services.ami() else { return Ok(()) };
    let (mark, channel) = (random_hex(), cx.unique_id().to_owned());
    let [attempt] = cx.read(["FED_ATTEMPT"]).await?;
    cx.set("FED_TIMED", &mark).await?;
    tokio::spawn(async move {
        tokio::time::sleep(TIMEOUT).await;
        let expected = [
            ("FED_TIMED", mark.as_str()),
            ("FED_ATTEMPT", &attempt),
            ("CONTEXT", "fed-service"),
            ("RINGTIME", ""),
            ("PROGRESSTIME", ""),
            ("DIALSTATUS", ""),
        ];
        for (name, value) in expected {
            // An error means that the call has ended.
            if ami.variable(&channel, name).await? != value {
                return Ok(());
            }
        }
        tracing::warn!(channel, "a trunk made no progress within {TIMEOUT:?}; trying the next");
        let redirect = Action::new("Redirect")
            .with("Channel", &channel)
            .with("Context", "fed-service");
        ami.send(redirect.with("Exten", "s").with("Priority", "ask")).await?;
        Ok::<_, AmiError>(())
    });
    Ok(())
}
