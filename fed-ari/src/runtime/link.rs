//! The lifecycle of the AMI session, and of the tasks that depend on it.
//!
//! Asterisk wakes every session for every event, before it applies filters, so a node keeps only one. A long listing
//! would hold back its events, and uses a short-lived connection instead.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use fed_core::ids::Revision;
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    Fault, Services,
    bridge_status::{BridgeStatus, Phase},
    busy_lamps, calls, extensions, message_lamps, overload,
    publisher::Account,
    restart,
};
use crate::{
    ami::{
        Action, Ami, genuine,
        permissions::{COMMAND, Permission},
    },
    client::{AriClient, ObjectType},
    names::{AMI_ADDRESS, AMI_USER, PUBLISHER},
};

const RETRY: Duration = Duration::from_secs(2);

/// After the end of a connection: long enough for the bridge to notice too, and shorter than a restart of Asterisk.
const RESTART: Duration = Duration::from_millis(250);

/// How often an Asterisk without the service stanzas is checked for them.
const RECHECK: Duration = Duration::from_secs(10);

/// How often the session is tested.
const PING_EVERY: Duration = Duration::from_secs(10);

/// The events that the AMI user's filter in `manager.conf` lacks. One expression, because Asterisk tries each on every event.
const FURTHER_EVENTS: &str = "^Event: (BlindTransfer|AttendedTransfer|BridgeEnter|BridgeLeave|MusicOnHoldStop|\
                              DialState.*DialStatus: PROGRESS|Reload|SuccessfulAuth|FailedACL)";

/// The revision up to which the bridge has provisioned Asterisk; `None` while it has no link.
pub(crate) type Written = watch::Receiver<Option<Revision>>;

impl Services {
    /// Whether Asterisk may still lack a change up to this revision.
    pub(crate) fn is_behind(&self, revision: Revision) -> bool {
        let written = self.state::<OnceLock<Written>>();
        written.get().is_some_and(|written| *written.borrow() < Some(revision))
    }
}

/// Checks that the running Asterisk has the service stanzas and accepts the AMI login.
///
/// # Errors
/// What is missing.
pub async fn check(ari: &AriClient) -> Result<(), String> {
    match timeout(ari.config().timeouts.request, connect(ari)).await {
        Ok(Ok(Some(_))) => Ok(()),
        Ok(Ok(None)) => Err(format!("Asterisk has not loaded [{PUBLISHER}] from pjsip.conf")),
        Ok(Err(fault)) => Err(fault.to_string()),
        Err(_) => Err("the AMI login timed out".to_owned()),
    }
}

/// Asks Asterisk for its AMI address and logs in. Returns `None` if it lacks the service stanzas.
pub(crate) async fn connect(ari: &AriClient) -> Result<Option<Ami>, Fault> {
    if let Some(classic) = ari.classic() {
        return ari.ami_login(classic.address, AMI_USER).await.map(Some);
    }
    let endpoint = ari.get_object(ObjectType::Endpoint, PUBLISHER).await?;
    let Some(address) = endpoint.as_ref().and_then(|fields| fields.get(AMI_ADDRESS)) else {
        return Ok(None);
    };
    let address: SocketAddr = address.parse()?;
    ari.ami_login(address, AMI_USER).await.map(Some)
}

/// Runs the services while the bridge has a link, and so only while this node owns the Asterisk.
///
/// After a restart that calls wait for, Asterisk is already provisioned, and they do not wait for the resync.
pub(super) async fn run(
    services: &Arc<Services>,
    ari: &AriClient,
    written: Written,
    mut status: watch::Receiver<BridgeStatus>,
) {
    services.state::<OnceLock<Written>>().get_or_init(|| written.clone());
    let connections = || {
        repeat("AMI", || async {
            let session = services.connected_for_cdr().await;
            let result = serve(services, ari, session.scope(), &written).await;
            services.disconnect();
            result
        })
    };
    if services.has_session() && status.wait_for(is_claimed).await.is_ok() {
        services.announce_start().await;
        if is_awaited(ari).await {
            let resume = async {
                if let Err(error) = services.resume().await {
                    tracing::warn!(%error, "failed to resume the calls that wait for this node");
                }
            };
            tokio::select! {
                _ = async { tokio::join!(connections(), resume) } => {}
                _ = status.wait_for(|status| !is_claimed(status)) => {}
            }
            services.disconnect();
        }
    }
    services.set_resumed();
    let mut link = written.clone();
    while link.wait_for(Option::is_some).await.is_ok() {
        tokio::select! {
            () = connections() => {}
            _ = link.wait_for(Option::is_none) => {}
        }
        services.disconnect();
    }
}

