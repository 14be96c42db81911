//! A call to a published number: it goes to the home's own dialplan, with the caller's identity and no further right.

use fed_core::{
    call::{Destination, Origin},
    features::home::{Home, HomeExtension, HomeNumber, is_number},
    ids::{DeviceId, NodeId, UserId},
    map::MapView,
    route::{Cause, resolve},
};

use super::{
    NOWHERE, directory::PUBLISHED, freepbx, is_vouched_for, keeper::Latest, member, outcome_at, remote, seems_up,
    survey::Found,
};
use crate::{
    ami::text::endpoint,
    call::{Context, Ending, MOST_PASSES, Result, Source, Step, Then},
    live::Note,
    names::{node_of_channel, prefix_display},
};

/// The home, and the number there, of the user or published number with this id.
fn place(view: &MapView<'_>, id: &str) -> Result<Option<(String, String)>> {
    if let Some(extension) = HomeExtension::of(view, id)? {
        return Ok(Some(extension.home).zip(extension.number));
    }
    Ok(view
        .record::<HomeNumber>(id)?
        .map(|of| (of.value.home, of.value.number)))
}

fn node(view: &MapView<'_>, id: &str) -> Result<Option<NodeId>> {
    Ok(place(view, id)?
        .map(|(home, _)| Home::node(view, &home))
        .transpose()?
        .flatten())
}

/// The caller's channel, and the visitor that it stands for. A group, a queue or a forward calls through a Local
/// channel, which stands for the channel that began the call as long as both present the same number.
async fn calling_channel(cx: &mut Context<'_>) -> Result<[String; 2]> {
    let [guest, presented] = cx.read([Source::GUEST, "CALLERID(num)"]).await?;
    if cx.channel_name().starts_with("Local/") {
        let first = ["CHANNEL(name)", Source::GUEST, "CALLERID(num)"]
            .map(|name| format!("IMPORT(${{CHANNEL(linkedid)}},{name})"));
        let [name, guest, number] = cx.read(first.each_ref().map(String::as_str)).await?;
        if number == presented {
            return Ok([name, guest]);
        }
    }
    Ok([cx.channel_name().to_owned(), guest])
}

/// The user who calls. A caller ID proves nothing.
async fn party(cx: &mut Context<'_>) -> Result<Option<UserId>> {
    let ([channel, guest], snapshot) = (calling_channel(cx).await?, cx.map());
    let (view, name) = (snapshot.view(), endpoint(&channel).unwrap_or_default());
    if let Some(user) = HomeExtension::user_at(&view, cx.services.port.here(), name)? {
        return Ok(Some(user));
    }
    let device = cx.device().or(node_of_channel(&channel).and(DeviceId::new(guest).ok()));
    Ok(device.map(|device| view.user_at_id(&device)).transpose()?.flatten())
}

/// The argument is the id of a user or a published number.
pub(super) async fn send(cx: &mut Context<'_>) -> Result<Step> {
    let node = node(&cx.map().view(), &cx.argument)?;
    let Some(node) = node else { return without_home(cx) };
    if !seems_up(cx, node).await? {
        return without_home(cx);
    }
    // The dialplans of two homes can forward to each other. A transfer starts a new row.
    let [passes, transferrer] = cx.read(["FED_FORWARDS", "BLINDTRANSFER"]).await?;
    let is_transferred = !transferrer.is_empty() && node != cx.services.port.here();
    let passes = if is_transferred { String::new() } else { passes };
    if passes.len() >= MOST_PASSES {
        return Ok(Step::End(Ending::cause(Cause::Loop.q850())));
    }
    cx.set("__FED_FORWARDS", &(passes + "1")).await?;
    cx.user = party(cx).await?;
    Ok(Step::Send {
        node,
        context: "fed-home",
        argument: cx.argument.clone(),
        then: Then::ask("fed-home/ended", Ending::FAILED).unless_answered(),
    })
}

pub(super) async fn ended(cx: &mut Context<'_>) -> Result<Step> {
    let node = node(&cx.map().view(), &cx.argument)?;
    outcome_at(cx, node)
        .await?
        .map_or_else(|| without_home(cx), |ending| Ok(Step::End(ending)))
}

/// A phone that is at another server still rings.
fn without_home(cx: &Context<'_>) -> Result<Step> {
    Ok(match HomeExtension::of(&cx.map().view(), &cx.argument)? {
        Some(_) => Step::Route(Destination::Phones(cx.argument.clone()), Origin::Inbound),
        None => Step::End(Ending::UNAVAILABLE),
    })
}

