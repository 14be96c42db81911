//! Calls to external numbers: who may place them, and one trunk and server after another.

mod attempt;
mod cap;
mod progress;
mod proxy;
mod variables;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use fed_core::{
    call::{Call, Origin},
    ids::UserId,
    route::Caller,
    trunks::{Attempt, Outbound, Servers, authorize},
};

pub use proxy::Gateway;
pub(super) use variables::withdraw;

use super::site::{self, Place};
use crate::{
    call::{Context, Ending, Feature, Result, Step, Then, entry},
    live::{self, Note},
    runtime::link,
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!(CHECKED, place),
    entry!(TRUSTED, place),
    entry!("fed-line/here", attempt::seize).unprivileged(),
    entry!("fed-line/ended", attempt::ended).unprivileged(),
])
.with_dialplan(&[include_str!("outbound.conf"), include_str!("emergency.conf")])
// A task of its own, so that a slow DNS lookup for one provider never delays the emergency routes.
.with_task(|services, router| {
    cap::serve(&services);
    Box::pin(async move {
        tokio::join!(
            link::repeat("outbound routes", || variables::keep(&services, &router)),
            link::repeat("daily caps", || cap::meter(&services))
        );
    })
});

/// For a call that a device dialled, forwarded or transferred.
const CHECKED: &str = "fed-out/s";
/// For a configured forward, and for the administrator's dialplan.
const TRUSTED: &str = "fed-outbound/s";

/// The causes that are the callee's, so that another trunk would fare no better.
const FINAL_CAUSES: [u8; 4] = [1, 19, 22, 28];

/// Starts the next attempt. `FED_ATTEMPT` counts the earlier ones.
async fn place(cx: &mut Context<'_>) -> Result<Step> {
    let [tried, status, cause, mobile] = cx
        .read(["FED_ATTEMPT", "DIALSTATUS", "HANGUPCAUSE", "FED_MOBILE"])
        .await?;
    let (tried, cause) = (tried.parse().unwrap_or(0), cause.parse().unwrap_or(0));
    match (tried, status.as_str()) {
        // Given up for lack of progress, so the cause is that of an earlier attempt.
        (_, "" | "CANCEL") => {}
        (1.., "ANSWER") => return Ok(Step::End(Ending::NORMAL)),
        (1.., "BUSY") => return Ok(Step::End(Ending::BUSY)),
        (1.., _) if FINAL_CAUSES.contains(&cause) => return Ok(Step::End(Ending::cause(cause))),
        _ => {}
    }
    let (snapshot, here) = (cx.map(), cx.services.port.here());
    let refuse = |cx: &Context<'_>, ending, why: &str| {
        tracing::info!(dialled = ?cx.argument, channel = cx.channel_name(), why, "outbound call refused");
        cx.note(Note::Routed(format!("refused: {why}"), None));
        Ok(Step::End(ending))
    };
    let Some(outbound) = Outbound::find(&snapshot.view(), &cx.argument)? else {
        return refuse(cx, Ending::UNKNOWN, "no outbound route matches");
    };
    let (caller, origin) = match caller(cx, &outbound).await? {
        Ok(caller) => caller,
        Err(why) => return refuse(cx, Ending::BARRED, &why),
    };
    if outbound.emergency {
        cx.note(Note::Step(live::Kind::Emergency, String::new()));
    }
    let capped = cap::capped_user(&snapshot.view(), &caller)?.filter(|_| !outbound.emergency);
    if let Some(user) = &capped
        && cap::is_spent(cx.services, user).await?
    {
        return refuse(cx, Ending::BARRED, "the user has reached a daily cap");
    }
    let seed = BuildHasherDefault::<DefaultHasher>::default().hash_one(cx.unique_id());
    let servers = Servers::read(&snapshot.view(), here)?;
    let place = match outbound.emergency || outbound.route.prefer_site {
        true => {
            let address = cx.source().await?.address;
            Place::at(&snapshot.view(), cx.device().as_ref(), here, address)?
        }
        false => None,
    };
    if let Some(place) = place.as_ref().filter(|_| outbound.emergency && tried == 0) {
        site::report(cx.services, place.emergency(&cx.argument));
    }
    let outbound = outbound.at(place.as_ref().map(|place| &place.site));
    let attempts = outbound.forwarded_attempts(&snapshot.view(), &servers, &caller, &origin, seed)?;
    let then = Then::ask(if cx.handler == TRUSTED { TRUSTED } else { CHECKED }, Ending::FAILED);
    for (index, attempt) in attempts.iter().enumerate().skip(tried) {
        if !cx.router.still_silent([attempt.node].into_iter()).await.is_empty() {
            continue;
        }
        let mut argument = line_argument(&outbound, attempt, place.as_ref(), capped.as_ref());
        if !mobile.is_empty() {
            argument += &format!("{}m", "~".repeat(6 - argument.matches('~').count().min(5)));
        }
        cx.set("FED_ATTEMPT", &(index + 1).to_string()).await?;
        let failed = if tried > 0 {
            "the previous attempt has failed; "
        } else {
            ""
        };
        cx.note(Note::Routed(
            format!("{failed}the trunk {} dials {}", attempt.trunk, attempt.number),
            None,
        ));
        let silent = cx.router.silent();
        if attempts[index..]
            .iter()
            .any(|later| later.trunk != attempt.trunk && !silent.contains(&later.node))
        {
            progress::limit(cx).await?;
        }
        if attempt.node != here {
            return Ok(Step::Send {
                node: attempt.node,
                context: "fed-line",
                argument,
                then,
            });
        }
        cx.set("_FED_LINE", &argument).await?;
        return Ok(Step::Execute(
            format!("Dial(Local/{0}@fed-line/nm,,io({0}))", cx.argument),
            then,
        ));
    }
    cx.note(Note::Routed(
        format!("every trunk of the outbound route {} failed or is full", outbound.id),
        None,
    ));
    tracing::warn!(
        route = outbound.id,
        "every trunk of an outbound route failed or is full: see `fed-node status`"
    );
    Ok(Step::End(Ending::FAILED))
}

