//! Reloads a module without costing the administrator a reload.
//!
//! Asterisk runs one reload at a time and drops any other, `core reload` without a message. It does raise a `Reload`
//! event for the dropped one, which is then repeated here.

use std::time::Duration;

use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{sleep, timeout},
};

use super::{Fault, link};
use crate::{
    ami::{Action, Ami, Packet},
    client::{AriClient, AriError},
};

/// `AST_MODULE_RELOAD_IN_PROGRESS`
const DROPPED: &str = "4";

/// How late the event of a dropped reload may be.
const EVENT_DELAY: Duration = Duration::from_secs(2);

/// A repeat that is dropped in turn raises another event, and is retried for this long.
const REPEAT_FOR: Duration = Duration::from_mins(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// As [`AriClient::reload_module`]. With AMI, the reloads that Asterisk drops meanwhile are repeated afterwards.
///
/// # Errors
/// As [`AriClient::reload_module`].
pub async fn reload_module(ari: &AriClient, module: &str) -> Result<(), AriError> {
    let watching = watch(ari).await.unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot watch for dropped reloads");
        None
    });
    ari.reload_module(module).await?;
    if let Some((ami, reloads)) = watching {
        tokio::spawn(timeout(REPEAT_FOR, repeat_dropped(ami, reloads)));
    }
    Ok(())
}

async fn watch(ari: &AriClient) -> Result<Option<(Ami, UnboundedReceiver<Packet>)>, Fault> {
    let Some(ami) = link::connect(ari).await? else {
        return Ok(None);
    };
    let reloads = ami.events(&["Reload"]);
    ami.add_filter("^Event: Reload").await?;
    ami.send(Action::new("Events").with("EventMask", "system")).await?;
    Ok(Some((ami, reloads)))
}

async fn repeat_dropped(ami: Ami, mut reloads: UnboundedReceiver<Packet>) {
    while let Ok(Some(event)) = timeout(EVENT_DELAY, reloads.recv()).await {
        if event.get("Status") != DROPPED {
            continue;
        }
        let module = event.get("Module");
        let action = match module {
            "All" => Action::new("Reload"),
            _ => Action::new("Reload").with("Module", module),
        };
        match ami.send(action).await {
            Ok(_) => tracing::info!(
                module,
                "repeated a reload that Asterisk dropped during one by this node"
            ),
            Err(error) => {
                tracing::debug!(module, %error, "failed to repeat a dropped reload");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}
