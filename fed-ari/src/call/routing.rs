//! Answers the routing requests of `fed-call` and `fed-trunk`.

use std::{collections::HashMap, io};

use fed_core::{
    call::Origin,
    ids::DeviceId,
    kinds::{Music, Profile, Schema},
    kv::StoreError,
    map::MapView,
};

use super::{
    Ask, Ending, Question, Router, Source, Turn, Variables, admission,
    channel::{Channel, read},
    contacts,
    dialling::{Dialling, Leg, Stage},
    in_vain,
    router::NORMAL_UNSPECIFIED,
    variables::{dials, questions, refusal, render},
};
use crate::{
    client::{Capabilities, Feature},
    names::{PREFIX, device_of_channel},
    port::MapSnapshot,
    render::{has_direct_media, music_class, wants_direct_media},
};

/// How often one call follows a phone that moves, or leaves a server that fails.
const REROUTES: usize = 2;

/// The options of `Dial` with and without the pre-dial handler, which costs the call about a millisecond.
const PRE_DIAL: &str = "ib(fed-leg^s^1)";
const PLAIN: &str = "i";

/// The dial string of each device that is registered at this Asterisk.
type Contacts = HashMap<DeviceId, String>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    /// A call to a number.
    Route,
    /// A call from another node.
    Trunk,
    /// A stage ended unanswered.
    Ended,
    /// A stage is dialled again after a phone's 302, and needs new capabilities.
    Redial,
}

impl Request {
    pub(super) fn named(name: &str) -> Option<Self> {
        let all = [
            ("route", Self::Route),
            ("trunk", Self::Trunk),
            ("ended", Self::Ended),
            ("redial", Self::Redial),
        ];
        all.into_iter()
            .find(|(known, _)| *known == name)
            .map(|(_, request)| request)
    }
}

/// What decides how the legs of a call are dialled.
struct Caller {
    /// The id that the call keeps across servers.
    call_id: String,
    /// Whether the legs need headers beyond the call id.
    has_headers: bool,
    /// Whether this is one leg of a call to several users.
    stays_shared: bool,
    music: String,
}

/// `asked` is called once the whole request has arrived.
pub(super) async fn answer(
    router: &Router,
    request: Request,
    channel: &mut dyn Channel,
    asked: impl FnOnce() + Send,
) -> io::Result<()> {
    let [blind, forwarder, transferrer, origin] = Source::VARIABLES;
    let names = [
        blind,
        forwarder,
        transferrer,
        origin,
        "FED_NAME",
        "FED_RANG",
        "CALLERID(num)",
        "FED_CALL",
        "CHANNEL(linkedid)",
        "FED_LEG_HEADERS",
        "FED_FORWARDS",
        "REDIRECTING(to-num)",
        "FED_SHARED",
        "CHANNEL(musicclass)",
        "CHANNEL(state)",
        "DIALSTATUS",
        "QUEUESTATUS",
    ];
    let first = if request == Request::Trunk {
        Question::Trunk
    } else {
        Question::Route
    };
    let reading = async { read(channel, names).await.inspect(|_| asked()) };
    let (values, snapshot) = tokio::try_join!(reading, async { Ok(router.look(first).await) })?;
    let [
        blind,
        forwarder,
        transferrer,
        origin,
        dialled,
        rang,
        number,
        call,
        linked,
        headers,
        forwards,
        target,
        shared,
        music,
        state,
        dial_status,
        queue_status,
    ] = values;
    let mut source = Source::new(
        channel.name(),
        [&blind, &forwarder, &transferrer, &origin],
        router.drivers(),
    );
    source.is_shared = shared == "1";
    // Only a capability or ticket contains this character.
    let is_from_trunk = request == Request::Trunk || dialled.contains('~');
    let is_first = matches!(request, Request::Route | Request::Trunk);
    if let Some(services) = router.services.get().filter(|_| is_first) {
        services.overload.call_arrived();
    }
    source.is_new = is_first
        && !is_from_trunk
        && [state, dial_status, queue_status] == ["Ring", "", ""]
        && matches!(source.origin, Origin::Dialled | Origin::Inbound)
        && !channel.name().starts_with("Local/");
    let caller = Caller {
        call_id: if call.is_empty() {
            format!("{}-{linked}", router.port.here())
        } else {
            call
        },
        has_headers: !(headers.is_empty() && forwards.is_empty() && target.is_empty()),
        stays_shared: source.is_shared && (is_from_trunk || source.origin == Origin::Forwarded),
        music,
    };
    let mut ask = Ask {
        question: first,
        dialled,
        device: router.drivers().device_of_channel(channel.name()),
        number: Some(number).filter(|number| !number.is_empty()),
        rang: Turn::read(&rang),
        again: false,
    };
    let decide = async |channel: &mut dyn Channel, ask: &Ask| {
        let complete = |decision: &mut Dialling, contacts: &mut Contacts| {
            let members = isolate_members(&snapshot.view(), decision, contacts);
            [members, leg_variables(router, &snapshot, &source, &caller, decision)].concat()
        };
        let mut set = decide(router, channel, ask, &source, snapshot.clone(), complete).await?;
        if !is_from_trunk && returns_to_forwarder(&source, &set) {
            return Ok(refusal(Ending::BUSY.cause));
        }
        if is_from_trunk && dials(&set) {
            // A second stage only stands in for a device that has moved on.
            set.insert(set.len() - 1, ("FED_STAGES".to_owned(), "1".to_owned()));
        }
        io::Result::Ok(set)
    };
    let mut set = Variables::new();
    if request == Request::Ended {
        let names = ["HANGUPCAUSE", "DIALSTATUS", "FED_WHO_${FED_STAGE}", "FED_AGAIN"];
        let [cause, status, who, reroutes] = read(channel, names).await?;
        let reroutes = reroutes.parse().unwrap_or(0);
        if cause.parse() == Ok(NORMAL_UNSPECIFIED) && reroutes < REROUTES {
            let question = if is_from_trunk {
                Question::Moved
            } else {
                Question::Route
            };
            let rerouted = decide(
                channel,
                &Ask {
                    question,
                    again: true,
                    ..ask.clone()
                },
            )
            .await?;
            set.push(("FED_AGAIN".to_owned(), (reroutes + 1).to_string()));
            if dials(&rerouted) {
                return channel.finish([set, rerouted].concat()).await;
            }
        }
        let rang = format!("{rang}{who}:{status}|");
        ask.rang = Turn::read(&rang);
        set.push(("FED_RANG".to_owned(), rang));
    }
    if is_first || !is_from_trunk {
        let decided = decide(channel, &ask).await?;
        // Without a new plan, the dialplan follows the previous one.
        set.extend(decided.iter().filter(|_| is_first || dials(&decided)).cloned());
    }
    channel.finish(set).await
}

