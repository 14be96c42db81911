//! Call queues. Every server defines every queue, and the callers of one wait at its owner.

mod agents;
mod file;
mod log;
mod order;

use std::collections::BTreeSet;

use fed_core::{
    call::{Destination, Origin},
    event::Change,
    features::desk::DeskLogin,
    ids::{DeviceId, UserId},
    kinds::{Kind, Music, Queue, Schema, UserOptions},
    services::logged_in,
};

pub(super) use self::log::QUEUED;
pub use self::log::QueueEvent;
use super::hosting;
use crate::{
    ami::AmiError,
    call::{Context, Ending, Feature, LABEL, Result, Router, Step, Then, entry, label},
    live::{self, Note},
    names::PREFIX,
    port::MapSnapshot,
    runtime::{Fault, Follower, Services, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-queue/s", enter),
    entry!("fed-queue/join", join),
    entry!("fed-queue/here", wait).unprivileged(),
    entry!("fed-queue/greeted", queue_up).unprivileged(),
    entry!("fed-queue/offer", agents::offer),
    entry!("fed-queue/left", left).unprivileged(),
])
.with_dialplan(&[
    include_str!("agent.conf"),
    include_str!("exit.conf"),
    include_str!("log.conf"),
])
.with_task(|services, router| {
    agents::serve(&services);
    Box::pin(async move { link::repeat("queues", || keep(&services, &router)).await })
});

async fn enter(cx: &mut Context<'_>) -> Result<Step> {
    hosting::remember(cx, Queue::NAME, &cx.argument.clone()).await?;
    cx.set("FED_JOINED", "").await?;
    cx.answer().await?;
    Ok(Step::enter("fed-hosted/s", ""))
}

/// The target is `id~joined~priority~timeout~number`. Earlier releases overflow to the number.
async fn join(cx: &mut Context<'_>) -> Result<Step> {
    let (id, queue) = (cx.argument.clone(), cx.record::<Queue>()?);
    let timeout = Some(queue.max_wait)
        .filter(|wait| *wait > 0)
        .map(|wait| wait.to_string())
        .unwrap_or_default();
    let number = queue
        .number
        .first()
        .filter(|_| queue.overflows())
        .cloned()
        .unwrap_or_default();
    let target = |joined, priority| format!("{id}~{joined}~{priority}~{timeout}~{number}");
    hosting::send_to_owner(cx, (Queue::NAME, "fed-queue"), target).await
}

