//! How the legs of a decided call are dialled: the options of `Dial`, and the variables for the pre-dial handler.

use std::io;

use fed_core::{
    call::{Destination, Origin},
    ids::{DeviceId, UserId},
    kinds::{self, Music, Profile, Schema},
    kv::StoreError,
    map::MapView,
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::{
    Router, Source, Variables,
    channel::{Channel, read},
    dialling::{Dialling, Leg, Stage},
    media::{self, Audio},
    routing::Contacts,
};
use crate::{
    client::{Capabilities, Feature},
    names::{NATIVE_MARK, PLAIN_MARK, PREFIX, device_of_channel},
    port::MapSnapshot,
    render::{has_direct_media, hooks_every_leg, is_foreign_music, music_of, wants_direct_media},
};

/// The options of `Dial` with and without the pre-dial handler, which costs the call about a millisecond.
pub(super) const PRE_DIAL: &str = "ib(fed-leg^s^1)";
const PLAIN: &str = "i";
/// With the part of that handler that every PJSIP phone needs.
const TO_PHONES: &str = "ib(fed-phone^s^1)";

/// How much longer than the ring timeout a user may take to accept a call on the mobile; see `fed-mobile-timer`.
const ACCEPTANCE_S: u16 = 15;

/// The variable with what the phones show before the caller's name; see `fed-leg`.
pub(crate) const LABEL: &str = "FED_LABEL";

/// The value of [`LABEL`] for a name prefix.
pub(crate) fn label(prefix: &str) -> String {
    format!("{}%20", utf8_percent_encode(prefix.trim(), NON_ALPHANUMERIC))
}

/// What decides how the legs of a call are dialled.
pub(super) struct Caller {
    /// The id that the call keeps across servers.
    pub(super) call_id: String,
    /// Whether the legs need headers beyond the call id.
    pub(super) has_headers: bool,
    /// Whether this is one leg of a call to several users.
    pub(super) stays_shared: bool,
    pub(super) music: String,
    /// The value of [`LABEL`] that an earlier stage has left.
    pub(super) label: String,
    /// The extension, if a record has chosen it and it is no number.
    pub(super) destination: Option<String>,
    pub(super) audio: Audio,
    /// The stanzas may be older than `fed-phone`.
    pub(super) has_dialplan: bool,
}

/// Gives each local phone a `Dial` of its own if several users or a mobile ring with it, because a 302 restarts the
/// `Dial`.
pub(super) fn isolate_members(view: &MapView<'_>, decision: &Dialling, contacts: &mut Contacts) -> Variables {
    let stages = decision.stages();
    let rings_mobile = stages
        .iter()
        .flat_map(Stage::legs)
        .any(|leg| mobile_delay(leg).is_some());
    if stages.iter().all(|stage| stage.legs().len() < 2) || !(rings_mobile || rings_several_users(view, decision)) {
        return Vec::new();
    }
    let isolate = |(device, dial): (&DeviceId, &mut String)| {
        let own = std::mem::replace(dial, format!("Local/{device}@fed-member"));
        (format!("_FED_MEMBER_{device}"), own)
    };
    contacts
        .iter_mut()
        .filter(|(_, dial)| !dial.is_empty())
        .map(isolate)
        .collect()
}

/// Chooses the options of `Dial`, and the hold music. Without the pre-dial handler, the call id travels in the URI.
pub(super) fn leg_variables(
    router: &Router,
    snapshot: &MapSnapshot,
    source: &Source,
    caller: &Caller,
    decision: &mut Dialling,
    ring_s: Option<u16>,
) -> Variables {
    let view = snapshot.view();
    let music = remote_music(&view, decision).unwrap_or_default();
    let mut set = vec![("FED_STAGE".to_owned(), "1".to_owned())];
    if !is_foreign_music(&caller.music)
        && music.as_deref() != Some(caller.music.as_str()).filter(|class| class.starts_with(PREFIX))
    {
        set.push(("CHANNEL(musicclass)".to_owned(), music.clone().unwrap_or_default()));
    }
    let is_shared = caller.stays_shared || source.origin == Origin::Queue || rings_several_users(&view, decision);
    if is_shared != source.is_shared {
        set.push(("__FED_SHARED".to_owned(), u8::from(is_shared).to_string()));
    }
    let prefix = decision.stages().first().and_then(|stage| stage.name_prefix.as_deref());
    // The channel that calls a member has its queue's label, but would not pass it on.
    let label = if source.origin == Origin::Queue {
        caller.label.clone()
    } else {
        prefix.map(label).unwrap_or_default()
    };
    if !(label.is_empty() && caller.label.is_empty()) {
        set.push((format!("_{LABEL}"), label.clone()));
    }
    let has_direct_media = has_direct_media(&view).unwrap_or(true);
    let profile = device_of_channel(&source.channel).and_then(|device| profile_of(&view, &device));
    let is_direct = has_direct_media && profile.as_ref().is_some_and(wants_direct_media);
    let marks = device_variables(&view, decision, is_direct);

    let is_bare = !caller.has_headers && !is_shared && label.is_empty();
    let mark = if is_bare { PLAIN_MARK } else { NATIVE_MARK };
    // On a native leg the callee's server may play its own hold music.
    let chooses_music = is_foreign_music(&caller.music) || profile.as_ref().is_some_and(passes_hold);
    let is_relayed = marks.is_empty()
        && !chooses_music
        && decision.nodes().next().is_some()
        && media::is_relayed(router, &view, source, &caller.audio).unwrap_or(false);
    let mut has_other_legs = false;
    for leg in decision.legs_mut().filter(|leg| leg.node().is_some()) {
        has_other_legs |= !(is_relayed && media::mark(&view, leg, mark).unwrap_or(false));
    }
    // The trunk may not have its hook yet.
    let is_behind = || {
        router
            .services
            .get()
            .is_some_and(|services| services.is_behind(snapshot.revision))
    };
    let needs_hook = has_other_legs
        && (caller.has_dialplan && is_behind() || !hooks_every_leg(&view, router.port.here()).unwrap_or(false));

    let is_simple = is_bare && ring_s.is_none() && source.channel.starts_with("PJSIP/");
    let is_plain = is_simple
        && decision.devices().is_empty()
        && music.is_none()
        && marks.is_empty()
        && !needs_hook
        && caller
            .call_id
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
        && trunk_keeps_codec(router, &view).unwrap_or(false);
    for (_, dial) in decision.remote_legs().into_iter().filter(|_| is_plain) {
        dial.push_str(&format!("?X-Fed-Call={}", caller.call_id));
    }
    let rings_only_phones = is_simple
        && caller.has_dialplan
        && router.drivers().classic().next().is_none()
        && decision.legs_mut().all(|leg| matches!(leg, Leg::Registered(_)));
    let handler = match (is_plain, rings_only_phones) {
        (true, _) => PLAIN,
        (_, true) => TO_PHONES,
        _ => PRE_DIAL,
    };
    let options = match ring_s {
        Some(ring_s) => format!("ib(fed-mobile-timer^leg^1({ring_s}))U(fed-mobile-timer)"),
        None => format!("{handler}{}", caller.audio.answer_option(router, &source.channel)),
    };
    let display = caller
        .destination
        .as_ref()
        .and_then(|to| display_option(&view, to, decision));
    set.push(("FED_OPTIONS".to_owned(), options + &display.unwrap_or_default()));
    [set, marks].concat()
}

/// Lengthens the first stage if it rings mobiles, and returns its ring timeout. Each later stage is planned when it begins.
pub(super) async fn extend_for_mobile(channel: &mut dyn Channel, decision: &mut Dialling) -> io::Result<Option<u16>> {
    let Dialling::Dial { stages, .. } = decision else {
        return Ok(None);
    };
    let rings_mobile = |stage: &&mut Stage| {
        stage
            .legs()
            .iter()
            .filter_map(mobile_delay)
            .max()
            .is_some_and(|delay| delay < stage.timeout_s)
    };
    match stages.first_mut().filter(rings_mobile) {
        // The stanzas may be older.
        Some(stage) if read(channel, ["DIALPLAN_EXISTS(fed-mobile-timer)"]).await? == ["1"] => {
            let longer = stage.timeout_s.saturating_add(ACCEPTANCE_S);
            Ok(Some(std::mem::replace(&mut stage.timeout_s, longer)))
        }
        _ => Ok(None),
    }
}

/// The seconds after which a leg calls a mobile, if it does.
fn mobile_delay(leg: &Leg) -> Option<u16> {
    let Leg::Outside { dial, .. } = leg else { return None };
    dial.strip_suffix("@fed-mobile/n")?.rsplit_once('~')?.1.parse().ok()
}

pub(super) fn is_dialable(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_digit() || "+*#".contains(c))
}

