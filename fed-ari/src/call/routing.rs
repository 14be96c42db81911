//! Answers the routing requests of `fed-call` and `fed-trunk`.

use std::{collections::HashMap, io};

use fed_core::{
    call::Origin,
    features::home::HomeExtension,
    ids::DeviceId,
    route::{Dialled, resolve},
};

use super::{
    Ask, Ending, Question, Router, Source, Turn, Variables, admission, behind,
    channel::{Channel, read},
    contacts,
    dialling::{Dialling, member_leg},
    in_vain,
    legs::{Caller, LABEL, PRE_DIAL, extend_for_mobile, is_dialable, isolate_members, leg_variables},
    media::Audio,
    router::NORMAL_UNSPECIFIED,
    variables::{dials, questions, refusal, render},
};
use crate::{
    live::{Kind, Note},
    port::MapSnapshot,
    runtime::hooks::{HAS_DIALPLAN, NATIVE},
    trunk_encryption,
};

/// How often one call follows a phone that moves, or leaves a server that fails.
const REROUTES: usize = 2;

/// What providers send in place of a number.
const NO_NUMBER: [&str; 6] = ["", "anonymous", "private", "restricted", "unavailable", "unknown"];

/// The dial string of each device that is registered at this Asterisk.
pub(super) type Contacts = HashMap<DeviceId, String>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    /// A call to a number.
    Route,
    /// A call from another node.
    Trunk,
    /// The same by the short path of `fed-trunk`, which leaves the check for TLS and its own timeout to this node.
    Plain,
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
            ("plain", Self::Plain),
            ("ended", Self::Ended),
            ("redial", Self::Redial),
        ];
        all.into_iter()
            .find(|(known, _)| *known == name)
            .map(|(_, request)| request)
    }
}