/// Whether every member is known to be logged out or without a registered phone.
fn is_deserted(snapshot: &MapSnapshot, id: &str, queue: &Queue) -> Result<bool> {
    let view = snapshot.view();
    for (member, _) in logged_in(&view, id, queue)? {
        // An edge's map can lack the member.
        let user = UserId::new(member)?;
        if snapshot.stale || view.user(&user)?.is_none() {
            return Ok(false);
        }
        for device in view.phones_of(&user)? {
            if !view.bindings_of(&device)?.is_empty() {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// The caller's server may know the queue before this one does.
fn queue_or_default(cx: &Context<'_>, id: &str) -> Result<Queue> {
    Ok(cx
        .map()
        .view()
        .record::<Queue>(id)?
        .map(|queue| queue.value)
        .unwrap_or_default())
}

async fn wait(cx: &mut Context<'_>) -> Result<Step> {
    let [id, joined, priority] = cx.arguments();
    cx.set("FED_JOINED", &joined).await?;
    cx.set("QUEUE_PRIO", &priority).await?;
    cx.answer().await?;
    let (queue, is_new) = (queue_or_default(cx, &id)?, priority == "0");
    log::begin(cx, &id, if is_new { 0 } else { hosting::waited(&joined) }).await?;
    let overflows = queue.overflows() && is_deserted(&cx.map(), &id, &queue)?;
    match queue
        .greeting
        .filter(|_| is_new && !overflows)
        .map(|id| cx.sound(&id))
        .transpose()?
        .flatten()
    {
        Some(file) => Ok(Step::Execute(
            format!("Playback({file})"),
            Then::ask("fed-queue/greeted", Ending::UNAVAILABLE),
        )),
        None => queue_up(cx).await,
    }
}

async fn queue_up(cx: &mut Context<'_>) -> Result<Step> {
    let [id, _, _, timeout] = cx.arguments();
    hosting::receive::<Queue>(cx, &id).await?;
    let queue = queue_or_default(cx, &id)?;
    if queue.overflows() && is_deserted(&cx.map(), &id, &queue)? {
        cx.set("QUEUESTATUS", "JOINEMPTY").await?;
        return Ok(Step::enter("fed-queue/left", id));
    }
    cx.set("_FED_WRAP_UP", &queue.wrap_up.to_string()).await?;
    cx.set(
        &format!("_{LABEL}"),
        &queue.name_prefix.as_deref().map(label).unwrap_or_default(),
    )
    .await?;
    cx.argument = id;
    let application = format!("Queue({PREFIX}{},,,,{timeout})", cx.argument);
    Ok(Step::Execute(
        application,
        Then::ask("fed-queue/left", Ending::UNAVAILABLE),
    ))
}

/// The queue is full or deserted, or the caller has waited too long or pressed the exit key.
async fn left(cx: &mut Context<'_>) -> Result<Step> {
    let [status] = cx.read(["QUEUESTATUS"]).await?;
    // A queue that was just added may not be loaded yet.
    if status == "UNKNOWN" {
        log::end(cx, None).await?;
        return hosting::retry(cx).await;
    }
    log::end(cx, Some(&status)).await?;
    cx.note(Note::Step(live::Kind::Dequeued, status.to_lowercase()));
    cx.set("QUEUE_PRIO", "0").await?;
    cx.set("BLINDTRANSFER", "").await?;
    let queue: Queue = cx.record()?;
    if let Some(to) = queue.exit_to.as_ref().filter(|_| status == "KEY") {
        return cx.follow_choice(Destination::parse(to)).await;
    }
    if !queue.overflows() {
        return Ok(Step::End(Ending::UNAVAILABLE));
    }
    let queue = Destination::Record(Schema::of::<Queue>().reference(&cx.argument)?);
    cx.pass_on(queue, Origin::Overflow, Ending::UNAVAILABLE).await
}

/// The devices whose registrations decide whether a queue overflows.
fn overflow_phones(snapshot: &MapSnapshot) -> Result<BTreeSet<DeviceId>> {
    let (view, mut phones) = (snapshot.view(), BTreeSet::new());
    for (_, queue) in view.records::<Queue>()? {
        for member in queue.value.member.iter().filter(|_| queue.value.overflows()) {
            phones.extend(view.phones_of(&UserId::new(member)?)?);
        }
    }
    Ok(phones)
}

async fn keep(services: &Services, router: &Router) -> Result {
    if services.ari.is_none() {
        return std::future::pending().await;
    }
    let ami = services.connected().await;
    let (mut follower, mut file) = (Follower::new(services, &ami), file::QueueFile::open(&ami).await?);
    let kinds = [Queue::NAME, UserOptions::NAME, Music::NAME];
    let mut strays = hosting::strays(services);
    loop {
        let phones = overflow_phones(&services.port.local())?;
        let synced = file.sync(services, &ami).await;
        let is_refused = |error: &Fault| matches!(error.downcast_ref(), Some(AmiError::Refused { .. }));
        if synced.as_ref().err().is_none_or(is_refused) {
            hosting::note_ability::<Queue>(services, synced.is_ok());
        }
        let dropped = synced?;
        let recheck = hosting::hand_over::<Queue>(services, &ami, router, &dropped).await?;
        let matters = move |change: &Change| match change {
            Change::Bound { binding } | Change::Unbound { binding, .. } => phones.contains(&binding.device),
            _ => {
                Follower::is_of(change, &kinds)
                    || Follower::is_of(change, &[DeskLogin::NAME])
                    || Follower::moves_hosts(change)
            }
        };
        tokio::select! {
            continues = follower.next(recheck, matters) => if !continues { return Ok(()) },
            _ = strays.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn a_caller_waits_at_the_owner_and_then_overflows() {
        let (office, mut script) = (Office::new(), Script::of("ann"));
        office.put(
            "queue",
            "q",
            r#"{"number":["600"],"member":["bob"],"max_wait":9,"overflow":"1002","node":"n1"}"#,
        );
        let step = office.call(&mut script, "fed-queue/s", "q").await;
        assert!(
            matches!(&step, Step::Execute(queue, _) if queue == "Queue(fed-q,,,,9)"),
            "{step:?}"
        );
        assert_eq!((script.get("FED_HOSTED"), script.get("QUEUE_PRIO")), ("queue/q", "0"));
        let step = office.call(&mut script, "fed-queue/left", "q").await;
        assert_eq!(step, Step::Route(Destination::parse("queue:q"), Origin::Overflow));
        let mut offered = Script::of("bob");
        for label in ["ring", "busy"] {
            let step = office.call(&mut offered, "fed-queue/offer", "").await;
            assert_eq!(step, Step::Goto(label.to_owned()));
        }
        let mut circling = script.with("FED_FORWARDS", "11111");
        assert_eq!(
            office.call(&mut circling, "fed-queue/left", "q").await,
            Step::End(Ending::UNAVAILABLE)
        );
    }

    #[tokio::test]
    async fn a_new_caller_is_greeted_once_and_the_exit_key_has_its_own_destination() {
        let (office, mut script) = (Office::new(), Script::of("ann"));
        let greeting = office.add_sound("hi");
        let options = r#""greeting":"hi","exit_key":"0","exit_to":"1003","name_prefix":"Q:","node":"n1""#;
        office.put(
            "queue",
            "q",
            &format!(r#"{{"number":["600"],"member":["bob"],{options}}}"#),
        );
        let runs =
            |step: Step, expected: &str| assert!(matches!(&step, Step::Execute(run, _) if run == expected), "{step:?}");
        runs(
            office.call(&mut script, "fed-queue/s", "q").await,
            &format!("Playback({greeting})"),
        );
        for handler in ["fed-queue/greeted", "fed-hosted/s"] {
            runs(office.call(&mut script, handler, "q").await, "Queue(fed-q,,,,)");
        }
        assert_eq!(script.get(LABEL), "Q%3A%20");
        let (key, mut script) = (
            format!("DB(fed-queue-calls/{}~KEY)", script.get(QUEUED)),
            script.with("QUEUESTATUS", "KEY"),
        );
        let step = office.call(&mut script, "fed-queue/left", "q").await;
        assert_eq!(step, Step::Route(Destination::parse("1003"), Origin::Inbound));
        assert_eq!((script.get(QUEUED), script.get(&key).is_empty()), ("", false));
    }
}