/// The number that stands for a destination such as `queue:sales` on the caller's display.
pub(super) fn shown_number(view: &MapView<'_>, destination: &str) -> Option<String> {
    match Destination::parse(destination) {
        Destination::Internal(number) | Destination::Forward(number) if is_dialable(&number) => Some(number),
        Destination::Record(record) => {
            let schema = kinds::named(record.kind)?;
            let body = view.record_body(schema, &record.id).ok()??;
            schema.numbers(&body.value).into_iter().next()
        }
        Destination::Internal(user) | Destination::Mailbox(user) => {
            let user = view.user(&UserId::new(user).ok()?).ok()??;
            user.value.numbers.first().map(ToString::to_string)
        }
        _ => None,
    }
}

/// The option of `Dial` that keeps the name of a destination off the caller's display. `Dial` shows the extension for
/// a leg without a caller ID of its own. A local phone has one, which the option would replace.
fn display_option(view: &MapView<'_>, destination: &str, decision: &Dialling) -> Option<String> {
    let mut legs = decision.stages().iter().flat_map(Stage::legs);
    if legs.any(|leg| matches!(leg, Leg::Registered(_))) {
        return None;
    }
    let of_leg = |leg: &Leg| match leg {
        Leg::Registered(device) | Leg::There { device, .. } => {
            let user = view.user_at_id(device).ok()??;
            shown_number(view, user.as_str()).or(Some(user.into()))
        }
        Leg::Outside { by: Some(by), .. } => Some(by.to_string()),
        Leg::Outside { number, .. } => mobile_delay(leg).is_none().then(|| number.to_string()),
    };
    let shown = shown_number(view, destination).or_else(|| decision.stages().first()?.legs().iter().find_map(of_leg));
    Some(format!("o(<{}>)", shown?))
}

