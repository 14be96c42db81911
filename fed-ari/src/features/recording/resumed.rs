//! What the recording of a call keeps when the heir of a floating address resumes that call.

use super::recorder::Recorder;
use crate::{
    ami::{Ami, text::resumed_call},
    runtime::Services,
};

/// On a resumed channel: [`OWN`], [`PAUSED`], or both.
pub(crate) const BEFORE: &str = "FED_RECORDED";
/// The phone's own channel was recorded, perhaps on request.
pub(super) const OWN: char = 'o';
/// A recording of its call was paused, and nobody has resumed it since.
pub(super) const PAUSED: char = 'p';

/// The value of [`BEFORE`] for a channel that would replace this one.
pub(crate) async fn for_heir(services: &Services, channel: &str) -> String {
    let path = services.calls(|model| model.path(channel).channels);
    let found = services.state::<Recorder>().pauses_on(&path).await;
    let own = found.iter().any(|(name, _)| name == channel).then_some(OWN);
    let paused = found.iter().any(|(_, is_paused)| *is_paused).then_some(PAUSED);
    own.into_iter().chain(paused).collect()
}

/// Empty for a channel that is not a resumed one.
pub(super) async fn before(services: &Services, ami: &Ami, channel: &str) -> String {
    match services.calls(|model| model.channel(channel).is_some_and(|of| resumed_call(&of.id).is_some())) {
        true => ami.variable(channel, BEFORE).await.unwrap_or_default(),
        false => String::new(),
    }
}

/// Whether a pause from before the takeover still holds for a channel's call.
pub(super) async fn keeps_pause(services: &Services, ami: &Ami, channel: &str, is_resuming: bool) -> bool {
    let before = before(services, ami, channel).await;
    if is_resuming && before.contains(PAUSED) {
        return ami
            .set_variable(channel, BEFORE, &before.replace(PAUSED, ""))
            .await
            .is_err();
    }
    before.contains(PAUSED)
}
