//! Gives a member one call at a time and one wrap-up, across all queues and their owners.
//!
//! An owner claims the member at the arbiter before it rings. The arbiter follows that call in presence, and releases the
//! claim when the call and its wrap-up are over, so an owner that dies leaves no claim behind.

use std::{
    collections::HashSet,
    future::ready,
    sync::{Arc, Weak},
    time::Duration,
};

use fed_core::{
    ids::{DeviceId, UserId},
    presence::CallState,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    call::{Context, Result, Step},
    runtime::Services,
};

const SERVICE: &str = "queue-claim";
/// How long a claim waits for the phone to ring.
const UNTIL_RINGING: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(100);
/// That of a queue record.
const LONGEST_WRAP_UP_S: u64 = 3_600;

#[derive(Default)]
struct Claims(Mutex<HashSet<UserId>>);

pub(super) fn serve(services: &Arc<Services>) {
    let arbiter = Arc::clone(services);
    services
        .peers
        .serve_json(SERVICE, move |_, (user, wrap_up): (UserId, u64)| {
            ready(Ok(claim(&arbiter, user, wrap_up)))
        });
}

pub(super) async fn offer(cx: &mut Context<'_>) -> Result<Step> {
    let [wrap_up] = cx.read(["FED_WRAP_UP"]).await?;
    let request = (cx.user.clone().ok_or("no member")?, wrap_up.parse().unwrap_or(0));
    let alone = || claim(cx.services, request.0.clone(), request.1);
    let is_granted = cx.services.arbitrate(SERVICE, &request, alone).await;
    Ok(Step::Goto(if is_granted { "ring" } else { "busy" }.to_owned()))
}

fn claim(services: &Arc<Services>, user: UserId, wrap_up: u64) -> bool {
    services.watch(user.as_str());
    let claims = services.state::<Claims>();
    let devices = services.port.local().view().phones_of(&user).unwrap_or_default();
    if !services.presence.table.lock().calls(&devices).is_empty() || !claims.0.lock().insert(user.clone()) {
        return false;
    }
    let services = Arc::downgrade(services);
    tokio::spawn(async move {
        if is_answered(&services, &devices).await == Some(true) {
            sleep(Duration::from_secs(wrap_up.min(LONGEST_WRAP_UP_S))).await;
        }
        claims.0.lock().remove(&user);
    });
    true
}

/// Waits until the call that was offered has ended. `None` if the node stops.
async fn is_answered(services: &Weak<Services>, devices: &[DeviceId]) -> Option<bool> {
    let (mut waits_until, mut is_answered) = (Instant::now() + UNTIL_RINGING, false);
    loop {
        let calls = services.upgrade()?.presence.table.lock().calls(devices);
        if !calls.is_empty() {
            waits_until = Instant::now();
            is_answered |= calls
                .iter()
                .any(|call| matches!(call.state, CallState::Up | CallState::Held));
        } else if Instant::now() >= waits_until {
            return Some(is_answered);
        }
        sleep(POLL).await;
    }
}
