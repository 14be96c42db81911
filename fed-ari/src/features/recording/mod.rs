//! Records calls. Routing takes no part: a server starts to record when a channel that a policy names enters a bridge.
//! It then follows the call across the servers, and only the oldest recording on the way continues.

mod call;
mod handover;
mod keys;
mod name;
mod recorder;
pub(super) mod resumed;
mod start;
mod store;

use std::time::Duration;

use fed_core::{features::recording::RecordingPolicy, ids::UserId, kinds::Schema};
use futures::{StreamExt, stream};
use tokio::{
    sync::{Notify, mpsc},
    time::{Instant, interval, sleep, timeout},
};

pub use self::name::Recording;
use self::{
    call::{Act, walk},
    recorder::Recorder,
    start::Deferred,
};
use crate::{
    ami::Ami,
    call::{Feature, Result, entry},
    live::Change,
    runtime::{Services, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-feature/record", keys::dialled),
    entry!("fed-feature/record-pause", keys::dialled),
])
.with_dialplan(&[include_str!("recording.conf")])
.with_task(|services, _| {
    call::serve(&services);
    store::serve(&services);
    handover::serve(&services);
    Box::pin(async move {
        let closed = Notify::new();
        tokio::join!(
            link::repeat("recording", || follow_calls(&services, &closed)),
            link::repeat("collecting recordings", || collect(&services, &closed)),
            link::repeat("deleting recordings", || expire(&services))
        );
    })
});

/// For the last frames of the previous source.
const DRAINING: Duration = Duration::from_millis(50);
const EXPIRE_EVERY: Duration = Duration::from_secs(600);

fn has_policy(services: &Services) -> bool {
    services
        .port
        .local()
        .view()
        .record_count(Schema::of::<RecordingPolicy>())
        != Ok(0)
}

async fn follow_calls(services: &Services, closed: &Notify) -> Result {
    let is_followed = |change: &Change| {
        matches!(
            change,
            Change::Entered(_) | Change::MusicStopped(_) | Change::Key(..) | Change::Ended(..)
        ) || change.path().is_some()
    };
    let ((ami, mut changes), recorder) = (services.follow_calls(is_followed).await, services.state::<Recorder>());
    recorder.adopt(&ami, store::folder(services).exists()).await?;
    closed.notify_one();
    let (mut keypads, mut ticks) = (keys::Keypads::default(), interval(Duration::from_secs(1)));
    // The tasks take the recorder's lock, so they must run while this loop waits for it.
    let (jobs, mut queue) = mpsc::unbounded_channel();
    let run = stream::poll_fn(|context| queue.poll_recv(context)).for_each_concurrent(None, |(channel, job)| {
        let ami = &ami;
        async move { work(services, ami, channel, job).await }
    });
    // The receiver outlives the sender.
    let spawn = |channel: &str, job| drop(jobs.send((channel.to_owned(), job)));
    let follow = async {
        let (recorded, deferred) = (recorder.channels().await, services.state::<Deferred>());
        recorded.iter().for_each(|channel| spawn(channel, Job::Review));
        // These have entered their bridges unseen, or their recording was deferred by an earlier process.
        if has_policy(services) {
            services.calls(|model| {
                let missed = model
                    .channels()
                    .filter(|(name, _)| model.is_connected(name) && !recorded.contains(*name));
                missed.for_each(|(name, _)| spawn(name, Job::Start));
            });
        }
        loop {
            let change = tokio::select! {
                change = changes.recv() => change,
                _ = ticks.tick() => {
                    if recorder.tidy(services, &ami).await {
                        closed.notify_one();
                    }
                    // A node of an earlier release does not report each party that it connects.
                    deferred.0.lock().drain().for_each(|channel| spawn(&channel, Job::Start));
                    continue;
                }
            };
            let Some(change) = change else { return Result::Ok(()) };
            match &change {
                Change::Ended(name, channel) => {
                    keypads.forget(name);
                    deferred.0.lock().remove(name);
                    if let Some(heir) = recorder.hung_up(services, &ami, name, channel).await {
                        spawn(&heir, Job::Review);
                    }
                }
                _ if !has_policy(services) && recorder.is_idle().await => {}
                Change::Entered(channel) => spawn(channel, Job::Start),
                Change::MusicStopped(channel) => spawn(channel, Job::Restart),
                Change::Key(channel, key) => {
                    let user = services.calls(|model| UserId::new(&model.channel(channel)?.party.as_ref()?.user).ok());
                    if let Some(user) = user.filter(|_| !channel.starts_with("Local/"))
                        && let Some(act) = keypads.press(&services.port.local().view(), channel, &key.to_string())?
                    {
                        spawn(channel, Job::Code(user, act));
                    }
                }
                Change::Bridged(path) | Change::PartyChanged(path) => {
                    let waiting = path
                        .channels
                        .iter()
                        .filter(|channel| deferred.0.lock().contains(*channel));
                    waiting.for_each(|channel| spawn(channel, Job::Start));
                    let is_recorded = recorder.records_any(&path.channels).await;
                    let is_transfer = matches!(change, Change::Bridged(_)) && !path.is_first;
                    if is_recorded && is_transfer {
                        spawn(&path.channels[0], Job::Restart);
                    }
                    // Servers of an earlier release do not notice that a transfer here has joined their recordings.
                    if is_recorded || is_transfer {
                        spawn(&path.channels[0], Job::Review);
                    }
                }
                _ => {}
            }
        }
    };
    tokio::select! {
        result = follow => result,
        () = run => Ok(()),
    }
}

