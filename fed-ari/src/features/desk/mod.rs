//! The feature codes of hot desking.

use std::time::SystemTime;

use fed_core::{
    command::Expect,
    edge::is_edge,
    features::desk::DeskLogin,
    ids::{DeviceId, NodeId, UserId},
    kinds::RecordCommand,
    kv::StoreError,
    map::MapView,
    records::User,
    route::{Dialled, resolve},
    services::{self, permits},
};

use super::voicemail;
use crate::{
    call::{Context, Ending, Feature, Result, Step, entry},
    runtime::{expiry, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-feature/desk-login", log_in),
    entry!("fed-feature/desk-logout", log_out),
    entry!("fed-desk/here", arrive),
])
.with_task(|services, _| {
    Box::pin(async move { link::repeat("the expiry of desk logins", || expiry::run(&services, DeskLogin::end)).await })
});

const LOGGED_IN: Step = Step::End(Ending::say("agent-loginok"));

/// The argument is the user's number, which the caller may also enter.
async fn log_in(cx: &mut Context<'_>) -> Result<Step> {
    let (desk, number) = (cx.device().ok_or("only a device can log in")?, cx.argument.clone());
    match is_edge_node(&cx.map().view(), cx.services.port.here())? {
        true => cx.send_to_storage("fed-desk", format!("in~{desk}~{number}")),
        false => log_in_at(cx, desk, &number).await,
    }
}

async fn log_out(cx: &mut Context<'_>) -> Result<Step> {
    let desk = cx.device().ok_or("only a device can log out")?;
    match is_edge_node(&cx.map().view(), cx.services.port.here())? {
        true => cx.send_to_storage("fed-desk", format!("out~{desk}")),
        false => log_out_at(cx, &desk).await,
    }
}

/// A code that was dialled at an edge, which has no PINs. The argument is `in~desk~number` or `out~desk`.
async fn arrive(cx: &mut Context<'_>) -> Result<Step> {
    let [action, desk, number] = cx.arguments();
    let desk = DeviceId::new(desk)?;
    // A stolen edge must not reach the desks at members.
    if !is_at_edge(&cx.map().view(), &desk)? {
        return Ok(Step::End(Ending::BARRED));
    }
    match action.as_str() {
        "in" => log_in_at(cx, desk, &number).await,
        _ => log_out_at(cx, &desk).await,
    }
}

fn is_edge_node(view: &MapView<'_>, node: NodeId) -> Result<bool> {
    Ok(view.node(node)?.is_some_and(|node| is_edge(&node.value)))
}

fn is_at_edge(view: &MapView<'_>, desk: &DeviceId) -> Result<bool> {
    let mut bindings = view.bindings_of(desk)?.into_iter();
    bindings.try_fold(false, |found, binding| {
        Ok(found || is_edge_node(view, binding.value.node)?)
    })
}

async fn log_in_at(cx: &mut Context<'_>, desk: DeviceId, number: &str) -> Result<Step> {
    cx.answer().await?;
    let number = match number {
        "" => cx.read_number("vm-extension").await?,
        number => number.to_owned(),
    };
    let Some(user) = guest(&cx.map().view(), &number)? else {
        return Ok(Step::End(Ending::say("pbx-invalid")));
    };
    voicemail::require_pin(cx, &user.id, false).await?;
    if owner(&cx.map().view(), &desk)?.as_ref() == Some(&user.id) {
        return end_login(cx, &desk).await.map(|()| LOGGED_IN);
    }
    cx.services
        .commit(|view| DeskLogin::log_in(view, &user, &desk, SystemTime::now()).map(|command| (command, ())))
        .await??;
    Ok(LOGGED_IN)
}

async fn log_out_at(cx: &mut Context<'_>, desk: &DeviceId) -> Result<Step> {
    cx.answer().await?;
    end_login(cx, desk).await?;
    Ok(Step::End(Ending::say("agent-loggedoff")))
}