/// Decides a call and renders it. `complete` may change the dial strings, and returns further variables.
pub(super) async fn decide(
    router: &Router,
    channel: &mut dyn Channel,
    ask: &Ask,
    source: &Source,
    snapshot: MapSnapshot,
    complete: impl Fn(&mut Dialling, &mut Contacts) -> Variables,
) -> io::Result<Variables> {
    let (mut decision, noting) = router.answer(ask, source, snapshot.clone()).await;
    if let Some(services) = router.services.get().filter(|_| source.is_new)
        && !admission::admits(services, &snapshot.view(), ask, &decision)
    {
        return Ok(refusal(Ending::FAILED.cause));
    }
    let (mut devices, mut retry) = (decision.devices(), in_vain(ask));
    let (mut found, ()) = tokio::join!(registered(router, channel, &devices), noting.done());
    loop {
        let mut contacts = found?;
        let further = complete(&mut decision, &mut contacts);
        let told = render(
            &decision,
            &contacts.iter().map(|(device, dial)| (device, dial.clone())).collect(),
        );
        let Some(next) = retry.take().filter(|_| told.in_vain) else {
            let further = if dials(&told.set) { further } else { Vec::new() };
            return Ok([router.ticket_variables(ask), further, told.set].concat());
        };
        decision = router.ask_from(&next, source).await;
        devices = decision.devices();
        found = registered(router, channel, &devices).await;
    }
}

/// The dial strings of those devices that are registered at this Asterisk now.
async fn registered(router: &Router, channel: &mut dyn Channel, devices: &[DeviceId]) -> io::Result<Contacts> {
    let (drivers, mut answer) = (router.drivers(), String::new());
    for question in questions(devices).into_iter().filter(|_| drivers.has_pjsip()) {
        answer.extend(channel.evaluate(&[question]).await?);
    }
    let mut found: HashMap<_, _> = contacts(devices, &answer)
        .into_iter()
        .map(|(id, dial)| (id.clone(), dial))
        .collect();
    for driver in drivers.classic() {
        for device in devices {
            if drivers.has_peer(&*router.port, driver, device.as_str()) {
                let leg = channel.evaluate(&[driver.leg(device.as_str())]).await?.concat();
                if let Some(only) = leg.strip_prefix('&') {
                    found
                        .entry(device.clone())
                        .and_modify(|dial| dial.push_str(&leg))
                        .or_insert(only.to_owned());
                }
            }
        }
    }
    Ok(found)
}

/// Whether a member's phone has forwarded a group's call to a group that rings it again, and the others once more.
fn returns_to_forwarder(source: &Source, set: &Variables) -> bool {
    let forwarder = source
        .device
        .as_ref()
        .filter(|_| source.is_shared && source.origin == Origin::Forwarded);
    let stages = set.iter().filter(|(name, _)| name.starts_with("FED_WHO_"));
    let mut rung = stages.flat_map(|(_, who)| who.split('&'));
    forwarder.is_some_and(|forwarder| rung.any(|device| device == forwarder.as_str()))
}

