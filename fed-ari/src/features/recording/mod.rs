//! Records calls. Routing takes no part: a server starts to record when a channel that a policy names enters a bridge.
//! It then follows the call across the servers, and only the oldest recording on the way continues.

mod call;
mod handover;
mod keys;
mod name;
mod recorder;
mod store;

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use fed_core::{
    features::recording::RecordingPolicy,
    ids::UserId,
    kinds::{Kind, Owner, Queue, Schema, Trunk},
};
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{Instant, interval, sleep, timeout},
};

pub use self::name::Recording;
use self::{
    call::{Act, Found, walk},
    recorder::Recorder,
};
use super::{page::BROADCAST, queue::QUEUED};
use crate::{
    ami::{Action, Ami, Packet},
    call::{Feature, Result, Router, entry},
    runtime::{Services, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-feature/record", keys::dialled),
    entry!("fed-feature/record-pause", keys::dialled),
])
.with_dialplan(&[include_str!("recording.conf")])
.with_task(|services, router| {
    call::serve(&services);
    store::serve(&services);
    handover::serve(&services);
    Box::pin(async move {
        let closed = Notify::new();
        tokio::join!(
            link::repeat("recording", || follow_calls(&services, &router, &closed)),
            link::repeat("collecting recordings", || collect(&services, &closed)),
            link::repeat("deleting recordings", || expire(&services))
        );
    })
});

/// Asterisk sets `BRIDGEPEER` just after its events, and the caller's server bridges a call after the callee's.
const POLL: Duration = Duration::from_millis(50);
const POLLS: usize = 10;
const MUSIC_ENDED: &str = "MusicOnHoldStop";
/// Between two checks whether a call has reached its second party.
const UNTIL_CONNECTED: Duration = Duration::from_secs(1);
const EXPIRE_EVERY: Duration = Duration::from_secs(600);

fn has_policy(services: &Services) -> bool {
    services
        .port
        .local()
        .view()
        .record_count(Schema::of::<RecordingPolicy>())
        != Ok(0)
}

async fn follow_calls(services: &Arc<Services>, router: &Router, closed: &Notify) -> Result {
    let (ami, recorder) = (services.connected().await, services.state::<Recorder>());
    let mut events = ami.events(&["BridgeEnter", "AttendedTransfer", "Hangup", "DTMFEnd", MUSIC_ENDED]);
    let filter = Action::new("Filter").with("Operation", "Add");
    ami.send(filter.with("Filter", format!("^Event: {MUSIC_ENDED}")))
        .await?;
    recorder.adopt(&ami, store::folder(services).exists()).await?;
    closed.notify_one();
    let (mut keypads, mut tasks, mut ticks) = (
        keys::Keypads::default(),
        JoinSet::new(),
        interval(Duration::from_secs(1)),
    );
    loop {
        let event = tokio::select! {
            event = events.recv() => event,
            Some(_) = tasks.join_next() => continue,
            _ = ticks.tick() => {
                if recorder.tidy(services, &ami).await {
                    closed.notify_one();
                }
                continue;
            }
        };
        let Some(event) = event else { return Ok(()) };
        let (channel, shared, ami) = (event.get("Channel").to_owned(), Arc::clone(services), ami.clone());
        let user = || {
            let device = router.device_of_channel(&channel)?;
            services.port.local().view().user_at_id(&device).ok()?
        };
        match event.event() {
            "Hangup" => {
                keypads.forget(&channel);
                if let Some(heir) = recorder.hung_up(services, &ami, &channel).await {
                    tasks.spawn(async move { drop(keep_oldest(&shared, &ami, &heir).await) });
                }
            }
            "BridgeEnter" if recorder.entered(&channel, event.get("BridgeUniqueid")).await | has_policy(services) => {
                tasks.spawn(bridged(shared, ami, user(), event));
            }
            // The music has passed through the translator that the voice uses again now.
            MUSIC_ENDED if !recorder.is_idle().await => {
                let ended = Instant::now();
                tasks.spawn(async move {
                    sleep(POLL).await;
                    let (recorder, restart) = (shared.state::<Recorder>(), Act::Restart(ended.elapsed()));
                    recorder
                        .act(&shared, &ami, &channel, &restart, &mut Found::default())
                        .await;
                });
            }
            "AttendedTransfer" if has_policy(services) => {
                tasks.spawn(async move {
                    sleep(POLL).await;
                    keep_oldest(&shared, &ami, event.get("TransfereeChannel")).await;
                });
            }
            "DTMFEnd"
                if event.get("Direction") == "Received" && (has_policy(services) || !recorder.is_idle().await) =>
            {
                if let Some(user) = user()
                    && let Some(act) = keypads.press(&services.port.local().view(), &channel, event.get("Digit"))?
                {
                    tasks.spawn(pressed(shared, channel, user, act));
                }
            }
            _ => {}
        }
    }
}

async fn pressed(services: Arc<Services>, channel: String, user: UserId, act: Act) {
    match keys::request(&services, &channel, &user, &act).await {
        Ok(true) => {
            play(
                &services,
                &channel,
                if act == Act::Pause { "beep&beep" } else { "beep" },
                "w",
            )
            .await
        }
        // The keys may be meant for a menu at the other end.
        Ok(false) => {}
        Err(error) => tracing::warn!(channel, %error, "failed to start or pause a recording"),
    }
}

