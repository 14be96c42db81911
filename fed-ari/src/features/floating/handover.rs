//! A server gives a floating address up for a drain or a rehearsal, through a file that keepalived tracks.
//!
//! The file says so only until the address is at a server in service. The server can therefore take it back if its heir dies, even
//! without fed-node.

use std::{
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use fed_core::{features::floating::FloatingAddress, ids::NodeId, records::NodeState};
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::dialogs::{Obstacles, is_emergency};
use crate::{
    runtime::{Services, floating::Address},
    sip,
};

/// keepalived needs a fraction of this.
const MOVES_WITHIN: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_millis(250);
/// How long a drain waits for calls that cannot be resumed. On a busy server there is always one.
const FOR_OBSTACLES: Duration = Duration::from_secs(30);
/// The pause after an attempt that has left the address here.
const BACKOFF: Duration = Duration::from_secs(30);

/// keepalived gives the address up while this file holds 1.
#[must_use]
pub fn yield_file(data_dir: &Path, address: IpAddr) -> PathBuf {
    data_dir.join(format!("yield-{}", FloatingAddress::id(address)))
}

async fn write(file: &Path, is_yielding: bool) -> io::Result<()> {
    let staged = file.with_added_extension("new");
    tokio::fs::write(&staged, format!("{}\n", u8::from(is_yielding))).await?;
    tokio::fs::rename(&staged, file).await
}

/// The channels that would not be resumed.
pub(super) fn obstacles(services: &Services, address: IpAddr) -> Vec<String> {
    let all = services.state::<Obstacles>().0.lock().clone();
    let own = all
        .into_iter()
        .filter(|(of, _)| *of == address && services.knows_calls());
    own.map(|(_, channel)| channel).collect()
}

/// keepalived may choose any candidate whose Asterisk runs, but one without its fed-node would ring no phone.
async fn check_heirs(services: &Services, address: &Address) -> Result<(), String> {
    if !services.floating.is_any_ready(&address.candidates) {
        return Err("no other candidate is ready: each is down, drained or without its Asterisk".to_owned());
    }
    for node in address.candidates.iter().filter(|node| **node != services.port.here()) {
        if !services.floating.has_reported(*node) && sip::node_answers(&*services.port, *node, 1, INTERVAL).await {
            return Err(format!("the Asterisk of candidate {node} runs without its fed-node"));
        }
    }
    Ok(())
}

pub(super) async fn follow(services: &Services, own: &[Address]) {
    let moved_by_keepalived = own.iter().filter(|address| !address.record.external);
    join_all(moved_by_keepalived.map(|address| follow_drains(services, address))).await;
}

async fn follow_drains(services: &Services, address: &Address) {
    let (file, here) = (yield_file(&services.data_dir, address.ip), services.port.here());
    let is_drained = |node| {
        let record = services.port.local().view().node(node).ok().flatten();
        record.is_some_and(|record| record.value.state == NodeState::Draining)
    };
    // The previous process may have ended during a handover.
    let (mut since, mut stands_back) = (None, true);
    loop {
        let holder = services.holders(address.ip).first().copied();
        let is_leaving = is_drained(here) && services.floating.has_confirmed_heir(address);
        // Two drained servers would hand it back and forth.
        let is_second = is_leaving && holder.is_some_and(|holder| holder != here && is_drained(holder));
        let is_moving = is_leaving && holder.is_none() && stands_back;
        if stands_back != (is_second || is_moving) && write(&file, !stands_back).await.is_ok() {
            stands_back = !stands_back;
        }
        sleep(INTERVAL).await;
        since = (is_leaving && holder == Some(here)).then(|| since.unwrap_or_else(Instant::now));
        if since.is_some_and(|since| since.elapsed() >= 2 * INTERVAL)
            && !has_to_wait(
                services,
                address.ip,
                since.is_some_and(|since| since.elapsed() < FOR_OBSTACLES),
            )
            .await
            && let Err(why) = hand_over(services, address).await
        {
            tracing::warn!(address = %address.ip, why, "failed to hand over a floating address");
            sleep(BACKOFF).await;
        }
    }
}

async fn has_to_wait(services: &Services, address: IpAddr, for_any: bool) -> bool {
    let channels = obstacles(services, address);
    match services.ami().filter(|_| !for_any) {
        Some(ami) => (join_all(channels.iter().map(|channel| is_emergency(&ami, channel))).await).contains(&true),
        None => !channels.is_empty(),
    }
}

/// Returns the heir.
pub(super) async fn hand_over(services: &Services, address: &Address) -> Result<NodeId, String> {
    check_heirs(services, address).await?;
    let address = address.ip;
    let file = yield_file(&services.data_dir, address);
    let unwritable = |error: io::Error| format!("{}: {error}", file.display());
    write(&file, true).await.map_err(unwritable)?;
    let moved = async {
        loop {
            match services.holders(address).first() {
                Some(heir) if *heir != services.port.here() => return *heir,
                _ => sleep(INTERVAL / 25).await,
            }
        }
    };
    let moved = timeout(MOVES_WITHIN, moved).await;
    write(&file, false).await.map_err(unwritable)?;
    moved.map_err(|_| "no other candidate has taken it; run `fed-node doctor` at each".to_owned())
}