fn profile_of(view: &MapView<'_>, device: &DeviceId) -> Option<Profile> {
    view.device(device).ok()??;
    view.profile_of(&view.device_options(device).ok()?).ok()
}

fn passes_hold(profile: &Profile) -> bool {
    profile
        .options
        .get("moh_passthrough")
        .is_some_and(|value| value == "yes")
}

/// Marks the remote devices with `moh_passthrough`, and those that share `direct_media` with the caller, for the pre-dial
/// handler. Reading the endpoint there instead would load it at a realtime server.
fn device_variables(view: &MapView<'_>, decision: &Dialling, is_caller_direct: bool) -> Variables {
    let mut set = Vec::new();
    for leg in decision.stages().iter().flat_map(Stage::legs) {
        let Leg::There { device, .. } = leg else { continue };
        let Some(profile) = profile_of(view, device) else {
            continue;
        };
        if passes_hold(&profile) {
            set.push((format!("_FED_PASS_HOLD_{device}"), "yes".to_owned()));
        }
        if is_caller_direct && wants_direct_media(&profile) {
            set.push((format!("_FED_DIRECT_{device}"), "1".to_owned()));
        }
    }
    set
}

fn rings_several_users(view: &MapView<'_>, decision: &Dialling) -> bool {
    let devices = decision
        .stages()
        .iter()
        .flat_map(Stage::legs)
        .filter_map(|leg| match leg {
            Leg::Registered(device) | Leg::There { device, .. } => Some(device),
            Leg::Outside { .. } => None,
        });
    let mut users = devices.filter_map(|device| view.user_at_id(device).ok()?);
    let mut legs = decision.stages().iter().flat_map(Stage::legs);
    legs.any(Leg::is_member) || users.next().is_some_and(|first| users.any(|user| user != first))
}

/// Whether a trunk leg offers only the caller's codec without the pre-dial handler.
///
/// Older versions offer all trunk codecs. A Local channel at the other server would then take Opus, and the call would
/// fail there unless that Asterisk can transcode it.
fn trunk_keeps_codec(router: &Router, view: &MapView<'_>) -> Result<bool, StoreError> {
    let version = view
        .node(router.port.here())?
        .and_then(|node| node.value.asterisk_version?.parse().ok());
    Ok(version.is_some_and(|version| Capabilities::of_version(version).has(Feature::CallOfferPreference)))
}

