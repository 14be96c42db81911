//! Conference rooms. The caller's own server checks the PIN, so a takeover does not ask for it again.

mod hold;

use fed_core::kinds::{Kind, Room, Schema};

pub(super) use self::hold::{LEADS_TO_ROOM, signal};
use super::hosting;
use crate::{
    call::{Context, Ending, Feature, Pin, Result, Router, Step, Then, entry},
    live::{Note, Outcome},
    names::PREFIX,
    render::music_class,
    runtime::{Follower, Services, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-room/s", enter),
    entry!("fed-room/join", join),
    entry!("fed-room/here", confer).unprivileged(),
])
.with_task(|services, router| {
    hold::serve(&services);
    Box::pin(async move {
        tokio::join!(
            link::repeat("rooms", || keep(&services, &router)),
            link::repeat("transfers into rooms", || hold::follow_transfers(&services))
        );
    })
});

/// Keeps the role of a caller who rejoins.
const MODERATOR: &str = "FED_MODERATOR";

async fn enter(cx: &mut Context<'_>) -> Result<Step> {
    cx.answer().await?;
    signal(cx).await?;
    let (Room { pin, moderator_pin, .. }, mut is_moderator) = (cx.record()?, false);
    if pin.is_some() || moderator_pin.is_some() {
        let valid = [pin.unwrap_or_default()]
            .into_iter()
            .chain(moderator_pin.clone())
            .collect();
        let Some(entered) = cx
            .read_pin(Pin {
                valid,
                prompts: ["conf-getpin", "conf-invalidpin"],
            })
            .await?
        else {
            return Ok(Step::End(Ending::BARRED));
        };
        is_moderator = moderator_pin == Some(entered);
    }
    cx.set(MODERATOR, if is_moderator { "m" } else { "" }).await?;
    hosting::remember(cx, Room::NAME, &cx.argument.clone()).await?;
    Ok(Step::enter("fed-hosted/s", ""))
}

/// The target is `id~max_members`, and `~m` for a moderator or `~w` for a participant who waits for one.
async fn join(cx: &mut Context<'_>) -> Result<Step> {
    let ([moderator], room) = (cx.read([MODERATOR]).await?, cx.record::<Room>()?);
    let role = match moderator.is_empty() {
        false => "~m",
        true if room.wait_for_moderator => "~w",
        true => "",
    };
    let target = format!("{}~{}{role}", cx.argument, room.max_members);
    hosting::send_to_owner(cx, (Room::NAME, "fed-room"), |_, _| target).await
}

async fn confer(cx: &mut Context<'_>) -> Result<Step> {
    let [id, max_members, role] = cx.arguments();
    hosting::receive::<Room>(cx, &id).await?;
    cx.answer().await?;
    // The caller enters the bridge only after the prompts.
    cx.note(Note::Routed(String::new(), Some(Outcome::Answered)));
    cx.set("CONFBRIDGE(bridge,max_members)", &max_members).await?;
    cx.set(MODERATOR, if role == "m" { "m" } else { "" }).await?;
    // The options stay on a channel that rejoins here, so each role sets all of them.
    for (option, of_role) in [
        ("admin", "m"),
        ("marked", "m"),
        ("wait_marked", "w"),
        ("music_on_hold_when_empty", "w"),
    ] {
        if !role.is_empty() {
            cx.set(
                &format!("CONFBRIDGE(user,{option})"),
                if role == of_role { "yes" } else { "no" },
            )
            .await?;
        }
    }
    let music = music_class(&cx.map().view(), None)?;
    if let Some(class) = music.filter(|_| role == "w") {
        cx.set("CONFBRIDGE(user,music_on_hold_class)", &class).await?;
    }
    Ok(Step::Execute(
        format!("ConfBridge({PREFIX}{id})"),
        Then::end(Ending::NORMAL),
    ))
}

async fn keep(services: &Services, router: &Router) -> Result {
    let ami = services.connected().await;
    let mut follower = Follower::new(services, &ami);
    let mut strays = hosting::strays(services);
    loop {
        let is_unused = services.port.local().view().record_count(Schema::of::<Room>())? == 0;
        let is_able = is_unused || ami.variable("", "IFMODULE(app_confbridge.so)").await? != "0";
        hosting::note_ability::<Room>(services, is_able);
        if !is_able {
            return Err("app_confbridge.so is not running".into());
        }
        let recheck = hosting::hand_over::<Room>(services, &ami, router, &[]).await?;
        let matters = |change: &_| Follower::is_of(change, &[Room::NAME]) || Follower::moves_hosts(change);
        tokio::select! {
            continues = follower.next(recheck, matters) => if !continues { return Ok(()) },
            _ = strays.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn only_the_right_pin_admits_a_caller() {
        let office = Office::new();
        office.put("room", "r", r#"{"number":["500"],"pin":"4711","node":"n1"}"#);
        let mut script = Script::of("ann").pressing("1#4711#");
        let step = office.call(&mut script, "fed-room/s", "r").await;
        assert_eq!(
            step,
            Step::Execute("ConfBridge(fed-r)".to_owned(), Then::end(Ending::NORMAL))
        );
        assert_eq!(script.heard, ["conf-getpin", "conf-invalidpin", "conf-getpin"]);
        let step = office
            .call(&mut Script::of("cat").pressing("1#2#3#4711#"), "fed-room/s", "r")
            .await;
        assert_eq!(step, Step::End(Ending::BARRED));
    }

    #[tokio::test]
    async fn the_moderator_pin_marks_a_caller_for_whom_the_others_wait() {
        let office = Office::new();
        office.put(
            "room",
            "r",
            r#"{"number":["500"],"moderator_pin":"8150","wait_for_moderator":true,"node":"n1"}"#,
        );
        for (keys, roles) in [("1#8150#", ["yes", "no"]), ("#", ["no", "yes"])] {
            let mut script = Script::of("ann").with(MODERATOR, "m").pressing(keys);
            office.call(&mut script, "fed-room/s", "r").await;
            assert_eq!(
                ["marked", "wait_marked"].map(|option| script.get(&format!("CONFBRIDGE(user,{option})"))),
                roles
            );
        }
    }
}
