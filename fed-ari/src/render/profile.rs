//! Applies a device's profile to its objects.

use fed_core::{
    ids::DeviceId,
    kinds::{Music, Profile},
    kv::StoreError,
    map::MapView,
    records::Device,
};

use super::{
    Object,
    annotation::{Field, PROFILE},
};
use crate::{client::ObjectType, names::PREFIX};

/// Appends the profile's options to the device's endpoint and aor. The federation's own values stay in front of them,
/// and so remain in effect on an Asterisk that rejects an option.
pub(super) fn apply(
    view: &MapView<'_>,
    device: &Device,
    (name, profile): (&str, &Profile),
    objects: &mut [Object],
) -> Result<(), StoreError> {
    let id = device.id.as_str();
    let music = music_class(view, Music::choice(profile))?;
    for object in objects.iter_mut().filter(|object| object.id == id) {
        if object.kind == ObjectType::Endpoint && Music::choice(profile).is_none() {
            object.fields.extend(music.clone().map(|class| (MUSIC, class)));
        }
        let options: Vec<Field> = match object.kind {
            ObjectType::Endpoint => profile
                .endpoint_options()
                .filter_map(|option| endpoint_field(device, music.as_deref(), option))
                .collect(),
            ObjectType::Aor => profile
                .aor_options()
                .map(|(name, value)| (name, value.to_owned()))
                .collect(),
            _ => continue,
        };
        if !options.is_empty() {
            object.fields.push((PROFILE, name.to_owned()));
            object.fields.extend(options);
        }
    }
    Ok(())
}

pub(super) const MUSIC: &str = "moh_suggest";

/// Asterisk's name for the federation's hold music that applies for a choice, if any does.
pub(crate) fn music_class(view: &MapView<'_>, choice: Option<&str>) -> Result<Option<String>, StoreError> {
    Ok(Music::chosen(view, choice)?.map(|id| format!("{PREFIX}{id}")))
}

/// The same for the music that a device's profile chooses, if it chooses any.
pub(crate) fn music_of(view: &MapView<'_>, device: &DeviceId) -> Result<Option<String>, StoreError> {
    let profile = view.profile_of(&view.device_options(device)?)?;
    Music::choice(&profile).map_or(Ok(None), |choice| music_class(view, Some(choice)))
}

/// Whether a channel's music class was chosen by the administrator's dialplan, and so stays.
pub(crate) fn is_foreign_music(class: &str) -> bool {
    !(["", "default"].contains(&class) || class.starts_with(PREFIX))
}

/// A profile's codecs replace the default list, but not the device's own.
fn endpoint_field(device: &Device, music: Option<&str>, (name, value): (&'static str, &str)) -> Option<Field> {
    match name {
        "allow" => device.codecs.is_empty().then(|| (name, format!("!all,{value}"))),
        MUSIC => Some((name, music.unwrap_or(value).to_owned())),
        _ => Some((name, value.to_owned())),
    }
}