/// The music that the first remote callee's profile chooses. The caller's server plays it when that callee holds.
fn remote_music(view: &MapView<'_>, decision: &Dialling) -> Result<Option<String>, StoreError> {
    let legs = decision.stages().first().map_or(&[][..], Stage::legs);
    // With a stale map, the device is also tried at this server, and that leg comes first.
    let first = legs
        .iter()
        .find(|leg| matches!(leg, Leg::There { .. }) && leg.whom() == legs[0].whom());
    let (Some(Leg::There { device, .. }), 1..) = (first, view.record_count(Schema::of::<Music>())?) else {
        return Ok(None);
    };
    music_of(view, device)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn only_a_plain_remote_call_goes_without_the_pre_dial_handler() {
        let office = Office::new();
        for (variable, value, options) in [
            ("FED_NAME", "1002", PLAIN),
            ("FED_NAME", "1003", PRE_DIAL),
            ("FED_LEG_HEADERS", "X-A=1", PRE_DIAL),
            ("FED_FORWARDS", "1", PRE_DIAL),
            ("REDIRECTING(to-num)", "1002", PRE_DIAL),
            ("CHANNEL(linkedid)", "a&b", PRE_DIAL),
        ] {
            let script = office
                .route(
                    Script::of("ann").with(variable, value),
                    if variable == "FED_NAME" { value } else { "1002" },
                )
                .await;
            assert_eq!(
                (script.get("FED_ACTION"), script.get("FED_OPTIONS")),
                ("dial", options),
                "{variable}"
            );
            assert_eq!(
                script.get("FED_DIAL_1").ends_with("?X-Fed-Call=1-7.1"),
                options == PLAIN,
                "{variable}"
            );
        }
    }

    #[tokio::test]
    async fn a_remote_callee_chooses_the_music_also_when_the_map_is_stale() {
        let office = Office::new();
        office.add_sound("tune");
        office.put("music", "jazz", r#"{"sound":["tune"]}"#);
        office.put("profile", "p", r#"{"options":{"moh_suggest":"jazz"}}"#);
        office.put("device-options", "bob", r#"{"profile":"p"}"#);
        for is_stale in [false, true] {
            office.map.cut_off(fed_core::ids::NodeId(1), is_stale);
            let script = office.route(Script::of("ann"), "1002").await;
            assert_eq!(script.get("CHANNEL(musicclass)"), "fed-jazz", "stale: {is_stale}");
        }
    }

    #[tokio::test]
    async fn a_caller_who_chooses_the_hold_music_gets_no_native_leg() {
        let office = Office::new();
        office.allow_native_legs();
        let is_native = async |class| {
            let script = Script::of("ann").with("CHANNEL(audionativeformat)", "(ulaw)");
            let routed = office.route(script.with("CHANNEL(musicclass)", class), "1002").await;
            routed.get("FED_DIAL_1").contains(PLAIN_MARK)
        };
        assert_eq!([is_native("default").await, is_native("own").await], [true, false]);
        office.put("profile", "default", r#"{"options":{"moh_passthrough":"yes"}}"#);
        office.put("profile", "plain", "{}");
        office.put("device-options", "bob", r#"{"profile":"plain"}"#);
        assert!(!is_native("default").await);
    }

    #[test]
    fn asterisk_16_needs_the_pre_dial_handler_to_offer_one_codec() {
        let office = Office::new();
        let router = Router::new(std::sync::Arc::new(office.map.port(fed_core::ids::NodeId(2))));
        assert!(!trunk_keeps_codec(&router, &router.port.local().view()).expect("readable"));
    }

    #[tokio::test]
    async fn the_name_prefix_of_a_group_ends_with_the_next_call() {
        let office = Office::new();
        office.put(
            "group",
            "g",
            r#"{"number":["500"],"member":["bob"],"name_prefix":"Ä, ${x}:"}"#,
        );
        let script = office.route(Script::of("ann"), "500").await;
        assert_eq!(
            (script.get(LABEL), script.get("FED_OPTIONS")),
            ("%C3%84%2C%20%24%7Bx%7D%3A%20", PRE_DIAL)
        );
        assert_eq!(office.route(script, "1002").await.get(LABEL), "");
    }

    #[tokio::test]
    async fn the_caller_is_shown_a_number_for_the_name_of_a_destination() {
        let office = Office::new();
        office.put("queue", "q", r#"{"number":["600"],"member":["cat"],"overflow":"1002"}"#);
        office.put("group", "g", r#"{"member":["bob"]}"#);
        for (origin, to, option) in [
            (Origin::Overflow, "queue:q", Some("<600>)")),
            (Origin::Inbound, "group:g", Some("<1002>)")),
            (Origin::Inbound, "bob", Some("<1002>)")),
            (Origin::Queue, "bob", Some("<1002>)")),
            (Origin::Queue, "cat", None),
            (Origin::Inbound, "1002", None),
        ] {
            let routed = office
                .route(Script::of("ann").with("FED_ORIGIN", Source::name_of(origin)), to)
                .await;
            assert_eq!(routed.get("FED_OPTIONS").split("o(").nth(1), option, "{to}");
        }
    }
}
