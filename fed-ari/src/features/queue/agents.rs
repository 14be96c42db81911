//! Gives a member one call at a time and one wrap-up, across all queues and their owners.
//!
//! An owner claims the member at the arbiter before it rings. The arbiter follows that call in presence, and releases the
//! claim when the call and its wrap-up are over, so an owner that dies leaves no claim behind.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::{HashMap, HashSet},
    future::ready,
    sync::{Arc, Weak},
    time::Duration,
};

use fed_core::{
    ids::{DeviceId, UserId},
    kinds::Queue,
    map::MapView,
    presence::CallState,
    services::{Service, change, logged_in},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{QUEUED, queue_or_default};
use crate::{
    call::{Context, Result, Step},
    runtime::Services,
};

const SERVICE: PeerRequest<Offer, bool> = PeerRequest::new("queue-claim", Senders::Members);
/// How long a claim waits for the phone to ring.
const UNTIL_RINGING: Duration = Duration::from_secs(2);
/// The queue's timer starts a little before the claim.
const SHORT_OF_TIMEOUT: Duration = Duration::from_millis(750);
const POLL: Duration = Duration::from_millis(100);
/// That of a queue record.
const LONGEST_WRAP_UP_S: u64 = 3_600;

#[derive(Default)]
struct Claims(Mutex<HashSet<UserId>>);

/// The calls that each member has missed since the last answer.
#[derive(Default)]
struct Missed(Mutex<HashMap<UserId, u64>>);

/// The member, the wrap-up and, if the queue pauses members, its id. Earlier releases know only the first two.
#[derive(Clone, Serialize, Deserialize)]
struct Offer(
    UserId,
    u64,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<String>,
);

pub(super) fn serve(services: &Arc<Services>) {
    let arbiter = Arc::clone(services);
    services
        .peers
        .handle(SERVICE, move |_, offer| ready(Ok(claim(&arbiter, offer))));
}

pub(super) async fn offer(cx: &mut Context<'_>) -> Result<Step> {
    let [wrap_up, queued] = cx.read(["FED_WRAP_UP", QUEUED]).await?;
    let id = queued.split('~').next().unwrap_or_default();
    let pausing = (queue_or_default(cx, id)?.auto_pause > 0).then(|| id.to_owned());
    let request = Offer(
        cx.user.clone().ok_or("no member")?,
        wrap_up.parse().unwrap_or(0),
        pausing,
    );
    let alone = || claim(cx.services, request.clone());
    let is_granted = cx.services.arbitrate(SERVICE, &request, alone).await;
    Ok(Step::Goto(if is_granted { "ring" } else { "busy" }.to_owned()))
}

fn claim(services: &Arc<Services>, Offer(user, wrap_up, pausing): Offer) -> bool {
    services.watch(user.as_str());
    let claims = services.state::<Claims>();
    let devices = services.port.local().view().phones_of(&user).unwrap_or_default();
    if !services.presence.table.lock().calls(&devices).is_empty() || !claims.0.lock().insert(user.clone()) {
        return false;
    }
    let services = Arc::downgrade(services);
    tokio::spawn(async move {
        let offered = Instant::now();
        match (is_answered(&services, &devices).await, services.upgrade(), pausing) {
            (Some(true), Some(services), _) => {
                services.state::<Missed>().0.lock().remove(&user);
                drop(services);
                sleep(Duration::from_secs(wrap_up.min(LONGEST_WRAP_UP_S))).await;
            }
            (Some(false), Some(services), Some(queue)) => {
                if let Err(error) = count_miss(&services, &user, &queue, offered.elapsed()).await {
                    tracing::warn!(%user, queue, %error, "failed to pause a member who misses calls");
                }
            }
            _ => {}
        }
        claims.0.lock().remove(&user);
    });
    true
}

/// Pauses a member who has let too many calls ring out. A call that ended earlier was given up, or taken by another.
async fn count_miss(services: &Services, user: &UserId, id: &str, rang: Duration) -> Result {
    let queue = services
        .port
        .local()
        .view()
        .record::<Queue>(id)?
        .ok_or("the queue is gone")?
        .value;
    if rang + SHORT_OF_TIMEOUT < Duration::from_secs(queue.ring_timeout) {
        return Ok(());
    }
    let missed = services.state::<Missed>();
    let count = *missed
        .0
        .lock()
        .entry(user.clone())
        .and_modify(|count| *count += 1)
        .or_insert(1);
    if count >= queue.auto_pause && !is_last_member(&services.port.local().view(), user)? {
        missed.0.lock().remove(user);
        services
            .commit(|view| change(view, user, Service::QueuePause, "").map(|command| (command, ())))
            .await??;
        tracing::info!(%user, queue = id, count, "paused a member after missed calls");
    }
    Ok(())
}

/// Whether a pause would leave one of the user's queues without a member whose phone can ring.
fn is_last_member(view: &MapView<'_>, user: &UserId) -> Result<bool> {
    for (id, queue) in view.records::<Queue>()? {
        let (members, mut has_other) = (logged_in(view, &id, &queue.value)?, false);
        if !members.iter().any(|(member, _)| *member == user.as_str()) {
            continue;
        }
        for (member, _) in members
            .iter()
            .filter(|(member, is_paused)| !is_paused && *member != user.as_str())
        {
            for device in view.phones_of(&UserId::new(*member)?)? {
                has_other |= !view.bindings_of(&device)?.is_empty();
            }
        }
        if !has_other {
            return Ok(true);
        }
    }
    Ok(false)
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

#[cfg(test)]
mod tests {
    use fed_core::kinds::UserOptions;

    use super::*;
    use crate::call::testing::Office;

    #[tokio::test]
    async fn only_calls_that_ring_out_lead_to_a_pause_and_the_last_member_stays() {
        let (office, bob) = (Office::new(), UserId::new("bob").expect("an id"));
        office.put(
            "queue",
            "q",
            r#"{"number":["600"],"member":["bob","cat"],"auto_pause":2}"#,
        );
        for (seconds, is_paused) in [(15, false), (3, false), (15, true)] {
            count_miss(&office.services, &bob, "q", Duration::from_secs(seconds))
                .await
                .expect("counts");
            let options = office
                .map
                .snapshot()
                .view()
                .record::<UserOptions>("bob")
                .expect("reads");
            assert_eq!(options.is_some_and(|options| options.value.paused), is_paused);
        }
        let cat = UserId::new("cat").expect("an id");
        for _ in 0..3 {
            count_miss(&office.services, &cat, "q", Duration::from_secs(15))
                .await
                .expect("counts");
        }
        assert_eq!(office.map.snapshot().view().record::<UserOptions>("cat"), Ok(None));
        assert_eq!(
            serde_json::to_string(&Offer(bob, 5, None)).expect("encodes"),
            r#"["bob",5]"#
        );
    }
}