async fn bridged(services: Arc<Services>, ami: Ami, user: Option<UserId>, event: Packet) {
    let entered = Instant::now();
    let (channel, bridge, recorder) = (
        event.get("Channel"),
        event.get("BridgeUniqueid"),
        services.state::<Recorder>(),
    );
    let recorded = async {
        let Some((kind, id)) = subject(&ami, channel, user)
            .await
            .filter(|_| event.get("BridgeType") != "parking")
        else {
            return Ok(());
        };
        let policy = RecordingPolicy::recording(&services.port.local().view(), kind, &id)?;
        if let Some(policy) = policy
            && ami.variable(channel, BROADCAST).await.is_ok_and(|set| set.is_empty())
        {
            begin(&services, &ami, channel, [kind, &id], &policy).await?;
        }
        Result::Ok(())
    };
    if let Err(error) = recorded.await {
        tracing::warn!(channel, %error, "a call is not recorded");
    }
    sleep(POLL).await;
    recorder.entered(channel, bridge).await;
    recorder.read_heirs(&ami, bridge).await;
    if !recorder.is_idle().await && event.get("BridgeType") == "basic" && event.get("BridgeNumChannels") != "1" {
        walk(&services, channel, &Act::Restart(entered.elapsed())).await;
    }
}

/// The user, queue or trunk that a channel belongs to.
async fn subject(ami: &Ami, channel: &str, user: Option<UserId>) -> Option<(&'static str, String)> {
    let (endpoint, _) = channel.split_once('/')?.1.rsplit_once('-')?;
    if endpoint.ends_with("@fed-agent") && channel.ends_with(";2") {
        let queued = ami.variable(channel, QUEUED).await.ok()?;
        return Some((Queue::NAME, queued.split_once('~')?.0.to_owned()));
    }
    if let Some((user, _)) = endpoint.strip_suffix("@fed-mobile").and_then(|leg| leg.split_once('~')) {
        return channel.ends_with(";2").then(|| (Owner::User.name(), user.to_owned()));
    }
    let trunk = endpoint
        .strip_prefix("fed-line-")
        .or(endpoint.strip_prefix("fed-unprobed-"));
    trunk
        .map(|id| (Trunk::NAME, id.to_owned()))
        .or(user.map(|user| (Owner::User.name(), user.into())))
}

/// Records a channel unless its call is recorded already, and plays the announcement. Returns whether it now is.
async fn begin(
    services: &Arc<Services>,
    ami: &Ami,
    channel: &str,
    subject: [&str; 2],
    policy: &(String, RecordingPolicy),
) -> Result<bool> {
    let recorder = services.state::<Recorder>();
    let Some(id) = recorder.start(services, ami, channel, subject, policy).await? else {
        return Ok(true);
    };
    let found = keep_oldest(services, ami, channel).await;
    if found.ids.first().is_none_or(|oldest| *oldest == id)
        && recorder.confirm(&id).await
        && let Some(sound) = &policy.1.announcement
    {
        let file = services.sound_file(&services.port.local().view(), sound)?;
        // The parties must know, even if this server lacks the audio.
        let file = file.unwrap_or_else(|| "conf-now-recording".to_owned());
        announce(services, channel, &file).await;
        if found.is_open {
            tokio::spawn(announce_again(Arc::downgrade(services), channel.to_owned(), id, file));
        }
    }
    Ok(true)
}

/// Nothing may play over a dispatcher.
async fn announce(services: &Services, channel: &str, file: &str) {
    if !walk(services, channel, &Act::Classify).await.is_emergency {
        play(services, channel, file, "B").await;
    }
}

/// Repeats the announcement for a party who is connected later, such as the member of a queue at another server.
async fn announce_again(services: Weak<Services>, channel: String, id: String, file: String) {
    loop {
        sleep(UNTIL_CONNECTED).await;
        let Some(services) = services.upgrade() else { return };
        let found = walk(&services, &channel, &Act::List).await;
        match (found.ids.contains(&id), found.is_open) {
            (false, _) => return,
            (true, false) => return announce(&services, &channel, &file).await,
            (true, true) => {}
        }
    }
}

/// Ends all recordings of a channel's call but the oldest, which is paused if any was. Returns what it found.
async fn keep_oldest(services: &Services, ami: &Ami, channel: &str) -> Found {
    let mut found = walk(services, channel, &Act::List).await;
    for _ in 0..POLLS {
        if !found.is_open || found.ids.len() > 1 {
            break;
        }
        sleep(POLL).await;
        found = walk(services, channel, &Act::List).await;
    }
    services.state::<Recorder>().read_heirs(ami, "").await;
    if let Some(oldest) = found.ids.first().filter(|_| found.ids.len() > 1) {
        if found.is_paused {
            walk(services, channel, &Act::Pause).await;
        }
        walk(services, channel, &Act::KeepOnly(oldest.clone())).await;
    }
    found
}

/// `mode` is an option of `ChanSpy`.
async fn play(services: &Services, channel: &str, sound: &str, mode: &str) {
    let variables = serde_json::json!({ "__FED_SPIED": channel, "__FED_SPY": mode, "FED_SOUND": sound });
    if let Some(ari) = &services.ari
        && let Err(error) = ari
            .originate_into(["Local/spy@fed-recording/n", "fed-recording", ""], variables)
            .await
    {
        tracing::warn!(channel, %error, "failed to announce a recording; see `fed-node doctor`");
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
