//! Conference rooms. The caller's own server checks the PIN, so a takeover does not ask for it again.

mod hold;

use fed_core::kinds::{Kind, Room};

pub(super) use self::hold::{LEADS_TO_ROOM, signal};
use super::hosting;
use crate::{
    call::{Context, Ending, Feature, Pin, Result, Router, Step, Then, entry},
    names::PREFIX,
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

async fn enter(cx: &mut Context<'_>) -> Result<Step> {
    cx.answer().await?;
    signal(cx).await?;
    if let Some(value) = cx.record::<Room>()?.pin
        && !cx
            .has_pin(Pin {
                value,
                prompts: ["conf-getpin", "conf-invalidpin"],
            })
            .await?
    {
        return Ok(Step::End(Ending::BARRED));
    }
    hosting::remember(cx, Room::NAME, &cx.argument.clone()).await?;
    Ok(Step::enter("fed-hosted/s", ""))
}

/// The target is `id~max_members`.
async fn join(cx: &mut Context<'_>) -> Result<Step> {
    let target = format!("{}~{}", cx.argument, cx.record::<Room>()?.max_members);
    hosting::send_to_owner(cx, (Room::NAME, "fed-room"), |_, _| target).await
}

async fn confer(cx: &mut Context<'_>) -> Result<Step> {
    let [id, max_members] = cx.arguments();
    hosting::receive::<Room>(cx, &id).await?;
    cx.answer().await?;
    cx.set("CONFBRIDGE(bridge,max_members)", &max_members).await?;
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
}
