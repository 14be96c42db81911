//! Gives a member one call at a time and one wrap-up, across all queues and their owners.
//!
//! An owner claims the member at the arbiter before it rings. The arbiter follows that call in presence, and releases the
//! claim when the call and its wrap-up are over, so an owner that dies leaves no claim behind. Presence does not
//! show a call that ends early, or that a phone forwards. So until a phone of the member answers, the owner renews the
//! claim, and reports the end of the call.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::HashMap,
    future::ready,
    sync::{Arc, Weak},
    time::Duration,
};

use fed_core::{
    ids::{DeviceId, UserId},
    kinds::Queue,
    map::MapView,
    presence::{Call, CallState},
    services::{Service, change, logged_in},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    task::AbortHandle,
    time::{Instant, sleep},
};

use super::{QUEUED, order, queue_or_default};
use crate::{
    call::{Context, Result, Step},
    live::State,
    runtime::Services,
};

const SERVICE: PeerRequest<Offer, bool> = PeerRequest::new("queue-claim", Senders::Members);
const WITHDRAW: PeerRequest<UserId, ()> = PeerRequest::new("queue-withdraw", Senders::Members);
/// The member, and whether the call has been answered elsewhere than on the member's phones.
const RENEW: PeerRequest<(UserId, bool), ()> = PeerRequest::new("queue-renew", Senders::Members);
/// How long a claim lasts without a renewal or a call in presence.
const LEASE: Duration = Duration::from_secs(2);
const RENEW_EVERY: Duration = Duration::from_millis(700);
/// How much later than the answer presence may show it.
const PRESENCE_LAG: Duration = Duration::from_secs(1);
/// The queue's timer starts a little before the claim.
const SHORT_OF_TIMEOUT: Duration = Duration::from_millis(750);
const POLL: Duration = Duration::from_millis(100);
/// How much later than an owner the arbiter may see a call or a wrap-up end: one poll, and the distance between them.
const LAG: Duration = Duration::from_millis(300);
/// That of a queue record.
const LONGEST_WRAP_UP_S: u64 = 3_600;

#[derive(Default)]
struct Claims(Mutex<HashMap<UserId, (Claim, AbortHandle)>>);

struct Claim {
    expires: Instant,
    has_rung: bool,
    /// The next offer replaces one that has not rung. It stays until then, in case the report was about an earlier one.
    is_withdrawn: bool,
    is_answered_elsewhere: bool,
}

impl Claims {
    fn update<T>(&self, user: &UserId, change: impl FnOnce(&mut Claim) -> T) -> Option<T> {
        self.0.lock().get_mut(user).map(|(claim, _)| change(claim))
    }

    fn withdraw(&self, user: &UserId) {
        self.update(user, |claim| claim.is_withdrawn = true);
    }

    fn renew(&self, user: &UserId, is_answered_elsewhere: bool) {
        self.update(user, |claim| {
            *claim = Claim {
                expires: Instant::now() + LEASE,
                has_rung: true,
                is_withdrawn: false,
                is_answered_elsewhere,
            };
        });
    }
}

impl Claim {
    /// Takes the member's calls in presence, and returns whether the claimed call continues.
    fn continues(&mut self, calls: &[Call]) -> bool {
        self.has_rung |= !calls.is_empty();
        if is_talking(calls) && !self.is_answered_elsewhere || self.has_rung && self.is_withdrawn {
            self.expires = Instant::now();
        }
        !calls.is_empty() || Instant::now() < self.expires
    }
}

fn is_talking(calls: &[Call]) -> bool {
    calls
        .iter()
        .any(|call| matches!(call.state, CallState::Up | CallState::Held))
}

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
    services.peers.handle(SERVICE, move |_, offer| {
        let arbiter = Arc::clone(&arbiter);
        async move { Ok(claim_once_free(&arbiter, offer).await) }
    });
    let claims = services.state::<Claims>();
    services.peers.handle(WITHDRAW, move |_, user| {
        claims.withdraw(&user);
        ready(Ok(()))
    });
    let claims = services.state::<Claims>();
    services.peers.handle(RENEW, move |_, (user, is_answered_elsewhere)| {
        claims.renew(&user, is_answered_elsewhere);
        ready(Ok(()))
    });
}

