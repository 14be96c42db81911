//! Paging and intercom. The caller's server sends one leg to each other server, which calls its own phones.

use std::collections::BTreeSet;

use fed_core::{features::page::phones, ids::DeviceId, kinds::Owner};

use crate::{
    call::{Context, Ending, Feature, Result, Step, Then, entry},
    limits::{VARIABLE, split_list},
    runtime::Calls,
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-page/one-way", start),
    entry!("fed-page/two-way", start),
    entry!("fed-page/here", relay),
])
.with_dialplan(&[include_str!("page.conf")]);

/// Set on all channels of a page to a group.
pub(super) const BROADCAST: &str = "FED_BROADCAST";
/// Seconds for which a phone rings that does not answer by itself.
const RING_S: u8 = 15;
/// What the application needs besides its legs.
const OPTIONS_BYTES: usize = 250;

/// The argument is `kind~id`.
async fn start(cx: &mut Context<'_>) -> Result<Step> {
    let way = if cx.handler.ends_with("two-way") { 2 } else { 1 };
    cx.argument = format!("{way}~{}", cx.argument);
    let (free, here) = (free_phones(cx).await?, cx.services.port.here());
    let mut nodes = BTreeSet::new();
    for phone in &free {
        nodes.extend(
            cx.map()
                .view()
                .live_bindings_of(phone)?
                .iter()
                .map(|binding| binding.value.node),
        );
    }
    let (mut legs, mut target, silent) = (Vec::new(), String::new(), cx.router.silent());
    for node in nodes.into_iter().filter(|node| *node != here && !silent.contains(node)) {
        let [leg, same] = cx
            .router
            .leg_to(node, "fed-page", &cx.argument, cx.user.as_ref())
            .await?;
        legs.push(leg);
        target = same;
    }
    let parent = cx.channel_name().to_owned();
    cx.set("_FED_PARENT", &parent).await?;
    call(cx, legs, &free, &format!("b(fed-page-leg^s^1({target}))")).await
}

/// The argument is `way~kind~id`. Only the caller's own server plays the caller's beep.
async fn relay(cx: &mut Context<'_>) -> Result<Step> {
    let free = free_phones(cx).await?;
    call(cx, Vec::new(), &free, "").await
}

/// Whether a channel plays the beep to a paged phone before it is bridged.
pub(super) fn beeps(channel: &str) -> bool {
    channel.starts_with("Local/") && channel.contains("@fed-paged-")
}

async fn free_phones(cx: &mut Context<'_>) -> Result<Vec<DeviceId>> {
    let [_, kind, id] = cx.arguments();
    let mut all = phones(&cx.map().view(), [&kind, &id], cx.user.as_ref())?;
    // An unresponsive node can delay the poll.
    cx.stop_timer().await?;
    let table = cx.services.poll(&Calls::Of(all.clone())).await;
    all.retain(|phone| table.calls(std::slice::from_ref(phone)).is_empty());
    Ok(all)
}

/// Calls the legs, and those of the phones that are registered here.
async fn call(cx: &mut Context<'_>, mut legs: Vec<String>, phones: &[DeviceId], pre_dial: &str) -> Result<Step> {
    for phone in phones {
        if cx
            .map()
            .view()
            .bindings_of(phone)?
            .iter()
            .any(|binding| binding.value.node == cx.services.port.here())
        {
            // With option `m` a hold passes through, so that it plays no music into the page.
            legs.push(format!("Local/{phone}@fed-paged/nm"));
        }
    }
    let (all, [way, kind]) = (legs.join("&"), cx.arguments());
    let (legs, rest) = split_list(&all, VARIABLE - OPTIONS_BYTES);
    if !rest.is_empty() {
        tracing::warn!(
            page = cx.argument,
            dropped = rest.split('&').count(),
            "too many phones at this server for one page"
        );
    }
    if legs.is_empty() {
        return Ok(Step::End(Ending::BUSY));
    }
    // An intercom call to one user is an ordinary call, which either party can hold, transfer and end.
    if way == "2" && kind == Owner::User.name() {
        return Ok(Step::Execute(
            format!("Dial({legs},{RING_S},i{pre_dial})"),
            Then::end(Ending::BUSY),
        ));
    }
    cx.set(&format!("__{BROADCAST}"), "1").await?;
    cx.answer().await?;
    let (duplex, quiet) = (
        if way == "2" { "d" } else { "" },
        if pre_dial.is_empty() { "q" } else { "" },
    );
    Ok(Step::Execute(
        format!("Page({legs},i{duplex}{quiet}{pre_dial},{RING_S})"),
        Then::end(Ending::NORMAL),
    ))
}