/// What a change asks for on one channel.
enum Job {
    Start,
    Review,
    /// Music or another voice has passed through the translator that the voice uses now.
    Restart,
    Code(UserId, Act),
}

async fn work(services: &Services, ami: &Ami, channel: String, job: Job) {
    let done = match job {
        Job::Start => start::by_policy(services, ami, &channel).await,
        Job::Review => start::review(services, ami, &channel).await,
        Job::Restart => {
            let changed = Instant::now();
            sleep(DRAINING).await;
            walk(services, &channel, &Act::Restart(changed.elapsed())).await;
            Ok(())
        }
        Job::Code(user, act) => match keys::request(services, &channel, &user, &act).await {
            Ok(true) => {
                start::play(
                    services,
                    &channel,
                    if act == Act::Pause { "beep&beep" } else { "beep" },
                    "w",
                )
                .await;
                Ok(())
            }
            // The keys may be meant for a menu at the other end.
            done => done.map(drop),
        },
    };
    if let Err(error) = done
        && services.calls(|model| model.channel(&channel).is_some())
    {
        tracing::warn!(channel, %error, "failed to start, pause or continue the recording of a call");
    }
}

async fn collect(services: &Services, closed: &Notify) -> Result {
    let mut failures = 0;
    loop {
        // Listing a spool that was never used makes Asterisk log an error.
        if let Some(ari) = services.ari.as_ref().filter(|_| store::folder(services).exists()) {
            let fault = store::collect(services, ari).await.err().map(|fault| fault.to_string());
            if let Some(why) = fault.as_ref().filter(|_| failures == 0) {
                tracing::warn!(why, "recordings stay in Asterisk's spool; retrying");
            }
            failures = if fault.is_some() { failures + 1 } else { 0 };
            services.set_spool_fault("recordings", fault);
        }
        // Asterisk logs each failure.
        let pause = if failures == 0 {
            EXPIRE_EVERY
        } else {
            Duration::from_secs(failures.min(30))
        };
        let _ = timeout(pause, closed.notified()).await;
    }
}

async fn expire(services: &Services) -> Result {
    loop {
        store::expire(services).await?;
        sleep(EXPIRE_EVERY).await;
    }
}
