//! Pickup and call pull: sends the caller to the node that has the channel to take over.

use fed_core::{
    ids::UserId,
    presence::{directed_pickup, group_pickup, pull},
};

use crate::{
    call::{Context, Ending, Feature, Result, Step, Then, entry},
    runtime::Calls,
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-pickup/group", find),
    entry!("fed-pickup/directed", find),
    entry!("fed-pull/s", find),
    entry!("fed-pickup/here", pick_up).unprivileged(),
    entry!("fed-pull/here", take_over).unprivileged(),
    entry!("fed-pull/ended", pulled).unprivileged(),
]);

const NOTHING: Ending = Ending::say("beeperr");

async fn find(cx: &mut Context<'_>) -> Result<Step> {
    let calls = match (cx.handler.as_str(), &cx.user) {
        ("fed-pull/s", Some(user)) => Calls::Of(cx.map().view().phones_of(user)?),
        _ => Calls::Ringing,
    };
    let table = cx.services.poll(&calls).await;
    let (snapshot, device) = (cx.map(), cx.device());
    let view = snapshot.view();
    let (context, call) = match (cx.handler.as_str(), &cx.user, UserId::new(cx.argument.as_str())) {
        ("fed-pickup/group", Some(user), _) => ("fed-pickup", group_pickup(&view, &table, user, device.as_ref())?),
        ("fed-pickup/directed", _, Ok(ringing)) => ("fed-pickup", directed_pickup(&view, &table, &ringing)?),
        ("fed-pull/s", Some(user), _) => ("fed-pull", pull(&view, &table, user, device.as_ref())?),
        _ => ("", None),
    };
    Ok(call.map_or(Step::End(NOTHING), |call| Step::Send {
        node: call.node,
        context,
        argument: call.channel.trim_start_matches("PJSIP/").replace('/', "~"),
        then: Then::end(NOTHING),
    }))
}

/// The channel that an argument names.
fn channel(argument: &str) -> String {
    if argument.contains('~') {
        argument.replace('~', "/")
    } else {
        format!("PJSIP/{argument}")
    }
}

/// `PickupChan` returns only if it fails.
async fn pick_up(cx: &mut Context<'_>) -> Result<Step> {
    Ok(Step::Execute(
        format!("PickupChan({})", channel(&cx.argument)),
        Then::end(NOTHING),
    ))
}

/// The other party leaves its bridge for one with the caller, which hangs up the old device.
async fn take_over(cx: &mut Context<'_>) -> Result<Step> {
    let names = ["CHANNEL(appname)", "BRIDGEPEER"].map(|name| format!("IMPORT({},{name})", channel(&cx.argument)));
    let [application, peer] = cx.read(names.each_ref().map(String::as_str)).await?;
    // In a conference, BRIDGEPEER names other participants, who must stay there.
    if application == "ConfBridge" || peer.is_empty() || peer.contains(',') {
        return Ok(Step::End(NOTHING));
    }
    // The name of a Local channel can hold dialled text, which Asterisk must not expand.
    cx.show_party_of(&format!("${{{}}}", names[1])).await?;
    Ok(Step::Execute(
        format!("Bridge({peer},x)"),
        Then::ask("fed-pull/ended", Ending::NORMAL),
    ))
}

async fn pulled(cx: &mut Context<'_>) -> Result<Step> {
    let [result] = cx.read(["BRIDGERESULT"]).await?;
    Ok(Step::End(if result == "SUCCESS" { Ending::NORMAL } else { NOTHING }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn nothing_to_pick_up_beeps_and_a_channel_keeps_its_driver() {
        let (office, mut script) = (Office::new(), Script::of("ann"));
        assert_eq!(
            office.call(&mut script, "fed-pickup/directed", "cat").await,
            Step::End(NOTHING)
        );
        for (argument, application) in [
            ("cat-01", "PickupChan(PJSIP/cat-01)"),
            ("IAX2~cat-7", "PickupChan(IAX2/cat-7)"),
        ] {
            let expected = Step::Execute(application.to_owned(), Then::end(NOTHING));
            assert_eq!(office.call(&mut script, "fed-pickup/here", argument).await, expected);
        }
    }

    #[tokio::test]
    async fn only_a_call_of_two_parties_is_pulled() {
        let office = Office::new();
        for (application, peer, is_pulled) in [
            ("Dial", "PJSIP/bob-02", true),
            ("ConfBridge", "PJSIP/bob-02", false),
            ("Dial", "a,b", false),
            ("Dial", "", false),
        ] {
            let script = Script::of("ann").with("IMPORT(PJSIP/cat-01,CHANNEL(appname))", application);
            let step = office
                .call(
                    &mut script.with("IMPORT(PJSIP/cat-01,BRIDGEPEER)", peer),
                    "fed-pull/here",
                    "cat-01",
                )
                .await;
            assert_eq!(
                matches!(step, Step::Execute(bridge, _) if bridge == "Bridge(PJSIP/bob-02,x)"),
                is_pulled
            );
        }
    }
}
