//! The codes that start and pause a recording. Users press them during the call, or dial them on a second line.

use std::collections::HashMap;

use fed_core::{
    features::recording::RecordingPolicy,
    ids::UserId,
    kinds::{FeatureCodes, Owner},
    map::MapView,
    presence::CallState,
    services::{Feature, Service, permits},
};

use super::{
    call::{Act, walk},
    start::begin,
};
use crate::{
    call::{Context, Ending, Result, Step},
    runtime::Services,
};

/// For each channel, the keys that it has last sent, as long as they begin a code. No others are kept.
#[derive(Default)]
pub(super) struct Keypads(HashMap<String, String>);

impl Keypads {
    /// What the code asks for that this key completes.
    pub(super) fn press(&mut self, view: &MapView<'_>, channel: &str, key: &str) -> Result<Option<Act>> {
        let (sets, typed) = (
            view.records::<FeatureCodes>()?,
            self.0.remove(channel).unwrap_or_default() + key,
        );
        let of_sets = |(action, act): (&'static str, Act)| {
            sets.iter()
                .filter_map(move |(_, set)| Some((set.value.codes.get(action)?, act.clone())))
        };
        let codes = Vec::from_iter(
            [("record", Act::Resume), ("record-pause", Act::Pause)]
                .into_iter()
                .flat_map(of_sets),
        );
        for keys in [typed.as_str(), key] {
            match codes.iter().find(|(code, _)| code.starts_with(keys)) {
                Some((code, act)) if *code == keys => return Ok(Some(act.clone())),
                Some(_) => self.0.insert(channel.to_owned(), keys.to_owned()),
                None => continue,
            };
            break;
        }
        Ok(None)
    }

    pub(super) fn forget(&mut self, channel: &str) {
        self.0.remove(channel);
    }
}

/// Starts, resumes or pauses the recording of a user's call. Returns whether that can be confirmed.
pub(super) async fn request(services: &Services, channel: &str, user: &UserId, act: &Act) -> Result<bool> {
    let (snapshot, Some(ami)) = (services.port.local(), services.ami()) else {
        return Ok(false);
    };
    let stored = snapshot.view().user(user)?.ok_or("the user does not exist")?;
    if !permits(&snapshot.view(), &stored.value, Feature::Record)?
        || !services.calls(|model| model.is_connected(channel))
    {
        return Ok(false);
    }
    let found = walk(services, channel, act).await;
    if !found.ids.is_empty() {
        // The user relies on a confirmed pause.
        return Ok(*act != Act::Pause || !found.is_partial);
    }
    let policy = RecordingPolicy::on_request(&snapshot.view(), user.as_str())?;
    match policy.filter(|_| *act == Act::Resume) {
        Some(policy) => begin(services, &ami, channel, [Owner::User.name(), user.as_str()], &policy)
            .await
            .map(|()| true),
        None => Ok(false),
    }
}

/// Acts on the phone's latest other call at this server.
pub(super) async fn dialled(cx: &mut Context<'_>) -> Result<Step> {
    let (act, done) = match Service::at(&cx.handler) {
        Some(Service::PauseRecording) => (Act::Pause, "de-activated"),
        _ => (Act::Resume, "activated"),
    };
    let mut calls = cx
        .device()
        .map(|device| cx.services.calls_of_device(&device))
        .unwrap_or_default();
    calls.retain(|call| {
        let is_answered = matches!(call.state, CallState::Up | CallState::Held);
        is_answered && call.node == cx.services.port.here() && call.channel != cx.channel_name()
    });
    cx.answer().await?;
    let is_done = match calls.iter().max_by_key(|call| call.since_ms).zip(cx.user.as_ref()) {
        Some((call, user)) => request(cx.services, &call.channel, user, &act).await?,
        None => false,
    };
    Ok(Step::End(Ending::say(if is_done { done } else { "pbx-invalid" })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn only_a_whole_code_acts_and_other_keys_are_not_kept() {
        let (office, mut keypads) = (Office::new(), Keypads::default());
        office.put(
            "feature-codes",
            "own",
            r#"{"codes":{"record":"*32","record-pause":"*33"}}"#,
        );
        let snapshot = office.map.snapshot();
        let mut press = |key: char| {
            keypads
                .press(&snapshot.view(), "PJSIP/ann-1", &key.to_string())
                .expect("reads")
        };
        assert_eq!(
            Vec::from_iter("32*3*32**334711".chars().filter_map(&mut press)),
            [Act::Resume, Act::Pause]
        );
        assert!(keypads.0.is_empty());
        let step = office.call(&mut Script::of("ann"), "fed-feature/record", "").await;
        assert_eq!(step, Step::End(Ending::say("pbx-invalid")));
    }
}
