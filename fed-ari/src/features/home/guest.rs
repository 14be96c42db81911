//! What a phone dials, forwards to and transfers to while it is away: its home's dialplan decides, as if it were there.

use fed_core::{
    call::Origin,
    features::home::{Home, HomeExtension},
    ids::{DeviceId, NodeId, Number},
    route::resolve,
    services::Patterns,
};

use super::{
    NOWHERE,
    endpoint::variables,
    entry::{enter, exists},
    freepbx, is_vouched_for,
    keeper::Latest,
    outcome_at, seems_up, visit,
};
use crate::{
    ami::text::endpoint,
    call::{Context, Ending, Result, Source, Step, Then},
    client::ObjectType,
    live::Note,
    names::GUEST_CONTEXT,
    render::local_emergency,
};

/// How a call came to its number, as it crosses to the home.
const WAYS: [(&str, Origin); 3] = [
    ("dial", Origin::Dialled),
    ("transfer", Origin::Transferred),
    ("forward", Origin::Forwarded),
];

/// The emergency number that was dialled, and those that were tried in its place, with `~` between them.
const TRIED: &str = "FED_TRIED";

/// The options of an endpoint that Asterisk gives to the channel of each call from it.
const OF_CHANNEL: [(&str, &str); 8] = [
    ("callerid", "CALLERID(all)"),
    ("accountcode", "CHANNEL(accountcode)"),
    ("language", "CHANNEL(language)"),
    ("tone_zone", "CHANNEL(tonezone)"),
    ("call_group", "CHANNEL(callgroup)"),
    ("pickup_group", "CHANNEL(pickupgroup)"),
    ("named_call_group", "CHANNEL(namedcallgroup)"),
    ("named_pickup_group", "CHANNEL(namedpickupgroup)"),
];

/// The visitor who answers for a call.
struct Visitor {
    device: DeviceId,
    origin: Origin,
    home: Home,
    node: Option<NodeId>,
}

impl Visitor {
    async fn of(cx: &mut Context<'_>) -> Result<Option<Self>> {
        let (source, snapshot) = (cx.source().await?, cx.map());
        let view = snapshot.view();
        let Some(device) = source.device else { return Ok(None) };
        let Some(extension) = HomeExtension::of(&view, device.as_str())?.filter(|of| of.roams) else {
            return Ok(None);
        };
        Ok(Some(Self {
            device,
            origin: source.origin,
            home: view.record(&extension.home)?.map(|of| of.value).unwrap_or_default(),
            node: Home::node(&view, &extension.home)?,
        }))
    }
}

/// At the visited server. The argument is the number.
pub(super) async fn send(cx: &mut Context<'_>) -> Result<Step> {
    let Some(visitor) = Visitor::of(cx).await? else {
        return after_pickup(cx).await;
    };
    if let Some(number) = next_emergency_number(cx, &visitor.home).await? {
        return Ok(Step::Goto(format!("fed-guest-call,~{number},1")));
    }
    let (way, _) = WAYS
        .into_iter()
        .find(|(_, of)| *of == visitor.origin)
        .unwrap_or(WAYS[0]);
    match visitor.node {
        Some(node) if seems_up(cx, node).await? => Ok(Step::Send {
            node,
            context: "fed-guest",
            argument: format!("{}~{way}~{}", visitor.device, cx.argument),
            then: Then::ask("fed-guest/ended", Ending::FAILED).unless_answered(),
        }),
        _ => without_home(cx, &visitor).await,
    }
}

/// The dialplan has tried this server's routes for the argument. If the visitor has dialled an emergency number of its
/// home, this returns the number of a further route. Otherwise it restores what was dialled.
async fn next_emergency_number(cx: &mut Context<'_>, home: &Home) -> Result<Option<String>> {
    let [tried] = cx.read([TRIED]).await?;
    let tried = Some(tried).filter(|tried| tried.ends_with(&format!("~{}", cx.argument)));
    let tried = tried.unwrap_or_else(|| cx.argument.clone());
    let dialled = tried.split('~').next().unwrap_or_default();
    if Patterns::of(&home.emergency_routes).find(dialled).is_none() {
        return Ok(None);
    }
    // One number of each kind of route.
    let mut done = "";
    for (context, number) in local_emergency(&cx.map().view(), cx.services.port.here(), dialled)? {
        if context != done && exists(cx, context, &number).await? {
            done = context;
            if !tried.split('~').any(|before| before == number) {
                cx.set(TRIED, &format!("{tried}~{number}")).await?;
                return Ok(Some(number));
            }
        }
    }
    dialled.clone_into(&mut cx.argument);
    cx.set(TRIED, "").await.map(|()| None)
}

/// A phone that has picked up a visitor's call has its `TRANSFER_CONTEXT` too, and gets its own context back.
async fn after_pickup(cx: &mut Context<'_>) -> Result<Step> {
    let [transferrer] = cx.read(["BLINDTRANSFER"]).await?;
    let Some(name) = endpoint(&transferrer).and_then(|name| DeviceId::new(name).ok()) else {
        return Ok(Step::End(Ending::BARRED));
    };
    let [context] = cx.read([&format!("PJSIP_ENDPOINT({name},context)")]).await?;
    Ok(match context.as_str() {
        "" | GUEST_CONTEXT => Step::End(Ending::BARRED),
        _ => Step::Goto(format!("{context},{},1", cx.argument)),
    })
}

