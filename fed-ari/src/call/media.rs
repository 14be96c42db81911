//! Chooses the legs between servers that go without a frame hook, so that Asterisk bridges them natively.
//!
//! See "Audio between servers" in `docs/internals/routing-design.md`.

use fed_core::{
    call::Origin,
    features::recording::RecordingPolicy,
    ids::DeviceId,
    kinds::{Kind, Owner, Trunk},
    kv::StoreError,
    map::MapView,
};

use super::{Router, Source, dialling::Leg};
use crate::{live::Role, render::has_direct_media, trunk_encryption, trunk_media};

/// The longest extension that Asterisk passes on whole.
const EXTENSION: usize = 79;

/// The audio of a calling channel.
#[derive(Default)]
pub(super) struct Audio {
    /// `CHANNEL(audionativeformat)`, such as `(ulaw)`.
    pub(super) formats: String,
    /// Whether the administrator's own dialplan records it.
    pub(super) is_monitored: bool,
    /// Whether it is a native leg from another server.
    pub(super) is_native: bool,
}

impl Audio {
    fn codec(&self) -> Option<&str> {
        let codec = self.formats.strip_prefix('(')?.strip_suffix(')')?;
        Some(codec).filter(|codec| codec.chars().all(|c| c.is_ascii_alphanumeric()))
    }

    /// The option of `Dial` that has the caller's server hook its leg if the callee answers in another codec.
    pub(super) fn answer_option(&self, router: &Router, channel: &str) -> String {
        match self.is_native && router.services.get().is_none_or(|services| services.drops_audio()) {
            true => format!("U(fed-decode^{}^{channel})", self.codec().unwrap_or("-")),
            false => String::new(),
        }
    }
}

/// Whether this server will pass a caller's audio on as it is, and needs none of its keys.
pub(super) fn is_relayed(
    router: &Router,
    view: &MapView<'_>,
    source: &Source,
    audio: &Audio,
) -> Result<bool, StoreError> {
    let is_recorded = match (Role::of(&source.channel), &source.device) {
        (Role::Trunk(id), _) => RecordingPolicy::recording(view, Trunk::NAME, id)?.is_some(),
        (Role::Endpoint, Some(device)) => may_be_recorded(view, device)?,
        (Role::Endpoint, None) => false,
        _ => return Ok(false),
    };
    let is_consulting = router
        .services
        .get()
        .is_none_or(|services| services.calls(|model| !model.consulted(&source.channel).is_empty()));
    Ok(source.channel.starts_with("PJSIP/")
        && matches!(source.origin, Origin::Dialled | Origin::Inbound)
        && !(is_recorded || is_consulting || audio.is_monitored)
        && trunk_media::is_native_at(view, router.port.here())?
        && view.trunk_codecs()?.split(',').any(|codec| Some(codec) == audio.codec())
        // Asterisk never bridges SRTP natively.
        && trunk_encryption::port(view)?.is_none()
        && (!has_direct_media(view)? || trunk_media::is_one_hop(view)?))
}

fn may_be_recorded(view: &MapView<'_>, device: &DeviceId) -> Result<bool, StoreError> {
    let Some(user) = view.user_at_id(device)? else {
        return Ok(false);
    };
    Ok(
        RecordingPolicy::recording(view, Owner::User.name(), user.as_str())?.is_some()
            || RecordingPolicy::on_request(view, user.as_str())?.is_some(),
    )
}

/// Puts `mark` before the user part of a leg to another server, if that leg can be native.
pub(super) fn mark(view: &MapView<'_>, leg: &mut Leg, mark: &str) -> Result<bool, StoreError> {
    let Leg::There { device, node, dial } = leg else {
        return Ok(false);
    };
    let user = dial.find("/sip:").map(|at| at + "/sip:".len());
    let Some(user) = user.filter(|user| {
        dial[*user..]
            .find('@')
            .is_some_and(|length| length + mark.len() <= EXTENSION)
    }) else {
        return Ok(false);
    };
    let is_native = trunk_media::is_native_at(view, *node)? && !may_be_recorded(view, device)?;
    if is_native {
        dial.insert_str(user, mark);
    }
    Ok(is_native)
}