/// Gives each local phone a `Dial` of its own if several users ring together, because a 302 restarts the `Dial`.
fn isolate_members(view: &MapView<'_>, decision: &Dialling, contacts: &mut Contacts) -> Variables {
    if decision.stages().iter().all(|stage| stage.legs().len() < 2) || !rings_several_users(view, decision) {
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
fn leg_variables(
    router: &Router,
    snapshot: &MapSnapshot,
    source: &Source,
    caller: &Caller,
    decision: &mut Dialling,
) -> Variables {
    let view = snapshot.view();
    let music = remote_music(&view, decision).unwrap_or_default();
    let mut set = vec![("FED_STAGE".to_owned(), "1".to_owned())];
    // A class that the administrator's dialplan has chosen stays.
    let is_ours = ["", "default"].contains(&caller.music.as_str()) || caller.music.starts_with(PREFIX);
    if is_ours && music.as_deref() != Some(caller.music.as_str()).filter(|class| class.starts_with(PREFIX)) {
        set.push(("CHANNEL(musicclass)".to_owned(), music.clone().unwrap_or_default()));
    }
    let is_shared = caller.stays_shared || source.origin == Origin::Queue || rings_several_users(&view, decision);
    if is_shared != source.is_shared {
        set.push(("__FED_SHARED".to_owned(), u8::from(is_shared).to_string()));
    }
    let has_direct_media = has_direct_media(&view).unwrap_or(true);
    let is_direct = has_direct_media
        && device_of_channel(&source.channel)
            .and_then(|device| profile_of(&view, &device))
            .is_some_and(|profile| wants_direct_media(&profile));
    let marks = device_variables(&view, decision, is_direct);
    let is_plain = decision.devices().is_empty()
        && source.channel.starts_with("PJSIP/")
        && !caller.has_headers
        && !is_shared
        && music.is_none()
        && marks.is_empty()
        && !has_direct_media
        && caller
            .call_id
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
        && trunk_keeps_codec(router, &view).unwrap_or(false);
    for (_, dial) in decision.remote_legs().into_iter().filter(|_| is_plain) {
        dial.push_str(&format!("?X-Fed-Call={}", caller.call_id));
    }
    set.push((
        "FED_OPTIONS".to_owned(),
        (if is_plain { PLAIN } else { PRE_DIAL }).to_owned(),
    ));
    [set, marks].concat()
}

fn profile_of(view: &MapView<'_>, device: &DeviceId) -> Option<Profile> {
    view.device(device).ok()??;
    view.profile_of(&view.device_options(device).ok()?).ok()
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
        if profile
            .options
            .get("moh_passthrough")
            .is_some_and(|value| value == "yes")
        {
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
    users.next().is_some_and(|first| users.any(|user| user != first))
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
    let profile = view.profile_of(&view.device_options(device)?)?;
    Music::choice(&profile).map_or(Ok(None), |choice| music_class(view, Some(choice)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    async fn request(office: &Office, request: Request, script: &mut Script) {
        answer(&office.router, request, script, || ()).await.expect("answers");
    }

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
            let mut script = Script::of("ann").with("FED_NAME", "1002").with(variable, value);
            request(&office, Request::Route, &mut script).await;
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
            let mut script = Script::of("ann").with("FED_NAME", "1002");
            request(&office, Request::Route, &mut script).await;
            assert_eq!(script.get("CHANNEL(musicclass)"), "fed-jazz", "stale: {is_stale}");
        }
    }

    #[test]
    fn asterisk_16_needs_the_pre_dial_handler_to_offer_one_codec() {
        let office = Office::new();
        let router = Router::new(std::sync::Arc::new(office.map.port(fed_core::ids::NodeId(2))));
        assert!(!trunk_keeps_codec(&router, &router.port.local().view()).expect("readable"));
    }

    #[tokio::test]
    async fn a_leg_is_rerouted_twice_and_only_if_this_node_cancelled_it() {
        let office = Office::new();
        let mut script = Script::of("ann").with("FED_NAME", "1002");
        request(&office, Request::Route, &mut script).await;
        script = script
            .with("HANGUPCAUSE", "31")
            .with("DIALSTATUS", "CHANUNAVAIL")
            .with("FED_WHO_${FED_STAGE}", "bob");
        let mut unrelated = script.clone().with("FED_ACTION", "next");
        request(&office, Request::Ended, &mut unrelated).await;
        assert_eq!(
            (unrelated.get("FED_ACTION"), unrelated.get("FED_RANG")),
            ("next", "bob:CHANUNAVAIL|")
        );
        office.router.recalling("1002");
        for expected in ["dial", "dial", "next"] {
            script = script.with("FED_ACTION", "next");
            request(&office, Request::Ended, &mut script).await;
            assert_eq!(script.get("FED_ACTION"), expected);
        }
    }
}