pub(super) async fn offer(cx: &mut Context<'_>) -> Result<Step> {
    let [wrap_up, queued] = cx.read(["FED_WRAP_UP", QUEUED]).await?;
    let id = queued.split('~').next().unwrap_or_default();
    let queue = queue_or_default(cx, id)?;
    // With the strategy `all`, Asterisk lets only the first caller try. Without AMI, no caller is held back.
    if queue.strategy != "all" && !order::is_next(cx.services, id, cx.channel_name()).await.unwrap_or(true) {
        return Ok(Step::Goto("busy".to_owned()));
    }
    let pausing = (queue.auto_pause > 0).then(|| id.to_owned());
    let request = Offer(
        cx.user.clone().ok_or("no member")?,
        wrap_up.parse().unwrap_or(0),
        pausing,
    );
    let alone = || claim(cx.services, request.clone());
    if !cx.services.arbitrate(SERVICE, &request, alone).await {
        return Ok(Step::Goto("busy".to_owned()));
    }
    if cx.services.knows_calls() {
        tokio::spawn(report(Arc::clone(cx.services), cx.channel_name().to_owned(), request.0));
    }
    Ok(Step::Goto("ring".to_owned()))
}

/// Renews the claim for the channel that calls a member, and reports its end. Once the member's own phone has answered,
/// presence decides instead: the channel outlasts a transfer.
async fn report(services: Arc<Services>, channel: String, user: UserId) {
    let claims = services.state::<Claims>();
    let renew = async |is_answered| {
        let alone = || claims.renew(&user, is_answered);
        services.arbitrate(RENEW, &(user.clone(), is_answered), alone).await;
    };
    let (mut renewed, mut answered) = (Instant::now(), None);
    services.catch_up_with(&channel).await;
    while let Some(state) = services.calls(|model| model.channel(&channel).map(|channel| channel.state)) {
        let since_answer = (state == State::Up).then(|| answered.get_or_insert_with(Instant::now).elapsed());
        let is_elsewhere = since_answer.is_some_and(|since| since >= PRESENCE_LAG);
        if since_answer.is_some() && !is_elsewhere && is_talking(&services.calls_of_user(&user)) {
            return;
        }
        if renewed.elapsed() >= RENEW_EVERY {
            renewed = Instant::now();
            renew(is_elsewhere).await;
        }
        sleep(POLL / 2).await;
    }
    if answered.is_some() {
        renew(true).await;
    }
    services.arbitrate(WITHDRAW, &user, || claims.withdraw(&user)).await;
}

/// An owner offers a call as soon as it sees the member free. A refusal would skip the member for a whole ring timeout.
async fn claim_once_free(services: &Arc<Services>, offer: Offer) -> bool {
    let deadline = Instant::now() + LAG;
    while !claim(services, offer.clone()) {
        if Instant::now() >= deadline {
            return false;
        }
        sleep(POLL / 2).await;
    }
    true
}

fn claim(services: &Arc<Services>, offer: Offer) -> bool {
    let (user, claims) = (offer.0.clone(), services.state::<Claims>());
    services.watch(user.as_str());
    let devices = services.port.local().view().phones_of(&user).unwrap_or_default();
    if !services.presence.table.lock().calls(&devices).is_empty() {
        return false;
    }
    let mut claims = claims.0.lock();
    match claims.get(&user) {
        Some((claim, task)) if claim.is_withdrawn && !claim.has_rung => task.abort(),
        Some(_) => return false,
        None => {}
    }
    let task = tokio::spawn(hold(Arc::downgrade(services), devices, offer));
    let claim = Claim {
        expires: Instant::now() + LEASE,
        has_rung: false,
        is_withdrawn: false,
        is_answered_elsewhere: false,
    };
    claims.insert(user, (claim, task.abort_handle()));
    true
}

