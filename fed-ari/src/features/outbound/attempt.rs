//! One attempt, at the server that calls the provider. The argument is a [`line_argument`](super::line_argument).
//!
//! It ends with the cause 34 if the trunk failed; any other cause is the callee's.

use fed_core::kinds::OutboundRoute;

use crate::{
    call::{Context, Ending, Result, Step, Then},
    features::{
        findings::{REJECTED, Symptom},
        trunk::{Counted, Line, admit},
    },
    live::Note,
};

const NO_ANSWER: Ending = Ending::cause(19);

pub(super) async fn seize(cx: &mut Context<'_>) -> Result<Step> {
    let [trunk, route, number, caller_id, diverted_by, user, mobile] = cx.arguments();
    let Some(line) = Line::find(&*cx.services.port, &trunk)? else {
        return Ok(Step::End(Ending::FAILED));
    };
    let route_limit = cx
        .map()
        .view()
        .record::<OutboundRoute>(&route)?
        .map_or(0, |route| route.value.max_channels);
    let trunk_limit = if route.is_empty() { 0 } else { line.trunk.max_channels };
    if !admit(cx, Counted::Trunk, &trunk, trunk_limit).await? || !admit(cx, Counted::Route, &route, route_limit).await?
    {
        return Ok(Step::End(Ending::FAILED));
    }
    if !route.is_empty() && !super::cap::admit(cx, &trunk, &user).await? {
        return Ok(Step::End(Ending::FAILED));
    }
    let identity = [("CALLERID(name)", ""), ("CALLERID(num)", &caller_id)];
    for (name, value) in identity.into_iter().filter(|_| !caller_id.is_empty()) {
        cx.set(name, value).await?;
    }
    // A number that was unavailable, not withheld, has been replaced. An emergency call is never anonymous.
    let [presentation] = cx.read(["CALLERID(num-pres)"]).await?;
    if !caller_id.is_empty() && (route.is_empty() || !presentation.starts_with("prohib")) {
        cx.set("CALLERID(pres)", "allowed").await?;
    }
    if !mobile.is_empty() {
        cx.note(Note::DialsMobile);
    }
    let leg = line.dial_string(&number);
    cx.set("FED_LEG", &leg).await?;
    let hook = line.trunk.outbound_hook.as_deref().filter(|_| !route.is_empty());
    let pre_dial = match (hook.unwrap_or_default(), diverted_by.as_str()) {
        ("", "") => String::new(),
        (hook, by) => format!("b(fed-line-leg^s^1({trunk}^{number}^{hook}^{by}^{}))", line.domain()),
    };
    Ok(Step::Execute(
        format!("Dial({leg},,io({number}){pre_dial})"),
        Then::ask("fed-line/ended", Ending::FAILED),
    ))
}

pub(super) async fn ended(cx: &mut Context<'_>) -> Result<Step> {
    let names = [
        "FED_LEG",
        "DIALSTATUS",
        "HANGUPCAUSE",
        "HANGUPCAUSE_KEYS()",
        "RINGTIME",
        "PROGRESSTIME",
    ];
    let [leg, status, cause, channels, rang, progressed] = cx.read(names).await?;
    // Some releases list the channel a second time for a Reason header.
    let channel = channels.split(',').next().unwrap_or_default();
    let [reply] = cx.read([&format!("HANGUPCAUSE({channel},tech)")]).await?;
    let code = reply
        .strip_prefix("SIP ")
        .and_then(|reply| reply.get(..3)?.parse().ok());
    let ending = outcome(
        leg.starts_with("PJSIP/"),
        status == "BUSY",
        cause.parse().unwrap_or(0),
        code,
    );
    // Another trunk would ring the callee a second time.
    if !rang.is_empty() && ending.is_none_or(|ending| ending == Ending::FAILED) {
        return Ok(Step::End(NO_ANSWER));
    }
    let [trunk, _, number, _, _, user] = cx.arguments();
    let symptom = match (ending, code, cause.parse().unwrap_or(0)) {
        (None, ..) => Some(Symptom::Cause(REJECTED)),
        (_, None | Some(..200 | 408), 0 | 16 | 18) => Some(Symptom::Silence),
        (_, _, cause) => Some(Symptom::Cause(cause)),
    };
    // The model has only the cause: it takes a callee's decline for a refusal, and cannot tell silence from early media.
    match ending {
        None if code == Some(403) => cx.services.note_forbidden_number(&trunk, &number),
        None => cx.services.note_attempt(&trunk, cx.channel_name(), symptom),
        Some(Ending::FAILED) if status != "ANSWER" && progressed.is_empty() => {
            cx.services.note_attempt(&trunk, cx.channel_name(), symptom);
        }
        // A provider may answer every call so.
        Some(NO_ANSWER) if code == Some(480) && rang.is_empty() && progressed.is_empty() => {
            cx.services.note_unknown_number(&trunk, &number);
        }
        Some(Ending::FAILED | Ending::BUSY | NO_ANSWER) if code.is_some() => {
            cx.services.note_attempt(&trunk, cx.channel_name(), None);
        }
        Some(Ending { cause: 1 | 28, .. }) => cx.services.note_unknown_number(&trunk, &number),
        _ => {}
    }
    let ending = ending.unwrap_or(Ending::FAILED);
    if ending == Ending::FAILED && status != "ANSWER" {
        super::cap::refund(cx.services, &user).await?;
    }
    Ok(Step::End(ending))
}

/// `None` if the provider refuses this account's calls.
fn outcome(is_sip: bool, is_busy: bool, cause: u8, code: Option<u16>) -> Option<Ending> {
    Some(match (code, cause) {
        (Some(300..=399 | 500..=599), _) => Ending::FAILED,
        // Dial reports a redirect, which it must not follow, as busy, and may return before that response is recorded.
        (None | Some(..200 | 401 | 407), _) if is_sip && is_busy => Ending::FAILED,
        _ if is_busy || code == Some(603) => Ending::BUSY,
        (_, 1 | 22 | 28) => Ending::cause(cause),
        (Some(480), _) | (_, 16 | 19 | 31) => NO_ANSWER,
        (_, 21 | 50) => return None,
        _ => Ending::FAILED,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_callees_responses_are_passed_on() {
        for (is_busy, cause, code, expected) in [
            (true, 17, Some(486), Some(Ending::BUSY)),
            (true, 17, None, Some(Ending::FAILED)),
            (false, 21, Some(603), Some(Ending::BUSY)),
            (false, 21, Some(403), None),
            (false, 1, Some(404), Some(Ending::UNKNOWN)),
            (false, 20, Some(480), Some(NO_ANSWER)),
            (false, 1, Some(503), Some(Ending::FAILED)),
        ] {
            assert_eq!(outcome(true, is_busy, cause, code), expected, "{code:?}");
        }
    }
}