/// The user or number whose caller ID is presented, and the caller's number if that user has forwarded the call. `Err`
/// holds the reason for refusing the call.
async fn caller(cx: &mut Context<'_>, outbound: &Outbound) -> Result<std::result::Result<(String, String), String>> {
    let names = [
        "CALLERID(num)",
        "FED_FORWARDS",
        "FED_DIVERTED",
        "FED_TRUNK",
        "SIPREFERTOHDR",
        "FED_RECEIVED",
    ];
    let ([number, forwards, diverter, trunk, refer_to, received], source) = (cx.read(names).await?, cx.source().await?);
    let (snapshot, nobody) = (cx.map(), Caller::default());
    let mut call = Call::new(cx.services.port.here(), &nobody, &cx.argument);
    (call.actor, call.origin, call.address) = (source.device, source.origin, source.address);
    let is_diverted = call.origin != Origin::Dialled || !trunk.is_empty();
    let (caller, is_forward) = match cx.handler.as_str() {
        TRUSTED if forwards.is_empty() => (Ok(number.replace(|c: char| !c.is_ascii_digit(), "")), false),
        TRUSTED => (Ok(diverter), true),
        // A device vouches only for the number that it named, not for one that the caller enters in a menu afterwards.
        _ if is_diverted && !names_number(&(refer_to + cx.channel_name()), &cx.argument) => {
            (Err("no device has named this number".to_owned()), false)
        }
        _ if outbound.emergency => (Ok(String::new()), false),
        _ => (
            authorize(&snapshot.view(), &call)?.map(String::from),
            call.origin == Origin::Forwarded,
        ),
    };
    if caller.is_ok() && is_forward && outbound.is_own_did(&snapshot.view())? {
        return Ok(Err(
            "a forward to an own DID could loop: use the internal number".to_owned()
        ));
    }
    let origin = [received, number]
        .into_iter()
        .find(|number| is_forward && !number.is_empty());
    Ok(caller.map(|caller| (caller, origin.unwrap_or_default())))
}

