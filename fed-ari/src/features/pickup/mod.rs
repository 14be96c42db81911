//! Pickup and call pull: sends the caller to the node that has the channel to take over.

use fed_core::{
    ids::UserId,
    presence::{directed_pickup, group_pickup, pull},
};

use crate::{
    call::{Context, Ending, Feature, Result, Step, Then, entry},
    live::{Model, Role, State},
    runtime::{Calls, config_file::unless_refused},
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-pickup/group", find),
    entry!("fed-pickup/directed", find),
    entry!("fed-pull/s", find),
    entry!("fed-pickup/here", pick_up),
    entry!("fed-pull/here", take_over),
    entry!("fed-pull/ended", pulled).unprivileged(),
]);

const NOTHING: Ending = Ending::say("beeperr");
/// Precedes the user in an argument, which cannot hold the name of a Local channel.
const MOBILE: &str = "Mobile~";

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
        argument: match Role::of(&call.channel) {
            Role::Mobile(user) => format!("{MOBILE}{user}"),
            _ => call.channel.trim_start_matches("PJSIP/").replace('/', "~"),
        },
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
    // The variables of the ringing channel will take precedence.
    let [own] = cx.read(["TRANSFER_CONTEXT"]).await?;
    if let Some(ami) = cx.services.ami().filter(|_| !own.is_empty()) {
        unless_refused(ami.set_variable(&channel(&cx.argument), "TRANSFER_CONTEXT", &own).await)?;
    }

    Ok(Step::Execute(
        format!("PickupChan({})", channel(&cx.argument)),
        Then::end(NOTHING),
    ))
}

/// The other party leaves its bridge for one with the caller, which hangs up the old device.
async fn take_over(cx: &mut Context<'_>) -> Result<Step> {
    let Some(peer) = cx.services.calls(|model| other_party(model, &cx.argument)) else {
        return Ok(Step::End(NOTHING));
    };
    cx.services.hook_far_end(&peer).await;
    // The name of a Local channel can hold dialled text, which Asterisk must not expand.
    cx.set("FED_WAITING", &peer).await?;
    cx.show_party_of("${FED_WAITING}").await?;
    Ok(Step::Execute(
        format!("Bridge({peer},x)"),
        Then::ask("fed-pull/ended", Ending::NORMAL),
    ))
}

fn other_party(model: &Model, argument: &str) -> Option<String> {
    let Some(user) = argument.strip_prefix(MOBILE) else {
        return model.peer(&channel(argument)).map(str::to_owned);
    };
    let mut mobiles = model
        .channels()
        .filter(|(name, of)| Role::of(name) == Role::Mobile(user) && of.state == State::Up);
    mobiles.find_map(|(name, _)| model.peer(name)).map(str::to_owned)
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
        let mobile = "Local/ann~0@fed-mobile-01;1";
        for (bridge, members, argument, is_pulled) in [
            ("b", &["PJSIP/cat-01", "PJSIP/bob-02"][..], "cat-01", true),
            ("b", &[mobile, "PJSIP/bob-02"], "Mobile~ann", true),
            ("b", &[mobile, "PJSIP/bob-02"], "Mobile~cat", false),
            ("fed-room", &["PJSIP/cat-01", "PJSIP/bob-02"], "cat-01", false),
            ("b", &["PJSIP/cat-01", "PJSIP/bob-02", "PJSIP/x-03"], "cat-01", false),
            ("b", &["PJSIP/cat-01"], "cat-01", false),
        ] {
            let office = Office::new();
            office.bridge(bridge, members);
            let step = office.call(&mut Script::of("ann"), "fed-pull/here", argument).await;
            let is_bridged = matches!(step, Step::Execute(bridge, _) if bridge == "Bridge(PJSIP/bob-02,x)");
            assert_eq!(is_bridged, is_pulled, "{members:?}");
        }
    }
}
