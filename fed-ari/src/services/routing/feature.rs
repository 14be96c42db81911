//! Stores the change that a feature code requests, and chooses the announcement.

use std::{io, time::Duration};

use async_trait::async_trait;
use fed_core::{
    command::Reply,
    ids::UserId,
    services::{ChangeError, Service, change},
};
use tokio::time::timeout;

use crate::{
    port::MapPort,
    router::{Handler, Session},
};

/// Without a quorum the read fails first, so nothing is proposed that could take effect later.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Attempts when a concurrent change wins the compare-and-set.
const ATTEMPTS: usize = 3;

/// Parameter: the extension in `fed-feature`.
pub(super) struct ChangeSetting;

#[async_trait]
impl Handler for ChangeSetting {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let action = session.parameter(0).to_owned();
        let (Some(user), Some(service)) = (session.user(), Service::at(&format!("fed-feature/{action}"))) else {
            return Err(io::Error::other("fed-feature needs FED_USER and the name of an action"));
        };
        let port = session.port();
        let mut stored = store(&*port, &user, service, session.argument()).await?;
        if matches!(stored, Err(ChangeError::NeedsNumber)) {
            let entered = session
                .command("GET DATA", &["vm-enter-num-to-call", "6000", "40"])
                .await?;
            stored = store(&*port, &user, service, &entered.result).await?;
        }
        let prompt = match (stored, service) {
            (Ok(()), Service::QueueLogin) => "agent-loginok",
            (Ok(()), Service::QueueLogout) => "agent-loggedoff",
            (Ok(()), _) if service == Service::QueueResume || action.ends_with("-off") => "de-activated",
            (Ok(()), _) => "activated",
            (Err(ChangeError::Store(error)), _) => return Err(io::Error::other(error)),
            (Err(why), _) => {
                tracing::info!(%user, action, %why, "feature code refused");
                "pbx-invalid"
            }
        };
        session.set("FED_PROMPT", prompt).await
    }
}

/// The outer error means that the change could not be stored.
async fn store(
    port: &dyn MapPort,
    user: &UserId,
    service: Service,
    number: &str,
) -> io::Result<Result<(), ChangeError>> {
    // A partial map must hold the forward's target.
    port.lookup(number).await;
    for _ in 0..ATTEMPTS {
        let snapshot = port.linearizable(READ_TIMEOUT).await.map_err(io::Error::other)?;
        let command = match change(&snapshot.view(), user, service, number) {
            Ok(command) => command,
            Err(why) => return Ok(Err(why)),
        };
        let proposed = timeout(WRITE_TIMEOUT, port.propose(command))
            .await?
            .map_err(io::Error::other)?;
        if !matches!(proposed.reply, Reply::Refused(_)) {
            return Ok(Ok(()));
        }
    }
    Err(io::Error::other(format!("user {user} is being changed concurrently")))
}