pub(super) async fn ended(cx: &mut Context<'_>) -> Result<Step> {
    let visitor = Visitor::of(cx).await?;
    match (outcome_at(cx, visitor.as_ref().and_then(|of| of.node)).await?, visitor) {
        (None, Some(visitor)) => without_home(cx, &visitor).await,
        (Some(ending), Some(visitor))
            if visitor.origin == Origin::Transferred && ending.cause == Ending::UNKNOWN.cause =>
        {
            Ok(Step::Goto("fed-recall,s,1".to_owned()))
        }
        (ending, _) => Ok(Step::End(ending.unwrap_or(Ending::FAILED))),
    }
}

/// The federation's numbers, and others only if this server's policy allows them.
async fn without_home(cx: &mut Context<'_>, visitor: &Visitor) -> Result<Step> {
    let (snapshot, dialled) = (cx.map(), cx.argument.clone());
    for number in [visitor.home.published(&dialled), dialled.clone()] {
        let record = Number::new(number.as_str()).map(|number| snapshot.view().record_of_number(&number));
        if resolve(&snapshot.view(), &number)?.is_some() || record.ok().transpose()?.flatten().is_some() {
            return Ok(Step::Goto(format!("fed-users,{number},9001")));
        }
    }
    let policy = Home::of(&snapshot.view(), cx.services.port.here())?.and_then(|(_, home)| home.visitor_context);
    match policy {
        Some(context) => {
            cx.set(freepbx::CANNOT_TRANSFER.0, freepbx::CANNOT_TRANSFER.1).await?;
            enter(cx, &context, &dialled, None).await
        }
        None => Ok(Step::Goto("fed-announce,barred,1".to_owned())),
    }
}

/// At the home. The argument is `device~way~number`.
pub(super) async fn arrive(cx: &mut Context<'_>) -> Result<Step> {
    let ([device, way, number], snapshot) = (cx.arguments(), cx.map());
    let device = DeviceId::new(device)?;
    let user = HomeExtension::user_at(&snapshot.view(), cx.services.port.here(), device.as_str())?;
    let is_own = user.is_some_and(|user| user.as_str() == device.as_str())
        && HomeExtension::of(&snapshot.view(), device.as_str())?.is_some_and(|of| of.roams)
        && is_vouched_for(&snapshot.view(), cx.channel_name(), std::slice::from_ref(&device))?;
    let ari = cx.services.ari.as_ref().ok_or("this node has no ARI")?;
    let (true, Some(endpoint)) = (is_own, ari.get_object(ObjectType::Endpoint, device.as_str()).await?) else {
        return Ok(Step::End(Ending::BARRED));
    };
    let own = endpoint.get("context").unwrap_or_default();
    let (marker, setting) = match way.as_str() {
        "dial" => {
            let options = OF_CHANNEL
                .iter()
                .filter_map(|(option, name)| Some((*name, endpoint.get(option)?)));
            let options = options.filter(|(_, value)| !["", "<unknown>"].contains(value));
            for (name, value) in options.chain(variables(&endpoint)) {
                cx.set(name, value).await?;
            }
            if endpoint
                .get("callerid")
                .is_none_or(|id| ["", "<unknown>"].contains(&id))
            {
                cx.set("CALLERID(num)", device.as_str()).await?;
            }
            if let Some(privacy) = endpoint.get("callerid_privacy").filter(|of| !of.starts_with("allowed")) {
                cx.set("CALLERID(pres)", privacy).await?;
            }
            cx.set(Source::GUEST, device.as_str()).await?;
            // As for a phone at home, the pickup code precedes the dialplan.
            if cx.read(["FEATURE(pickupexten)"]).await? == [number.as_str()] {
                cx.note(Note::EntersDialplan(
                    format!("{number} is the pickup code"),
                    Some(device),
                ));
                return Ok(Step::Execute("Pickup()".to_owned(), Then::end(Ending::BARRED)));
            }
            let (edition, place) = (Latest::for_call(cx.services).await.freepbx, format!("{own},{number}"));
            let entered = enter(cx, own, &number, Some(device.clone())).await?;
            return Ok(match edition.filter(|_| matches!(entered, Step::Goto(_))) {
                Some(edition) => edition
                    .past_pin(cx, device.as_str(), &place)
                    .await?
                    .map_or(entered, Step::Goto),
                None => entered,
            });
        }
        "transfer" => ("BLINDTRANSFER", "TRANSFER_CONTEXT"),
        _ => ("FORWARDERNAME", "FORWARD_CONTEXT"),
    };
    let [global] = cx.read([&format!("GLOBAL({setting})")]).await?;
    let chosen = variables(&endpoint).find(|(name, _)| name.trim_start_matches('_') == setting);
    let context = [chosen.map_or("", |(_, context)| context), &global, own];
    let context = context.into_iter().find(|name| !name.is_empty()).unwrap_or(own);
    if exists(cx, context, &number).await? && visit::divert(cx, &device, &number).await? {
        return Ok(Step::End(Ending::NORMAL));
    }
    cx.set(marker, &format!("PJSIP/{device}-00000000")).await?;
    cx.set("TRANSFER_CONTEXT", NOWHERE).await?;
    cx.set(freepbx::CANNOT_TRANSFER.0, freepbx::CANNOT_TRANSFER.1).await?;
    enter(cx, context, &number, None).await
}
