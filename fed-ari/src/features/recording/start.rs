//! Starts recordings, keeps one for each call, and announces it to each party.

use std::{collections::HashSet, time::Duration};

use fed_core::{
    features::recording::RecordingPolicy,
    ids::DeviceId,
    kinds::{Kind, Owner, Queue, Trunk},
};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::{
    call::{Act, Found, walk},
    recorder::Recorder,
    resumed,
};
use crate::{
    ami::Ami,
    call::Result,
    features::{page::BROADCAST, queue::QUEUED},
    live::{self, Note, Role, other_half},
    render::wants_direct_media,
    runtime::{Services, config_file::unless_refused},
};

/// The caller's server bridges a call after the callee's, and may start a recording of its own.
const CONNECTING: Duration = Duration::from_millis(500);

/// The channels whose recording waits for a second party, so that its announcement does not play over a greeting.
#[derive(Default)]
pub(super) struct Deferred(pub(super) Mutex<HashSet<String>>);

/// Records a channel that has entered a bridge, if a policy names it.
pub(super) async fn by_policy(services: &Services, ami: &Ami, channel: &str) -> Result {
    let Some((kind, id)) = subject(services, ami, channel).await else {
        return Ok(());
    };
    let mut policy = RecordingPolicy::recording(&services.port.local().view(), kind, &id)?;
    if policy.is_none() && resumed::before(services, ami, channel).await.contains(resumed::OWN) {
        policy = RecordingPolicy::on_request(&services.port.local().view(), &id)?;
    }
    let Some(policy) = policy else {
        return hear_keys(services, ami, channel).await;
    };
    if !ami.variable(channel, BROADCAST).await.is_ok_and(|set| set.is_empty()) {
        return Ok(());
    }
    if policy.1.announcement.is_some() {
        let deferred = services.state::<Deferred>();
        // The model is held, so that the channel's end follows.
        services.calls(|model| {
            deferred
                .0
                .lock()
                .extend(model.channel(channel).map(|_| channel.to_owned()))
        });
        if walk(services, channel, &Act::List).await.is_open {
            return Ok(());
        }
        deferred.0.lock().remove(channel);
    }
    begin(services, ami, channel, [kind, &id], &policy).await
}

/// Takes a phone that may start a recording out of the native bridge, in which keys raise no events.
async fn hear_keys(services: &Services, ami: &Ami, channel: &str) -> Result {
    let party = services.calls(|model| model.channel(channel)?.party.clone());
    let Some((device, user)) = party.and_then(|party| Some((DeviceId::new(&party.device).ok()?, party.user))) else {
        return Ok(());
    };
    let snapshot = services.port.local();
    if RecordingPolicy::on_request(&snapshot.view(), &user)?.is_some()
        && !wants_direct_media(&snapshot.view().profile_of(&snapshot.view().device_options(&device)?)?)
    {
        unless_refused(ami.add_frame_hook(channel).await)?;
    }
    Ok(())
}

/// The user, queue or trunk that a channel belongs to.
async fn subject(services: &Services, ami: &Ami, channel: &str) -> Option<(&'static str, String)> {
    let first_half = other_half(channel).filter(|_| channel.ends_with(";2"));
    match (Role::of(channel), first_half.as_deref().map(Role::of)) {
        (Role::Trunk(id), _) => Some((Trunk::NAME, id.to_owned())),
        (_, Some(Role::Mobile(user))) => Some((Owner::User.name(), user.to_owned())),
        (_, Some(_)) if channel.rsplit_once('-')?.0.ends_with("@fed-agent") => {
            let queued = ami.variable(channel, QUEUED).await.ok()?;
            Some((Queue::NAME, queued.split_once('~')?.0.to_owned()))
        }
        (Role::Endpoint, _) => {
            let user = services.calls(|model| Some(model.channel(channel)?.party.as_ref()?.user.clone()))?;
            (!user.is_empty()).then_some((Owner::User.name(), user))
        }
        _ => None,
    }
}

/// Records a channel unless its call is recorded already.
pub(super) async fn begin(
    services: &Services,
    ami: &Ami,
    channel: &str,
    subject: [&str; 2],
    policy: &(String, RecordingPolicy),
) -> Result {
    for channel in services.calls(|model| model.path(channel).channels) {
        services.hook_far_end(&channel).await;
    }
    let recorder = services.state::<Recorder>();
    let Some(id) = recorder.start(services, ami, channel, subject, policy).await? else {
        return Ok(());
    };
    let mut found = keep_oldest(services, channel).await;
    if found.is_open && found.ids.len() == 1 {
        sleep(CONNECTING).await;
        found = keep_oldest(services, channel).await;
    }
    if found.ids.first().is_none_or(|oldest| *oldest == id) && recorder.confirm(&id).await {
        services.note(channel, Note::Step(live::Kind::Recorded, id));
        meet(services, ami, &found).await?;
    }
    Ok(())
}

/// Follows a change of the parties of a channel's call.
pub(super) async fn review(services: &Services, ami: &Ami, channel: &str) -> Result {
    meet(services, ami, &keep_oldest(services, channel).await).await
}

/// Ends all recordings of a channel's call but the oldest, which is paused if any was. Returns what it found.
async fn keep_oldest(services: &Services, channel: &str) -> Found {
    let found = walk(services, channel, &Act::List).await;
    if found.is_paused && (found.ids.len() > 1 || found.has_earlier_pause) {
        walk(services, channel, &Act::Pause).await;
    }
    if let Some(oldest) = found.ids.first().filter(|_| found.ids.len() > 1) {
        walk(services, channel, &Act::KeepOnly(oldest.clone())).await;
    }
    found
}

async fn meet(services: &Services, ami: &Ami, found: &Found) -> Result {
    let Some((channel, policy)) = services.state::<Recorder>().meet(services, ami, found).await? else {
        return Ok(());
    };
    let policy = services.port.local().view().record::<RecordingPolicy>(&policy)?;
    if let Some(sound) = policy.and_then(|policy| policy.value.announcement)
        // Nothing may play over a dispatcher.
        && !walk(services, &channel, &Act::Classify).await.is_emergency
    {
        let file = services.sound_file(&services.port.local().view(), &sound)?;
        // The parties must know, even if this server lacks the audio.
        play(services, &channel, file.as_deref().unwrap_or("conf-now-recording"), "B").await;
    }
    Ok(())
}

/// `mode` is an option of `ChanSpy`.
pub(super) async fn play(services: &Services, channel: &str, sound: &str, mode: &str) {
    let variables = serde_json::json!({ "__FED_SPIED": channel, "__FED_SPY": mode, "FED_SOUND": sound });
    if let Some(ari) = &services.ari
        && let Err(error) = ari
            .originate_into(["Local/spy@fed-recording/n", "fed-recording", ""], variables)
            .await
    {
        tracing::warn!(channel, %error, "failed to announce a recording; see `fed-node doctor`");
    }
}