/// The caller's number as this home shows it, and whether it is one of its own extensions. `presented` is the caller ID.
fn caller(
    view: &MapView<'_>,
    home: &str,
    found: &Found,
    (user, presented): (&UserId, &str),
) -> Result<Option<(String, bool)>> {
    let extension = HomeExtension::of(view, user.as_str())?;
    if let Some(own) = extension.as_ref().filter(|of| of.home == home) {
        return Ok(own.number.clone().map(|number| (number, true)));
    }
    let Some(user) = view.user(user)?.map(|user| user.value) else {
        return Ok(None);
    };
    // This dialplan would take the caller for its own extension with that number.
    let is_own = |number: &str| found.numbers.is_empty() || found.numbers.contains(number);
    // Its home may have given it another number than its own.
    let is_chosen = extension
        .as_ref()
        .is_some_and(|of| presented != of.endpoint && Some(presented) != of.number.as_deref());
    let shown = match user.numbers.first().map_or(user.id.as_str(), |number| number.as_str()) {
        _ if is_chosen && is_number(presented) && !is_own(presented) => presented.to_owned(),
        number if is_own(number) => remote::qualified(extension.as_ref().map(|of| of.home.as_str()), number),
        number => number.to_owned(),
    };
    Ok(Some((shown, false)))
}

/// At the home. The user is the caller, if that is a phone.
pub(super) async fn arrive(cx: &mut Context<'_>) -> Result<Step> {
    let (snapshot, here) = (cx.map(), cx.services.port.here());
    let target = Home::of(&snapshot.view(), here)?.zip(place(&snapshot.view(), &cx.argument)?);
    let Some(((name, home), (_, number))) = target.filter(|((name, _), (of, _))| name == of) else {
        return Ok(Step::End(Ending::UNKNOWN));
    };
    let found = Latest::for_call(cx.services).await;
    let [guest, presented, shared] = cx.read([Source::GUEST, "CALLERID(num)", "FED_SHARED"]).await?;
    let identity = match &cx.user {
        Some(user) if is_vouched_for(&snapshot.view(), cx.channel_name(), &snapshot.view().phones_of(user)?)? => {
            caller(&snapshot.view(), &name, &found, (user, &presented))?
        }
        _ => None,
    };
    match &identity {
        Some((shown, _)) => cx.set("CALLERID(num)", shown).await?,
        None => cx.set(freepbx::FROM_OUTSIDE, &number).await?,
    }
    show_callee(cx, &home, &number, identity.is_some()).await?;
    if !identity.as_ref().is_some_and(|(_, is_own)| *is_own) {
        cx.set(freepbx::CANNOT_TRANSFER.0, freepbx::CANNOT_TRANSFER.1).await?;
    }
    // An outside caller's number is public, also if it has come through a group.
    let is_extension = identity
        .as_ref()
        .map_or(resolve(&snapshot.view(), &presented)?.is_some(), |(_, is_own)| !is_own);
    if found.freepbx.is_some() && is_extension && is_number(&number) {
        freepbx::hide_extension_from_carrier(cx, &number).await?;
    }
    // A phone's own channel keeps the context of its endpoint, and a guest's that of its home.
    if identity.is_none() || node_of_channel(cx.channel_name()).is_some() && guest.is_empty() {
        cx.set("TRANSFER_CONTEXT", NOWHERE).await?;
    }
    let context = if exists(cx, PUBLISHED, &number).await? {
        PUBLISHED
    } else {
        &home.context
    };
    match enter(cx, context, &number, None).await? {
        Step::Goto(_) if shared == "1" => member::ring(cx, context, &number).await,
        step => Ok(step),
    }
}

/// FreePBX shows its extensions only to each other. An outside caller learns no name here.
async fn show_callee(cx: &mut Context<'_>, home: &Home, number: &str, is_internal: bool) -> Result {
    for (name, value) in home.prefix.iter().flat_map(|prefix| prefix_display(prefix)) {
        cx.set(name, value).await?;
    }
    if is_internal {
        let user = UserId::new(cx.argument.as_str()).map(|id| cx.map().view().user(&id));
        let name = user.ok().transpose()?.flatten().map(|user| user.value.display_name);
        cx.set("CONNECTEDLINE(name,i)", &name.unwrap_or_default()).await?;
        cx.set("CONNECTEDLINE(num)", &home.published(number)).await?;
    }
    Ok(())
}

pub(super) async fn exists(cx: &mut Context<'_>, context: &str, number: &str) -> Result<bool> {
    Ok(cx.read([&format!("DIALPLAN_EXISTS({context},{number},1)")]).await? == ["1"])
}

/// Hands the call to the home's dialplan. `visitor` is the phone of this home that has dialled.
pub(super) async fn enter(
    cx: &mut Context<'_>,
    context: &str,
    number: &str,
    visitor: Option<DeviceId>,
) -> Result<Step> {
    if !exists(cx, context, number).await? {
        return Ok(Step::End(Ending::UNKNOWN));
    }
    if node_of_channel(cx.channel_name()).is_some() {
        cx.set("CALLERID(dnid)", number).await?;
    }
    cx.note(Note::EntersDialplan(
        format!("{number} is dialled in the context {context}"),
        visitor,
    ));
    Ok(Step::Goto(format!("{context},{number},1")))
}
