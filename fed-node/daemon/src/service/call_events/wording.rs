//! The words for causes, outcomes and the steps of a story.

use fed_ari::services::{Account, EndCause, FactKind as Kind, Outcome};
use fed_proto::client as pb;

pub(in crate::service) fn word(outcome: Outcome) -> String {
    serde_json::json!(outcome).as_str().unwrap_or_default().to_owned()
}

/// A Q.850 cause in words. Empty for a normal or unknown one.
pub(super) fn cause(code: &str) -> String {
    match code {
        "" | "0" | "16" | "127" => "",
        "1" => "unknown number",
        "17" => "busy",
        "18" | "19" => "no answer",
        "20" => "not reachable",
        "21" => "rejected",
        "25" => "too many forwards",
        "26" => "answered elsewhere",
        "34" | "38" | "41" | "42" => "no line available",
        "44" => "no audio received",
        "58" => "no common codec",
        "102" => "timed out",
        other => return format!("Q.850 cause {other}"),
    }
    .to_owned()
}

pub(in crate::service) fn end_cause(account: &Account) -> String {
    match account.end_cause() {
        EndCause::Joined => "joined",
        EndCause::Dropped => "hung up by a client",
        EndCause::HungUp => "hung up",
        EndCause::Cancelled => "cancelled",
        EndCause::Released(code) if !cause(code).is_empty() => return cause(code),
        EndCause::Released(_) => "released",
        EndCause::Unknown => "unknown",
    }
    .to_owned()
}

fn name_of(party: &pb::CallParty) -> String {
    let is_known = !party.name.is_empty() && party.name != party.number;
    let who = match (is_known, party.number.is_empty()) {
        (true, false) => format!("{} ({})", party.name, party.number),
        (true, true) => party.name.clone(),
        (false, false) => party.number.clone(),
        (false, true) => "An unknown party".to_owned(),
    };
    match party {
        party if party.mobile => format!("{who} on the mobile"),
        party if !party.trunk.is_empty() => format!("{who} on trunk {}", party.trunk),
        party if party.device != party.user => format!("{who} at {}", party.device),
        _ => who,
    }
}

/// `None` for a step that tells the reader nothing.
pub(super) fn sentence(
    kind: Kind,
    party: Option<&pb::CallParty>,
    detail: &str,
    seconds: Option<u64>,
) -> Option<String> {
    let who = party.map_or_else(|| "The caller".to_owned(), name_of);
    let after = seconds
        .map(|seconds| format!(" after {}:{:02}", seconds / 60, seconds % 60))
        .unwrap_or_default();
    let why = || {
        Some(cause(detail))
            .filter(|why| !why.is_empty())
            .map(|why| format!(": {why}"))
            .unwrap_or_default()
    };
    Some(match kind {
        Kind::Started if detail.is_empty() => format!("{who} begins a call"),
        Kind::Started | Kind::Dialled => format!("{who} dials {detail}"),
        Kind::Requested => format!("A client of the API asks for a call to {detail}"),
        Kind::Dropped => format!("A client of the API hangs up the channel of {who}"),
        Kind::Emergency => "It is an emergency call".to_owned(),
        Kind::Forwarded => format!("A phone forwards the call to {detail}"),
        Kind::Connected => format!("{who} takes part in this call"),
        Kind::Recorded => format!("The recording {detail} starts"),
        Kind::InvalidKey => format!("{who} presses {detail}, which the menu does not have"),
        Kind::Unparked => format!("The call leaves the slot {detail}"),
        Kind::Reconnected => "The call is reconnected".to_owned(),
        Kind::Inbound => format!("The call arrives for the DID {detail}"),
        Kind::Routed if detail.is_empty() => return None,
        Kind::Routed => format!("Routing: {detail}"),
        Kind::Menu => format!("The menu {detail} answers"),
        Kind::Key => format!("{who} presses {detail}"),
        Kind::Queued => format!("The call waits in the queue {detail}"),
        Kind::Dequeued if detail == "answered" => return None,
        Kind::Dequeued => format!("The call leaves the queue: {}", left_queue(detail)),
        Kind::Abandoned => format!("{who} gives up waiting"),
        Kind::Ringing => format!("{who} rings"),
        Kind::Answered => format!("{who} answers"),
        Kind::Held => format!("{who} holds the call"),
        Kind::Resumed => format!("{who} resumes the call"),
        Kind::Transferred if detail.is_empty() => format!("{who} completes an attended transfer{after}"),
        Kind::Transferred => format!("{who} transfers the call to {detail}{after}"),
        Kind::Parked => format!("The call is parked in slot {detail}"),
        Kind::Room => format!("{who} enters the room {detail}"),
        Kind::Mailbox => format!("The mailbox of {detail} answers"),
        Kind::Voicemail => format!("{who} leaves a message"),
        Kind::Reconnecting => "Another server has failed; the call waits to be reconnected".to_owned(),
        Kind::Joined => format!("The call {detail} is joined into this one"),
        Kind::HungUp if detail == "17" => format!("{who} is busy"),
        Kind::HungUp if detail == "21" => format!("{who} declines"),
        Kind::HungUp if seconds.is_none() && !why().is_empty() => format!("{who} refuses the call{}", why()),
        Kind::HungUp => format!("{who} hangs up{after}{}", why()),
        Kind::Released => format!("{who} is released{after}{}", why()),
        Kind::Sought | Kind::Group | Kind::Trunk | Kind::MobileTrunk | Kind::Served | Kind::Reached => return None,
        Kind::Merged | Kind::Ended | Kind::Unknown => return None,
    })
}

/// From the `QUEUESTATUS` of Asterisk.
fn left_queue(status: &str) -> &str {
    match status {
        "timeout" => "it has waited too long",
        "full" => "the queue is full",
        "key" => "the exit key was pressed",
        "joinempty" | "leaveempty" | "joinunavail" | "leaveunavail" => "no member is available",
        other => other,
    }
}