/// Keeps a claim during its call and wrap-up.
async fn hold(services: Weak<Services>, devices: Vec<DeviceId>, Offer(user, wrap_up, pausing): Offer) {
    let offered = Instant::now();
    match (
        is_answered(&services, &user, &devices).await,
        services.upgrade(),
        pausing,
    ) {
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
    if let Some(claims) = services.upgrade().map(|services| services.state::<Claims>()) {
        // An abort may come too late.
        let is_own = |task: &AbortHandle| task.id() == tokio::task::id();
        claims.0.lock().retain(|_, (_, task)| !is_own(task));
    }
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
async fn is_answered(services: &Weak<Services>, user: &UserId, devices: &[DeviceId]) -> Option<bool> {
    let mut is_answered = false;
    loop {
        let calls = services.upgrade()?.presence.table.lock().calls(devices);
        let continues = services.upgrade()?.state::<Claims>().update(user, |claim| {
            is_answered |= claim.is_answered_elsewhere || is_talking(&calls);
            claim.continues(&calls)
        })?;
        if !continues {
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
    async fn a_withdrawn_claim_is_replaced_unless_the_phone_has_rung() {
        let (office, bob) = (Office::new(), UserId::new("bob").expect("an id"));
        let (claims, offer) = (office.services.state::<Claims>(), Offer(bob.clone(), 0, None));
        let is_granted = || claim(&office.services, offer.clone());
        assert!(is_granted() && !is_granted());
        claims.withdraw(&bob);
        assert!(is_granted() && !is_granted());
        claims.renew(&bob, false);
        claims.withdraw(&bob);
        assert!(!is_granted());
    }

    #[tokio::test(start_paused = true)]
    async fn an_offer_that_has_ended_before_its_claim_is_withdrawn_at_once() {
        let (office, bob) = (Office::new(), UserId::new("bob").expect("an id"));
        let (channel, offer) = ("Local/bob@fed-agent-01;2", Offer(bob.clone(), 0, None));
        office.event("Newchannel", channel, "Ring", "");
        office.event("Hangup", channel, "Ring", "Cause: 26|");
        assert!(claim(&office.services, offer.clone()));
        tokio::spawn(report(Arc::clone(&office.services), channel.to_owned(), bob));
        assert!(claim_once_free(&office.services, offer).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_presence_does_not_show_keeps_its_claim_until_its_wrap_up_or_its_owner_ends() {
        let (office, bob) = (Office::new(), UserId::new("bob").expect("an id"));
        let (claims, offer) = (office.services.state::<Claims>(), Offer(bob.clone(), 9, None));
        let is_granted_after = async |wait| {
            sleep(wait).await;
            claim(&office.services, offer.clone())
        };
        assert!(is_granted_after(POLL).await);
        for is_answered in [false, false, false, true, true] {
            assert!(!is_granted_after(RENEW_EVERY).await);
            claims.renew(&bob, is_answered);
        }
        claims.withdraw(&bob);
        assert!(!is_granted_after(Duration::from_secs(8)).await);
        assert!(is_granted_after(Duration::from_secs(1) + LAG).await);
        claims.renew(&bob, false);
        assert!(is_granted_after(LEASE + LAG).await);
    }

    #[tokio::test(start_paused = true)]
    async fn an_offer_just_before_the_release_of_a_claim_is_granted() {
        let (office, offer) = (Office::new(), Offer(UserId::new("bob").expect("an id"), 0, None));
        let release = Instant::now() + LEASE;
        assert!(claim_once_free(&office.services, offer.clone()).await);
        assert!(!claim_once_free(&office.services, offer.clone()).await);
        tokio::time::sleep_until(release - POLL).await;
        assert!(!claim(&office.services, offer.clone()));
        assert!(claim_once_free(&office.services, offer).await);
    }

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
