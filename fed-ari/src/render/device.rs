//! Devices: auth, aors and endpoint of each, and the global variables of its user's numbers.

use fed_core::{
    features::home::HomeExtension,
    ids::{DeviceId, UserId},
    kv::StoreError,
    map::MapView,
    records::{Device, TransportProfile, User, setting},
};

use super::{
    Desired, FORWARDING_CONTACT, MESSAGES_CONTEXT, Object, Target, caller_id::caller_id, numbers::globals, profile,
    redirect_aor,
};
use crate::client::ObjectType;

/// Codecs of a device that names none.
const CODECS: &str = "ulaw,alaw,g722";

/// A value of the setting `locate`: the device's own endpoint follows the redirect to the other server, bypassing the
/// trunk. `Dial` then sees no forward, but a phone's 302 can lead to any SIP address.
pub const LOCATE_DIRECTLY: &str = "direct";

/// Users read from the map at once.
const PAGE: usize = 200;

/// The map's settings that every device depends on.
pub(super) struct Settings {
    context: String,
    /// Whether Asterisk follows a redirect to find a device elsewhere.
    redirected: bool,
    /// See [`LOCATE_DIRECTLY`].
    direct: bool,
    /// How often a registered phone is asked whether it is there, in seconds; 0: never.
    qualify_frequency: u32,
}

impl Settings {
    pub(super) fn read(view: &MapView<'_>) -> Result<Self, StoreError> {
        Ok(Self {
            context: view.dialplan_context()?,
            redirected: view.locates_by_redirect()?,
            direct: view
                .setting(setting::LOCATE)?
                .is_some_and(|how| how.value.as_str() == LOCATE_DIRECTLY),
            qualify_frequency: view.qualify_frequency()?,
        })
    }
}

/// Every user of the map.
pub(super) fn all(
    view: &MapView<'_>,
    target: &Target,
    settings: &Settings,
    desired: &mut Desired,
) -> Result<(), StoreError> {
    let mut after = None;
    while let Some(last) = page(view, target, settings, after.as_ref(), desired)? {
        after = Some(last);
    }
    Ok(())
}

/// Adds one page of the users behind `after`. Returns its last user if more may follow.
pub(super) fn page(
    view: &MapView<'_>,
    target: &Target,
    settings: &Settings,
    after: Option<&UserId>,
    desired: &mut Desired,
) -> Result<Option<UserId>, StoreError> {
    let users = view.users(after, PAGE)?;
    for user in &users {
        of_user(view, target, settings, &user.value, desired)?;
    }
    Ok(users.get(PAGE - 1).map(|last| last.value.id.clone()))
}

/// A user's devices, and whom its numbers ring while fed-node is down.
pub(super) fn of_user(
    view: &MapView<'_>,
    target: &Target,
    settings: &Settings,
    user: &User,
    desired: &mut Desired,
) -> Result<(), StoreError> {
    for id in view.phones_of(&user.id)? {
        if let Some(device) = view.device(&id)? {
            desired.add(objects(view, target, settings, user, &device.value)?);
        }
    }
    desired.globals.extend(globals(view, user)?);
    Ok(())
}

/// The objects of one device, whatever its technology. A digest that does not open is an error: without its objects
/// the device would be taken out of Asterisk.
pub(super) fn objects(
    view: &MapView<'_>,
    target: &Target,
    settings: &Settings,
    user: &User,
    device: &Device,
) -> Result<Vec<Object>, StoreError> {
    let id = device.id.as_str();
    let credentials = &device.credentials;
    let extension = HomeExtension::of(view, id)?;
    if !fed_core::edge::has_digest(device) || super::home::is_own_file(view, target.here, id, extension.as_ref())? {
        return Ok(Vec::new());
    }
    let locate = redirect_aor(id);
    let web = device.transport == TransportProfile::WebRtc;
    // A direct leg keeps the endpoint's media settings, and a trunk does not accept those of WebRTC.
    let redirected = settings.redirected && !(settings.direct && web);
    // Without a contact it is there all the same: by it an endpoint is known as ours.
    let mut locate_fields = vec![("max_contacts", "0".into()), ("qualify_frequency", "0".into())];
    if redirected {
        locate_fields.push(("contact", format!("sip:{id}@{}", target.redirect)));
    }
    let (redirect_method, contact_user) = match settings.direct {
        true => ("uri_pjsip", "asterisk"),
        false => ("user", FORWARDING_CONTACT),
    };
    let options = view.device_options(&device.id)?;
    let mut objects = vec![
        target.object(
            ObjectType::Auth,
            id,
            vec![
                ("auth_type", "md5".into()),
                ("username", options.auth_name_or(id).into()),
                ("realm", credentials.realm.clone()),
                ("md5_cred", view.ha1(device)?),
            ],
        ),
        target.object(
            ObjectType::Aor,
            id,
            vec![
                ("max_contacts", device.max_contacts.to_string()),
                ("remove_existing", "yes".into()),
                ("support_path", "yes".into()),
                ("qualify_frequency", settings.qualify_frequency.to_string()),
            ],
        ),
        target.object(ObjectType::Aor, &locate, locate_fields),
        target.object(
            ObjectType::Endpoint,
            id,
            vec![
                ("context", settings.context.clone()),
                ("message_context", MESSAGES_CONTEXT.into()),
                ("aors", format!("{id},{locate}")),
                ("auth", id.into()),
                ("allow", codecs(device)),
                ("redirect_method", redirect_method.into()),
                ("contact_user", contact_user.into()),
                ("direct_media", "no".into()),
                ("rtp_symmetric", "yes".into()),
                ("force_rport", "yes".into()),
                ("rewrite_contact", "yes".into()),
                ("callerid", caller_id(user)),
                ("webrtc", if web { "yes" } else { "no" }.into()),
                ("identify_by", "username".into()),
                ("trust_id_inbound", "no".into()),
                ("send_pai", "yes".into()),
            ],
        ),
    ];
    // A direct leg to another server uses this endpoint instead of the trunk's.
    let is_own = |(name, _): (&str, &str)| ["set_var", "direct_media"].contains(&name);
    if settings.direct && redirected && !view.profile_of(&options)?.endpoint_options().any(is_own) {
        let endpoints = objects.iter_mut().filter(|object| object.kind == ObjectType::Endpoint);
        endpoints.for_each(|endpoint| endpoint.fields.push(("set_var", super::NO_NATIVE_BRIDGE.into())));
    }
    let profile = extension
        .as_ref()
        .map_or_else(|| view.profile_of(&options), |of| Ok(of.profile()))?;
    profile::apply(view, device, (options.profile_name(), &profile), &mut objects)?;
    super::lamps::apply(view, user, id, &mut objects)?;
    if extension.is_none() {
        super::class::apply(view, user, &mut objects)?;
    }
    super::home::apply(view, target.here, extension.as_ref(), &mut objects)?;
    Ok(objects)
}

/// The `allow` list in effect for a device, if it exists.
pub(crate) fn allowed_codecs(view: &MapView<'_>, id: &DeviceId) -> Result<Option<String>, StoreError> {
    let profile = view.profile_of(&view.device_options(id)?)?;
    let of_profile = profile.endpoint_options().find(|(name, _)| *name == "allow");
    Ok(view.device(id)?.map(|device| match of_profile {
        Some((_, allow)) if device.value.codecs.is_empty() => allow.to_owned(),
        _ => codecs(&device.value),
    }))
}

fn codecs(device: &Device) -> String {
    if device.codecs.is_empty() {
        return format!("!all,{CODECS}");
    }
    format!("!all,{}", device.codecs.join(","))
}