#[cfg(test)]
mod tests {
    use fed_core::presence::{CallState, Entry, Subject};

    use super::*;
    use crate::call::testing::{Office, Script};

    async fn application(office: &Office, handler: &str, argument: &str) -> String {
        match office.call(&mut Script::of("ann"), handler, argument).await {
            Step::Execute(application, _) => application,
            other => format!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn a_page_has_one_leg_for_each_server_and_skips_the_caller_and_busy_phones() {
        let office = Office::new();
        office.put(
            "page-group",
            "all",
            r#"{"number":["850"],"member":["ann","bob","cat"]}"#,
        );
        let page = application(&office, "fed-page/one-way", "page-group~all").await;
        let end = "&Local/cat@fed-paged/nm,ib(fed-page-leg^s^1(fed-page/1~page-group~all/ann)),15)";
        assert!(
            page.starts_with("Page(PJSIP/fed-node-2/") && page.ends_with(end),
            "{page}"
        );
        assert_eq!(page.matches('&').count(), 1, "{page}");
        let relayed = application(&office, "fed-page/here", "2~page-group~all").await;
        assert_eq!(relayed, "Page(Local/cat@fed-paged/nm,idq,15)");
        let intercom = application(&office, "fed-page/two-way", "user~cat").await;
        assert!(intercom.starts_with("Dial(Local/cat@fed-paged/nm,15,"), "{intercom}");

        office.put("user-blocklist", "cat", r#"{"caller":["1001"]}"#);
        assert_eq!(
            office
                .call(&mut Script::of("ann"), "fed-page/two-way", "user~cat")
                .await,
            Step::End(Ending::BUSY)
        );
        office.put("user-blocklist", "cat", "{}");
        let busy = (
            Subject::Device(DeviceId::new("cat").expect("an id")),
            "PJSIP/cat-1".to_owned(),
        );
        office
            .services
            .presence
            .table
            .lock()
            .set(busy, Some(Entry::Call(CallState::Up, 0)));
        office.edit_user("bob", |bob| bob.do_not_disturb = true);
        let step = office
            .call(&mut Script::of("ann"), "fed-page/one-way", "page-group~all")
            .await;
        assert_eq!(step, Step::End(Ending::BUSY));
    }

    #[tokio::test]
    async fn only_a_device_that_dials_it_reaches_a_page() {
        let office = Office::new();
        office.put("page-group", "all", r#"{"number":["850"],"member":["bob"]}"#);
        office.edit_user("cat", |cat| cat.forwards.always = "850".parse().ok());
        for (script, dialled, expected) in [
            (Script::of("ann"), "850", "fed-page/one-way/page-group~all/ann"),
            (Script::of("stranger"), "850", "fed-announce/barred//"),
            (Script::of("ann"), "1003", ""),
            (Script::of("ann").with("FED_ORIGIN", "inbound"), "850", ""),
            (
                Script::of("stranger").with("BLINDTRANSFER", "PJSIP/ann-00000002"),
                "850",
                "",
            ),
        ] {
            assert_eq!(
                office.route(script, dialled).await.get("FED_DIAL_1"),
                expected,
                "{dialled}"
            );
        }
    }
}