async fn is_awaited(ari: &AriClient) -> bool {
    let Ok(Some(ami)) = connect(ari).await else {
        return false;
    };
    let is_awaited = restart::is_awaited(&ami).await;
    ami.close();
    is_awaited
}

pub(super) fn is_claimed(status: &BridgeStatus) -> bool {
    matches!(status.phase, Phase::Reconciling | Phase::Up)
}

/// Keeps the session open. It opens as soon as this node has claimed the Asterisk, before the resync, and outlasts the
/// bridge's link, because Asterisk does not repeat the call records that a client has missed.
pub(super) async fn keep_session(services: &Services, ari: &AriClient, mut status: watch::Receiver<BridgeStatus>) {
    while status.has_changed().is_ok() && status.wait_for(is_claimed).await.is_ok() {
        // Ends the pause between attempts too, so that the next claim logs in at once.
        let released = async {
            while status.wait_for(|status| !is_claimed(status)).await.is_ok()
                && let Some(session) = services.session()
            {
                session.closed().await;
            }
        };
        tokio::select! {
            biased;
            () = released => {}
            () = repeat("AMI", || hold_session(services, ari)) => {}
        }
    }
}

async fn hold_session(services: &Services, ari: &AriClient) -> Result<(), Fault> {
    let Some(ami) = connect(ari).await? else {
        sleep(RECHECK).await;
        return Ok(());
    };
    ami.add_filter(&genuine::filter()).await?;
    ami.add_filter(FURTHER_EVENTS).await?;
    tracing::debug!("connected to AMI");
    services.session.send_replace(Some(ami.clone()));
    services.logged_in.notify_one();
    let missing = ami.missing_permissions().await.unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to check the permissions of the AMI user");
        Vec::new()
    });
    for (key, class) in &missing {
        tracing::warn!("the AMI user lacks {key}={class} in manager.conf; see `fed-node doctor`");
    }
    while timeout(PING_EVERY, ami.closed()).await.is_err() {
        // An action that is not answered closes the session.
        let _ = ami.send(Action::new("Ping")).await;
        if !missing.is_empty() && is_any_granted(ari, &ami, &missing).await == Some(true) {
            tracing::info!("the AMI user has gained a permission; logging in again");
            ami.close();
        }
    }
    Ok(())
}

/// Whether a new login would have one of the permissions that `session` lacks; `None` if Asterisk does not say.
async fn is_any_granted(ari: &AriClient, session: &Ami, missing: &[Permission]) -> Option<bool> {
    let ami = match missing.contains(&COMMAND) {
        true => connect(ari).await.ok()??,
        false => session.clone(),
    };
    let still_missing = ami.missing_permissions().await.ok()?;
    Some(missing.iter().any(|permission| !still_missing.contains(permission)))
}

/// Runs the services until their scope of the session ends.
async fn serve(services: &Arc<Services>, ari: &AriClient, ami: Ami, written: &Written) -> Result<(), Fault> {
    super::native_bridging::suspend_if_needed(&ami).await?;
    // First, so that the node's record keeps its capabilities across a restart.
    super::hooks::inspect(services, &ami).await?;
    services.ami.send_replace(Some(ami.clone()));
    let account = Account::new(ari, &ami);
    let busy_lamps = async {
        services.resumed().await;
        repeat("busy lamps", || busy_lamps::run(services, &ami, &account)).await;
    };
    // These are polled only when they are woken, not for each event of a call.
    let mut others = FuturesUnordered::new();
    others.push(repeat("the short call path", || extensions::keep(services, &ami)).boxed());
    // Lamps and overload control need PJSIP.
    if ari.has_ari() {
        let message_lamps = || message_lamps::run(services, ari, &ami, &account, written.clone());
        others.extend([
            busy_lamps.boxed(),
            repeat("overload control", || overload::run(services, ari, &account)).boxed(),
            repeat("message lamps", message_lamps).boxed(),
        ]);
    }
    tokio::select! {
        biased;
        () = ami.closed() => Ok(()),
        result = calls::run(services, &ami) => result,
        _ = others.next() => Ok(()),
    }
}

/// Restarts a task whenever it ends. A repeated failure is logged once.
pub(crate) async fn repeat<F: Future<Output = Result<(), Fault>>>(name: &str, task: impl Fn() -> F) {
    let mut previous = None;
    loop {
        let began = Instant::now();
        let fault = task().await.err().map(|fault| fault.to_string());
        if let Some(why) = fault.as_ref().filter(|_| fault != previous) {
            tracing::warn!("{name} unavailable: {why}; see `fed-node doctor`");
        }
        let has_served = fault.is_none() && began.elapsed() > RETRY;
        previous = fault;
        sleep(if has_served { RESTART } else { RETRY }).await;
    }
}
