//! At its home: takes a call for a stand-in [contact](super::contact) to the server at which the phone is.

use std::collections::BTreeSet;

use fed_core::{ids::DeviceId, route::Cause};
use subtle::ConstantTimeEq;

use super::{contact, handover, outcome};
use crate::{
    ami::text::{call_id, endpoint},
    call::{Context, Ending, Result, Step, Then, passed_on_headers},
    live::Note,
    names::VISIT,
};

/// The argument is `device~proof`.
pub(super) async fn ring(cx: &mut Context<'_>) -> Result<Step> {
    let ([device, proof], offline) = (cx.arguments(), Ending::cause(Cause::Offline.q850()));
    let device = DeviceId::new(device)?;
    let away = contact::away(&cx.map().view(), cx.services.port.here(), &device)?;
    let is_proven = away
        .iter()
        .any(|(_, valid)| valid.as_bytes().ct_eq(proof.as_bytes()).into());
    if !is_proven || endpoint(cx.channel_name()) != Some(VISIT) {
        return Ok(Step::End(offline));
    }
    let nodes = BTreeSet::from_iter(away.into_iter().map(|(node, _)| node));
    let mut legs = Vec::new();
    for node in nodes.difference(&cx.router.still_silent(nodes.iter().copied()).await) {
        legs.push(cx.router.device_leg(*node, &device).await?);
    }
    if legs.is_empty() {
        return Ok(Step::End(offline));
    }
    join_call(cx, &device).await?;
    let (headers, parent) = (passed_on_headers(cx).await?, cx.channel_name().to_owned());
    cx.set("_FED_LEG_HEADERS", &headers).await?;
    cx.set("_FED_PARENT", &parent).await?;
    let dial = format!("Dial({},,gib(fed-leg^s^1))", legs.join("&"));
    Ok(Step::Execute(dial, Then::ask("fed-visit/ended", offline)))
}

/// Makes this channel part of the call whose leg has dialled the contact. That leg has the same SIP Call-ID.
async fn join_call(cx: &mut Context<'_>, device: &DeviceId) -> Result {
    let listing = format!("CHANNELS(^PJSIP/{device}-)");
    let [dialog, listed] = cx.read(["CHANNEL(pjsip,call-id)", &listing]).await?;
    for leg in listed.split(' ').filter(|leg| endpoint(leg) == Some(device.as_str())) {
        let names = [
            "CHANNEL(pjsip,call-id)",
            "FED_CALL",
            "CHANNEL(linkedid)",
            "FED_FORWARDS",
        ];
        let names = names.map(|name| format!("IMPORT({leg},{name})"));
        let [its_dialog, known, linked, forwards] = cx.read(names.each_ref().map(String::as_str)).await?;
        if its_dialog == dialog {
            let call = if known.is_empty() {
                call_id(cx.services.port.here(), &linked)
            } else {
                known
            };
            cx.set("__FED_CALL", &call).await?;
            cx.set("__FED_FORWARDS", &forwards).await?;
            cx.note(Note::StandsIn(leg.to_owned(), device.clone()));
            cx.command("EXEC", &["UserEvent", &format!("FedCall,FedCall: {call}")])
                .await?;
            break;
        }
    }
    Ok(())
}

pub(super) async fn ended(cx: &mut Context<'_>) -> Result<Step> {
    // Hanging up now would end the call that is about to be taken from the other leg.
    if cx.read([handover::IS_TAKEN]).await? == ["1"] {
        return Ok(Step::Execute("Wait(3)".to_owned(), Then::end(Ending::NORMAL)));
    }
    Ok(Step::End(outcome(cx).await?.0))
}

/// If the home's dialplan has called the phone that forwards or transfers this call, its stand-in does the same there.
/// That frees the extension, and leaves the decision to the options of that `Dial`.
pub(super) async fn divert(cx: &mut Context<'_>, device: &DeviceId, number: &str) -> Result<bool> {
    cx.services.catch_up_with(cx.channel_name()).await;
    let stand_in = cx
        .services
        .update_calls(|model| model.release_stand_in(cx.channel_name(), device));
    let Some((channel, ami)) = stand_in.zip(cx.services.ami()) else {
        return Ok(false);
    };
    // Only an answer makes the visited server report a transfer as complete.
    if cx.services.calls(|model| model.is_connected(&channel)) {
        cx.answer().await?;
    }
    ami.set_variable(&channel, "FED_HANDLER", "fed-visit/divert").await?;
    ami.set_variable(&channel, "FED_ARG", number).await?;
    ami.send(handover::redirect(&channel)).await?;
    Ok(true)
}

/// Answers with a 302 or, in an established call, sends a REFER. The argument is the number.
pub(super) async fn diverted(cx: &mut Context<'_>) -> Result<Step> {
    let transfer = format!("Transfer(PJSIP/sip:{}@127.0.0.1)", cx.argument.replace('#', "%23"));
    Ok(Step::Execute(transfer, Then::end(Ending::NORMAL)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test(start_paused = true)]
    async fn a_transfer_finds_the_stand_in_although_its_request_overtakes_its_events() {
        let (office, ann) = (Office::new(), DeviceId::new("ann").expect("an id"));
        let arrive = |channel: &str| {
            office.event("Newchannel", channel, "Ring", "");
            office.event("UserEvent", channel, "Ring", "UserEvent: FedCall|FedCall: 1-a.1|");
        };
        let (stand_in, mut script) = ("PJSIP/fed-visit-02", Script::of("fed-node-2"));
        arrive(stand_in);
        let note = Note::StandsIn("PJSIP/ann-01".to_owned(), ann.clone());
        office.services.note(stand_in, note);

        let mut cx = office.context(&mut script);
        let leg = cx.channel_name().to_owned();
        let late_events = async {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            arrive(&leg);
        };
        let (diverted, ()) = tokio::join!(divert(&mut cx, &ann, "700"), late_events);
        diverted.expect("no fault");
        let left = office.services.update_calls(|model| model.release_stand_in(&leg, &ann));
        assert_eq!(left, None, "the stand-in keeps the extension busy");
    }
}