/// Whether a `Refer-To` header or the name of a Local channel has this number as its user part.
fn names_number(text: &str, number: &str) -> bool {
    let text = text
        .to_ascii_uppercase()
        .replace("%23", "#")
        .replace("%2B", "+")
        .replace("%2A", "")
        .replace('*', "");
    let number = number.replace(|c: char| !(c.is_ascii_digit() || "#.-".contains(c)), "");
    text.split(['~', '/', ':']).skip(1).any(|part| {
        let rest = part.strip_prefix('+').unwrap_or(part).strip_prefix(&number);
        rest.is_some_and(|rest| rest.starts_with(['@', ';']))
    })
}

/// Removes the last attempt whose trunk has an earlier one. Returns false if each trunk has only one.
fn drop_repeat<T>(attempts: &mut Vec<T>, trunk: impl Fn(&T) -> &str) -> bool {
    let is_repeat = |index: &usize| {
        attempts[..*index]
            .iter()
            .any(|earlier| trunk(earlier) == trunk(&attempts[*index]))
    };
    let last = (0..attempts.len()).rfind(is_repeat);
    last.map(|index| attempts.remove(index)).is_some()
}

/// `trunk~route~number~caller ID`, without a route in an emergency. A number for `Diversion` may follow,
/// and then the user to whose daily cap the call counts. A seventh part marks the call to a user's mobile.
fn line_argument(outbound: &Outbound, attempt: &Attempt, place: Option<&Place>, capped: Option<&UserId>) -> String {
    let route = if outbound.emergency { "" } else { &outbound.id };
    let caller_id = attempt
        .presents(place.and_then(Place::own_callback))
        .unwrap_or_default();
    let more = match (&attempt.diverted_by, capped) {
        (by, Some(user)) => format!("~{}~{user}", by.as_deref().unwrap_or_default()),
        (Some(by), None) => format!("~{by}"),
        (None, None) => String::new(),
    };
    format!("{}~{route}~{}~{caller_id}{more}", attempt.trunk, attempt.number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn a_device_must_answer_for_the_number_and_a_final_cause_ends_the_attempts() {
        let office = Office::new();
        office.add_trunk();
        office.put("outbound-route", "all", r#"{"pattern":["555XXXX"],"trunk":["t"]}"#);
        let dial = Step::Execute(
            "Dial(Local/5550100@fed-line/nm,,io(5550100))".to_owned(),
            Then::ask(CHECKED, Ending::FAILED),
        );
        let (barred, outsider) = (
            Step::End(Ending::BARRED),
            Script::of("fed-line-t").with("FED_TRUNK", "t"),
        );
        let transferred = outsider.clone().with("BLINDTRANSFER", "PJSIP/ann-00000002");
        let failed = |cause| {
            let script = Script::of("ann").with("FED_ATTEMPT", "1");
            script.with("DIALSTATUS", "CHANUNAVAIL").with("HANGUPCAUSE", cause)
        };
        for (mut script, expected) in [
            (Script::of("ann"), &dial),
            (Script::of("stranger"), &barred),
            (outsider, &barred),
            (transferred.clone().with("SIPREFERTOHDR", "<sip:5550100@pbx>"), &dial),
            (transferred.with("SIPREFERTOHDR", "<sip:700@pbx>"), &barred),
            (failed("1"), &Step::End(Ending::UNKNOWN)),
            (failed("34"), &Step::End(Ending::FAILED)),
        ] {
            assert_eq!(office.call(&mut script, CHECKED, "5550100").await, *expected);
        }
    }

    #[test]
    fn a_shortened_list_keeps_one_attempt_of_each_trunk() {
        let mut attempts = vec!["a1", "b1", "a2", "b2", "c1"];
        assert!(drop_repeat(&mut attempts, |attempt| &attempt[..1]));
        assert_eq!(attempts, ["a1", "b1", "a2", "c1"]);
        while drop_repeat(&mut attempts, |attempt| &attempt[..1]) {}
        assert_eq!(attempts, ["a1", "b1", "c1"]);
    }
}
