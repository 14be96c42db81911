//! Reroutes calls that ring a phone which has just registered at another node.

use std::{collections::HashSet, time::Duration};

use fed_core::ids::{DeviceId, Number};

use crate::{
    bridge::backend::CallControl,
    call::Router,
    client::{AriClient, AriError, Channel, Dialplan, HangupReason, LegState},
    names::{is_stand_in, unmarked},
    port::MapPort,
    render::{ASKING_CONTEXT, PUT_EXTEN},
};

/// The hangup cause on which the generated dialplan asks for a new route.
pub(super) const MOVED: HangupReason = HangupReason::Unspecified;

/// Delays before each scan: a leg can appear shortly after the routing decision that caused it.
const SCAN_DELAYS_MS: [u64; 6] = [0, 10, 20, 60, 150, 300];

/// Cancels the legs that were sent here before the move was known, so that their callers dial again.
///
/// A leg that is not ringing yet is left for the next scan, because `Dial` ignores the cause of a channel that ends
/// before it is called. Nothing is cancelled while the device has another contact here, which may be the one ringing.
pub(super) async fn reroute(control: &dyn CallControl, port: &dyn MapPort, router: &Router, device: &DeviceId) {
    let mut seen: HashSet<String> = HashSet::new();
    // Unless the router sent a call, only a custom dialplan can have, and its leg exists already.
    let was_sent = router.rang_here(device);
    for (scan, delay) in SCAN_DELAYS_MS.into_iter().enumerate() {
        tokio::time::sleep(Duration::from_millis(delay)).await;
        let bound = port.local().view().bindings_of(device).unwrap_or_default();
        if bound.iter().any(|binding| binding.value.node == port.here()) {
            return;
        }
        match control.cancel_moved(port, router, device, &mut seen).await {
            Ok(false) if scan == 0 && !was_sent => return,
            Ok(_) => {}
            Err(error) => tracing::debug!(%device, %error, "failed to reroute calls to a phone that moved"),
        }
    }
}

/// Cancels the leg if it rings the old contact. Returns whether it did.
///
/// `seen` holds the ids of the legs that an earlier scan found silent, and of the callers that it made dial again.
pub(super) async fn cancel(
    client: &AriClient,
    port: &dyn MapPort,
    router: &Router,
    device: &DeviceId,
    leg: &str,
    seen: &mut HashSet<String>,
) -> Result<bool, AriError> {
    let Some(channel) = client.channel(leg).await? else {
        return Ok(false);
    };
    // On the right way: the redirect server has sent it where the device is now. It remembers that where Asterisk tells a leg's Call-ID (16.27).
    if channel.leg().is_none() || router.was_redirected(&channel.protocol_id) {
        return Ok(false);
    }
    if channel.leg() == Some(LegState::Silent) && seen.insert(leg.to_owned()) {
        return Ok(false);
    }
    let dialled = dialled(client, &channel).await?;
    if !is_capability(&dialled, device)
        && let Some(caller) = own_caller(client, device, &channel).await?
    {
        // Without its Call-ID it may be on the right way as well.
        return match channel.protocol_id.as_str() {
            "" => Ok(false),
            _ if calls_stand_in(client, leg).await? => Ok(false),
            // A `Dial` whose contacts were computed in an earlier step calls the old one however often it is repeated.
            _ if !seen.insert(caller.id.clone()) => Ok(false),
            _ => dial_again(client, &caller, leg).await,
        };
    }
    if !sent_here(port, device, &dialled) {
        return Ok(false);
    }
    router.recalling(&dialled);
    client.hangup(leg, MOVED).await
}

/// Whether the leg has dialled a home's stand-in contact, which already leads to the phone's new server.
async fn calls_stand_in(client: &AriClient, leg: &str) -> Result<bool, AriError> {
    let to = client.channel_variable(leg, "CHANNEL(pjsip,remote_uri)").await?;
    Ok(to.is_some_and(|to| to.split('<').any(is_stand_in)))
}

/// The extension that the leg's caller dialled. Until the leg rings, its snapshot may still show the pre-dial handler.
pub(super) async fn dialled(client: &AriClient, leg: &Channel) -> Result<String, AriError> {
    let current = match leg.leg() {
        Some(LegState::Silent) => client.channel_variable(&leg.id, "EXTEN").await?,
        _ => None,
    };
    Ok(current
        .filter(|exten| !exten.is_empty())
        .unwrap_or_else(|| leg.dialplan.exten.clone()))
}

