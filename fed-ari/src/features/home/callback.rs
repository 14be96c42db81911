//! A visitor's emergency call presents a number of the visited home, whose own dialplan knows nothing of that phone.
//! For an hour, a call from outside to that number therefore rings the phone first.

use fed_core::ids::UserId;

use super::handover::redirect;
use crate::{
    ami::{Ami, text::endpoint},
    call::{Context, Ending, Result, Step, Then},
    features::site::{IS_EMERGENCY, WINDOW_S, is_same_number},
    live::{Change, Fact, Kind},
    runtime::Services,
};

/// `time~number~channel` of the last such call; see `fed-emergency-here`.
const LAST: &str = "GLOBAL(FED_VISITOR_EMERGENCY)";

/// The context in which the call arrived.
const ARRIVAL: &str = "FED_ARRIVAL";

const RING_S: u8 = 30;

/// The endpoint that a call to `dialled` is meant for.
pub(super) fn caller<'t>(last: &'t str, dialled: &str, now_s: i64) -> Option<&'t str> {
    let (at, rest) = last.split_once('~')?;
    let (number, channel) = rest.split_once('~')?;
    let is_current = now_s.checked_sub(at.parse().ok()?)?.unsigned_abs() < WINDOW_S.unsigned_abs();
    let is_number = !dialled.is_empty() && dialled.bytes().all(|c| c.is_ascii_digit() || c == b'+');
    endpoint(channel).filter(|_| is_current && is_number && !number.is_empty() && is_same_number(number, dialled))
}

/// The channel of a caller who is no user, and what it has dialled.
fn from_outside(change: &Change) -> Option<(&str, &str)> {
    let Change::Fact(fact, _) = change else { return None };
    let Fact {
        kind, party, detail, ..
    } = &**fact;
    let (channel, party) = party.as_ref()?;
    (*kind == Kind::Started && party.user.is_empty() && !channel.starts_with("Local/")).then_some((channel, detail))
}

pub(super) async fn follow(services: &Services) -> Result {
    let divert = async |ami: Ami, change: Change| {
        let Some((channel, dialled)) = from_outside(&change) else {
            return Ok(());
        };
        let last = ami.variable("", LAST).await?;
        let device = caller(&last, dialled, jiff::Timestamp::now().as_second()).and_then(|id| id.parse().ok());
        let Some(user) = device
            .map(|id| services.port.local().view().user_at_id(&id))
            .transpose()?
            .flatten()
        else {
            return Ok(());
        };
        let own = endpoint(channel).unwrap_or_default();
        let context = ami.variable("", &format!("PJSIP_ENDPOINT({own},context)")).await?;
        if context.is_empty() {
            return Ok(());
        }
        let variables = [
            (ARRIVAL, context.as_str()),
            ("FED_HANDLER", "fed-callback/s"),
            ("FED_ARG", dialled),
            ("FED_USER", user.as_str()),
        ];
        for (name, value) in variables {
            ami.set_variable(channel, name, value).await?;
        }
        ami.send(redirect(channel)).await?;
        Ok(())
    };
    services
        .react_to_calls(|change| from_outside(change).is_some(), divert)
        .await
}

pub(super) async fn ring(cx: &mut Context<'_>) -> Result<Step> {
    let user = cx.user.as_ref().map(UserId::to_string).unwrap_or_default();
    cx.set("_FED_ALERTED", &user).await?;
    cx.set("_FED_ORIGIN", "inbound").await?;
    cx.set(IS_EMERGENCY, "1").await?;
    let dial = format!("Dial(Local/ring@fed-alert/n,{RING_S},i)");
    Ok(Step::Execute(dial, Then::ask("fed-callback/ended", Ending::FAILED)))
}

/// Unanswered, the call goes where it would have gone.
pub(super) async fn ended(cx: &mut Context<'_>) -> Result<Step> {
    let [context] = cx.read([ARRIVAL]).await?;
    cx.set(IS_EMERGENCY, "").await?;
    cx.set("FED_ORIGIN", "").await?;
    Ok(Step::Goto(format!("{context},{},1", cx.argument)))
}