async fn end_login(cx: &Context<'_>, desk: &DeviceId) -> Result {
    // `Err(None)`: nobody is logged in.
    let ended = cx.services.commit(|view| {
        let login = view.record::<DeskLogin>(desk.as_str()).map_err(Some)?.ok_or(None)?;
        let delete = RecordCommand::delete::<DeskLogin>(desk.as_str(), Expect::Revision(login.modified));
        Ok::<_, Option<StoreError>>((delete.into(), ()))
    });
    ended.await?.err().flatten().map_or(Ok(()), |error| Err(error.into()))
}

fn owner(view: &MapView<'_>, desk: &DeviceId) -> Result<Option<UserId>> {
    Ok(view.device(desk)?.map(|device| device.value.user))
}

/// The user with this number, if the user's class has hot desking.
fn guest(view: &MapView<'_>, number: &str) -> Result<Option<User>> {
    let Some(Dialled::User(id)) = resolve(view, number)? else {
        return Ok(None);
    };
    match view.user(&id)? {
        Some(user) if permits(view, &user.value, services::Feature::HotDesk)? => Ok(Some(user.value)),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn the_number_may_be_a_short_one() {
        let office = Office::new();
        office.put("voicemail", "bob", r#"{"pin":"2468"}"#);
        office.put("site", "main", r#"{"node":["n1"],"prefix":"10"}"#);
        let mut script = Script::of("ann").pressing("02#2468#");
        assert_eq!(office.call(&mut script, "fed-feature/desk-login", "").await, LOGGED_IN);
    }

    #[tokio::test]
    async fn another_server_cannot_act_for_a_desk_at_a_member() {
        let office = Office::new();
        office.put("voicemail", "bob", r#"{"pin":"2468"}"#);
        for argument in ["in~cat~1002", "out~cat"] {
            let mut script = Script::of("ann").pressing("2468#");
            assert_eq!(
                office.call(&mut script, "fed-desk/here", argument).await,
                Step::End(Ending::BARRED)
            );
        }
    }

    #[tokio::test]
    async fn a_login_needs_the_pin_and_replaces_the_users_last_one() {
        let office = Office::new();
        office.put("voicemail", "bob", r#"{"pin":"2468"}"#);
        let phones = |user: &str| {
            let phones = office
                .map
                .snapshot()
                .view()
                .phones_of(&UserId::new(user).expect("an id"));
            Vec::from_iter(phones.expect("reads").into_iter().map(String::from)).join(" ")
        };
        for (desk, action, number, keys, expected) in [
            ("ann", "login", "1002", "1#2#3#", ["ann", "bob", "cat"]),
            ("ann", "login", "1003", "#2468#", ["ann", "bob", "cat"]),
            ("ann", "login", "1999", "2468#", ["ann", "bob", "cat"]),
            ("ann", "login", "1002", "2468#", ["", "ann bob", "cat"]),
            ("cat", "login", "", "1002#2468#", ["ann", "bob cat", ""]),
            ("ann", "logout", "", "", ["ann", "bob cat", ""]),
            ("cat", "logout", "", "", ["ann", "bob", "cat"]),
        ] {
            let handler = format!("fed-feature/desk-{action}");
            // Without the PIN, the call ends.
            let _ = office
                .try_call(&mut Script::of(desk).pressing(keys), [&handler, number, desk])
                .await;
            assert_eq!(["ann", "bob", "cat"].map(phones), expected, "{desk} {action} {number}");
        }
        office.put("class", "plain", r#"{"feature":["dnd"]}"#);
        office.edit_user("bob", |user| user.service_class = Some("plain".to_owned()));
        let mut script = Script::of("ann").pressing("2468#");
        let step = office.call(&mut script, "fed-feature/desk-login", "1002").await;
        assert_eq!(
            (step, phones("ann")),
            (Step::End(Ending::say("pbx-invalid")), "ann".to_owned())
        );
    }
}
