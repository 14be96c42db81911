//! Applies a device's profile to its objects.

use fed_core::{kinds::DeviceOptions, kv::StoreError, map::MapView, records::Device};

use super::{
    Object,
    annotation::{Field, PROFILE},
};
use crate::client::ObjectType;

/// Appends the profile's options to the device's endpoint and aor. The federation's own values stay in front of them,
/// and so remain in effect on an Asterisk that rejects an option.
pub(super) fn apply(
    view: &MapView<'_>,
    device: &Device,
    settings: &DeviceOptions,
    objects: &mut [Object],
) -> Result<(), StoreError> {
    let id = device.id.as_str();
    let profile = view.profile_of(settings)?;
    for object in objects.iter_mut().filter(|object| object.id == id) {
        let options: Vec<Field> = match object.kind {
            ObjectType::Endpoint => profile
                .endpoint_options()
                .filter_map(|option| endpoint_field(device, option))
                .collect(),
            ObjectType::Aor => profile
                .aor_options()
                .map(|(name, value)| (name, value.to_owned()))
                .collect(),
            _ => continue,
        };
        if !options.is_empty() {
            object.fields.push((PROFILE, settings.profile_name().to_owned()));
            object.fields.extend(options);
        }
    }
    Ok(())
}

/// A profile's codecs replace the default list, but not the device's own.
fn endpoint_field(device: &Device, (name, value): (&'static str, &str)) -> Option<Field> {
    match name {
        "allow" => device.codecs.is_empty().then(|| (name, format!("!all,{value}"))),
        _ => Some((name, value.to_owned())),
    }
}