/// The channel that a dialplan of the customer's own has call the device by this leg; `None` where the generated one does, or nobody can be found.
pub(super) async fn own_caller(
    client: &AriClient,
    device: &DeviceId,
    leg: &Channel,
) -> Result<Option<Channel>, AriError> {
    let linked = "CHANNEL(linkedid)";
    let Some(call) = client.channel_variable(&leg.id, linked).await? else {
        return Ok(None);
    };
    // Mostly the call is named after its caller. After a transfer, or through a Local channel, it is another's.
    let caller = match client.channel(&call).await? {
        Some(caller) if calls(&caller, device) => Some(caller),
        _ => {
            let mut found = None;
            for channel in client
                .channels()
                .await?
                .into_iter()
                .filter(|channel| calls(channel, device))
            {
                if client.channel_variable(&channel.id, linked).await?.as_deref() == Some(call.as_str()) {
                    found = Some(channel);
                    break;
                }
            }
            found
        }
    };
    let Some(caller) = caller else { return Ok(None) };
    // What the generated contexts set first.
    let name = client.channel_variable(&caller.id, "FED_NAME").await?;
    Ok(name.is_none_or(|name| name.is_empty()).then_some(caller))
}

/// Whether the channel waits for an answer of the device, or in a queue, whose members it does not tell.
fn calls(channel: &Channel, device: &DeviceId) -> bool {
    match channel.dialplan.app_name.as_str() {
        "Queue" => true,
        "Dial" => {
            let dialled = channel.dialplan.app_data.split([',', '&']);
            let endpoint = |dialled: &str| dialled.strip_prefix("PJSIP/")?.split('/').next().map(str::to_owned);
            dialled.filter_map(endpoint).any(|id| id == device.as_str())
        }
        _ => false,
    }
}

/// Has the caller's dialplan run the same `Dial` once more, which finds the device where it is. A queue calls its members again by itself.
pub(super) async fn dial_again(client: &AriClient, caller: &Channel, leg: &str) -> Result<bool, AriError> {
    if caller.dialplan.app_name == "Queue" {
        return client.hangup(leg, HangupReason::Normal).await;
    }
    let Dialplan {
        context,
        exten,
        priority,
        ..
    } = &caller.dialplan;
    let place = format!("{context},{exten},{priority}");
    let variables = [("FED_CHANNEL", caller.name.as_str()), ("FED_PLACE", &place)];
    client.run_extension(ASKING_CONTEXT, PUT_EXTEN, &variables).await?;
    Ok(true)
}

/// Whether a call came with a target that another node gave for the device.
fn is_capability(exten: &str, device: &DeviceId) -> bool {
    unmarked(exten)
        .split_once('~')
        .is_some_and(|(name, _)| name == device.as_str())
}

/// Whether a leg to the device was dialled by the generated dialplan: `Dial` gives it the extension of the caller, which is a target of another
/// node, or a name of the device's user.
pub(super) fn sent_here(port: &dyn MapPort, device: &DeviceId, exten: &str) -> bool {
    if exten.contains('~') {
        return is_capability(exten, device);
    }
    let snapshot = port.local();
    let view = snapshot.view();
    let Ok(Some(user)) = view.user_at_id(device) else {
        return false;
    };
    let number = Number::new(exten)
        .ok()
        .and_then(|number| view.number(&number).ok().flatten());
    exten == device.as_str() || exten == user.as_str() || number.as_ref() == Some(&user)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_native_leg_has_a_capability_too() {
        let alice = DeviceId::new("alice").expect("an id");
        let found = ["alice~1", "*+alice~1", "++alice~1", "*+bob~1"].map(|exten| is_capability(exten, &alice));
        assert_eq!(found, [true, true, true, false]);
    }

    #[test]
    fn who_waits_for_the_device_is_known_by_what_it_dials() {
        const TABLE: &[(&str, &str, bool)] = &[
            ("Dial", "PJSIP/alice", true),
            ("Dial", "PJSIP/alice,30,tT", true),
            ("Dial", "PJSIP/bob&PJSIP/alice/sip:alice@10.0.0.1:5060,30", true),
            ("Dial", "PJSIP/alice2,30", false),
            ("Dial", "PJSIP/bob,30,L(PJSIP/x)", false),
            ("Queue", "support,,,,30", true),
            ("Wait", "PJSIP/alice", false),
        ];
        let alice = DeviceId::new("alice").expect("an id");
        for (app_name, app_data, expected) in TABLE {
            let dialplan = Dialplan {
                app_name: (*app_name).to_owned(),
                app_data: (*app_data).to_owned(),
                ..Dialplan::default()
            };
            let channel = Channel {
                dialplan,
                ..Channel::default()
            };
            assert_eq!(calls(&channel, &alice), *expected, "{app_name}({app_data})");
        }
    }
}