/// `asked` is called once the whole request has arrived.
pub(super) async fn answer(
    router: &Router,
    request: Request,
    channel: &mut dyn Channel,
    asked: impl FnOnce() + Send,
) -> io::Result<()> {
    let (is_plain, request) = match request {
        Request::Plain => (true, Request::Trunk),
        other => (false, other),
    };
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
        "CALLERID(num-pres)",
        LABEL,
        "FED_RECEIVED",
        "CHANNEL(audionativeformat)",
        "MIXMONITOR_FILENAME",
        NATIVE,
        HAS_DIALPLAN,
        "FED_FROM_HOME",
        Source::GUEST,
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
        presentation,
        label,
        received,
        formats,
        monitor,
        native,
        has_dialplan,
        from_home,
        guest,
    ] = values;
    // Encrypted legs take the other path.
    if is_plain && !matches!(trunk_encryption::port(&snapshot.view()), Ok(None)) {
        return channel.finish(refusal(Ending::FAILED.cause)).await;
    }
    // A transfer may lead anywhere.
    if let Some(services) = router.services.get().filter(|_| request == Request::Route) {
        services.hook_far_end(channel.name()).await;
    }
    let mut source = Source::new(channel.name(), [&blind, &forwarder, &transferrer, &origin], router);
    source.read_address(channel, &snapshot).await?;
    let mut set = Variables::new();
    if from_home == "1" {
        set = source
            .at_home(&snapshot.view(), router.port.here(), &guest, &number)
            .map_err(io::Error::other)?;
    }
    source.is_shared = shared == "1";
    // A group calls a member through its home, as a queue does.
    if source.is_shared
        && source.origin == Origin::Dialled
        && channel.name().starts_with(&member_leg(&dialled))
        && matches!(HomeExtension::of(&snapshot.view(), &dialled), Ok(Some(_)))
    {
        source.origin = Origin::Queue;
    }
    source.received = Some(received).filter(|number| !number.is_empty());
    source.is_withheld =
        presentation.starts_with("prohib") || NO_NUMBER.contains(&number.to_ascii_lowercase().as_str());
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
    let behind = behind::of_caller(router, channel, &snapshot, &source, request == Request::Trunk).await?;
    if !behind.is_empty() {
        set.push((behind::BEHIND.to_owned(), behind.clone()));
    }
    let caller = Caller {
        call_id: if call.is_empty() {
            format!("{}-{linked}", router.port.here())
        } else {
            call
        },
        has_headers: !(headers.is_empty() && forwards.is_empty() && target.is_empty() && behind.is_empty()),
        stays_shared: source.is_shared && (is_from_trunk || source.origin == Origin::Forwarded),
        music,
        label,
        destination: (source.origin != Origin::Dialled && !is_from_trunk && !is_dialable(&dialled))
            .then(|| dialled.clone()),
        audio: Audio {
            formats,
            is_monitored: !monitor.is_empty(),
            is_native: native == "1" && request != Request::Route,
        },
        has_dialplan: has_dialplan == "1",
    };
    let mut ask = Ask {
        question: first,
        dialled,
        device: router.device_of_channel(channel.name()),
        number: Some(number).filter(|number| !number.is_empty()),
        rang: Turn::read(&rang),
        again: false,
    };
    let decide = async |channel: &mut dyn Channel, ask: &Ask| {
        let complete = |decision: &mut Dialling, contacts: &mut Contacts, ring_s| {
            let members = isolate_members(&snapshot.view(), decision, contacts);
            [
                members,
                leg_variables(router, &snapshot, &source, &caller, decision, ring_s),
            ]
            .concat()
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
    if is_plain {
        let restored = [("TIMEOUT(absolute)", "0"), ("AGIEXITONHANGUP", "no")];
        set.extend(restored.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    // The caller's server plays the hold music, as on a hooked leg, unless this one may have it change its bridge.
    if is_first && caller.audio.is_native && router.services.get().is_some_and(|services| !services.drops_audio()) {
        set.push(("PJSIP_MOH_PASSTHROUGH()".to_owned(), "yes".to_owned()));
    }
    // A Local channel takes the place of the phone.
    if request == Request::Redial && is_from_trunk {
        let answer = caller.audio.answer_option(router, channel.name());
        set.push(("FED_OPTIONS".to_owned(), format!("{PRE_DIAL}{answer}")));
    }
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

/// Decides a call and renders it. `complete` may change the dial strings, and returns further variables. It also gets
/// the result of [`extend_for_mobile`].
pub(super) async fn decide(
    router: &Router,
    channel: &mut dyn Channel,
    ask: &Ask,
    source: &Source,
    snapshot: MapSnapshot,
    complete: impl Fn(&mut Dialling, &mut Contacts, Option<u16>) -> Variables,
) -> io::Result<Variables> {
    let (mut decision, noting) = router.answer(ask, source, snapshot.clone()).await;
    if let Some(services) = router.services.get().filter(|_| source.is_new)
        && !admission::admits(services, &snapshot.view(), ask, &decision)
    {
        services.note(
            &source.channel,
            Note::Routed("refused: the server is overloaded".to_owned(), None),
        );
        return Ok(refusal(Ending::FAILED.cause));
    }
    let (mut devices, mut retry) = (decision.devices(), in_vain(ask));
    let (mut found, ()) = tokio::join!(registered(router, channel, &devices), noting.done());
    loop {
        let mut contacts = found?;
        let ring_s = extend_for_mobile(channel, &mut decision).await?;
        let further = complete(&mut decision, &mut contacts, ring_s);
        let told = render(
            &decision,
            &contacts.iter().map(|(device, dial)| (device, dial.clone())).collect(),
        );
        let Some(next) = retry.take().filter(|_| told.in_vain) else {
            // A queue offers its call again and again, and the plan of the first stage explains the later ones.
            let is_news = ask.question == Question::Route && ask.rang.is_empty() && source.origin != Origin::Queue;
            if let Some(services) = router.services.get().filter(|_| is_news) {
                let note = |note| services.note(&source.channel, note);
                note(Note::Step(Kind::Dialled, ask.dialled.clone()));
                if let Ok(Some(Dialled::User(user))) = resolve(&snapshot.view(), &ask.dialled) {
                    note(Note::Step(Kind::Sought, user.into()));
                }
                note(decision.note());
            }
            if let Some((services, stage)) = router.services.get().zip(decision.stages().first())
                && let Some(id) = stage.group.clone()
            {
                services.note(&source.channel, Note::Step(Kind::Group, id));
            }
            let mut further = if dials(&told.set) { further } else { Vec::new() };
            // In a part of a large stage, a leg is one channel further away.
            if told.set.iter().any(|(name, _)| name.starts_with("_FED_MEMBER_")) {
                let is_for_leg = |name: &str| name.starts_with("_FED_MEMBER_") || name.starts_with("_FED_PASS_HOLD_");
                (further.iter_mut().filter(|(name, _)| is_for_leg(name))).for_each(|(name, _)| name.insert(0, '_'));
            }
            return Ok([router.ticket_variables(ask), further, told.set].concat());
        };
        decision = router.ask_from(&next, source).await;
        devices = decision.devices();
        found = registered(router, channel, &devices).await;
    }
}

/// The dial strings of those devices that are registered at this Asterisk now.
async fn registered(router: &Router, channel: &mut dyn Channel, devices: &[DeviceId]) -> io::Result<Contacts> {
    if let Some(services) = router.services.get() {
        services.inherit(devices).await;
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    async fn request(office: &Office, request: Request, script: &mut Script) {
        answer(&office.router, request, script, || ()).await.expect("answers");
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
