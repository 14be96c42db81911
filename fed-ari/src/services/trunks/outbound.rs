//! Answers `fed-out` and `fed-line`.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    io,
    sync::Arc,
};

use async_trait::async_trait;
use fed_core::{
    kinds::OutboundRoute,
    kv::StoreError,
    route::Caller,
    services::{Call, Origin},
    trunks::{Attempt, Outbound, Servers, authorize},
};

use super::{
    limit::{Counted, admit},
    line::Line,
};
use crate::{
    router::{Handler, Session},
    services::Services,
};

/// Parameters: the number of attempts so far; how the call came; the actor's channel, or a trusted caller's number.
///
/// The plan has checked the actor already, but from AGI arguments, which a caller's name can forge. This check uses
/// only the URL.
pub(super) struct NextAttempt;

/// `Err` holds a label of `fed-out`, and the reason.
type Decision = Result<(Outbound, Vec<Attempt>), (&'static str, String)>;

fn decide(session: &Session<'_>) -> Result<Decision, StoreError> {
    let (port, nobody, how) = (session.port(), Caller::default(), session.parameter(1));
    let snapshot = port.local();
    let view = snapshot.view();
    let Some(outbound) = Outbound::find(&view, session.argument())? else {
        return Ok(Err(("unknown", "no outbound route matches".to_owned())));
    };
    let mut call = Call::new(port.here(), &nobody, session.argument());
    let actor = format!("{}/{}", session.parameter(2), session.parameter(3));
    call.actor = session.router.drivers().device_of_channel(&actor);
    call.origin = match how {
        "forward" | "configured" => Origin::Forwarded,
        "transfer" => Origin::Transferred,
        _ => Origin::Dialled,
    };
    let caller = match authorize(&view, &call)? {
        _ if outbound.emergency || matches!(how, "trusted" | "configured") => session.parameter(2).to_owned(),
        Ok(user) => user.into(),
        Err(reason) => return Ok(Err(("barred", reason))),
    };
    if call.origin == Origin::Forwarded && outbound.is_own_did(&view)? {
        return Ok(Err((
            "barred",
            "a forward to an own DID could loop: use the internal number".to_owned(),
        )));
    }
    let seed = BuildHasherDefault::<DefaultHasher>::default().hash_one(session.unique_id());
    let attempts = outbound.attempts(&view, &Servers::read(&view, port.here())?, &caller, seed)?;
    Ok(Ok((outbound, attempts)))
}

#[async_trait]
impl Handler for NextAttempt {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let (outbound, attempts) = match decide(session).map_err(io::Error::other)? {
            Ok(decided) => decided,
            Err((verdict, why)) => {
                tracing::info!(dialled = ?session.argument(), channel = session.channel(), why, "outbound call refused");
                return session.set("FED_VERDICT", verdict).await;
            }
        };
        let tried: usize = session.parameter(0).parse().map_err(io::Error::other)?;
        for (index, attempt) in attempts.into_iter().enumerate().skip(tried) {
            if !session.router.still_silent([attempt.node].into_iter()).await.is_empty() {
                continue;
            }
            let line = line_argument(&outbound, &attempt);
            session.set("FED_ATTEMPT", &(index + 1).to_string()).await?;
            if attempt.node == session.port().here() {
                session.set("_FED_LINE", &line).await?;
                return session.set("FED_VERDICT", "local").await;
            }
            session.send_to(attempt.node, "fed-line", &line).await?;
            return session.set("FED_VERDICT", "remote").await;
        }
        tracing::warn!(
            route = outbound.id,
            "every trunk of an outbound route failed or is full: see `fed-node status`"
        );
        Ok(())
    }
}

/// Removes the last attempt whose trunk has an earlier one. Returns false if each trunk has only one.
pub(super) fn drop_repeat<T>(attempts: &mut Vec<T>, trunk: impl Fn(&T) -> &str) -> bool {
    let is_repeat = |index: &usize| {
        attempts[..*index]
            .iter()
            .any(|earlier| trunk(earlier) == trunk(&attempts[*index]))
    };
    let last = (0..attempts.len()).rfind(is_repeat);
    last.map(|index| attempts.remove(index)).is_some()
}

/// `trunk~route~number~caller ID`, without a route in an emergency.
pub(super) fn line_argument(outbound: &Outbound, attempt: &Attempt) -> String {
    let route = if outbound.emergency { "" } else { &outbound.id };
    let caller_id = attempt.caller_id.as_deref().unwrap_or_default();
    format!("{}~{route}~{}~{caller_id}", attempt.trunk, outbound.number)
}

/// Takes a channel of a trunk. The argument is a [`line_argument`].
pub(super) struct Seize(pub(super) Arc<Services>);

#[async_trait]
impl Handler for Seize {
    fn is_privileged(&self) -> bool {
        false
    }

    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let (port, argument) = (session.port(), session.argument().to_owned());
        let [trunk, route, number] = [0, 1, 2].map(|index| argument.split('~').nth(index).unwrap_or_default());
        let Some(line) = Line::find(&*port, trunk).map_err(io::Error::other)? else {
            return Ok(());
        };
        let record = port
            .local()
            .view()
            .record::<OutboundRoute>(route)
            .map_err(io::Error::other)?;
        let route_limit = record.map_or(0, |record| record.value.max_channels);
        let trunk_limit = if route.is_empty() { 0 } else { line.trunk.max_channels };
        if admit(&self.0, session, Counted::Trunk, trunk, trunk_limit).await?
            && admit(&self.0, session, Counted::Route, route, route_limit).await?
        {
            session.set("FED_LEG", &line.dial_string(number)).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::drop_repeat;

    #[test]
    fn a_shortened_list_keeps_one_attempt_of_each_trunk() {
        let mut attempts = vec!["a1", "b1", "a2", "b2", "c1"];
        assert!(drop_repeat(&mut attempts, |attempt| &attempt[..1]));
        assert_eq!(attempts, ["a1", "b1", "a2", "c1"]);
        while drop_repeat(&mut attempts, |attempt| &attempt[..1]) {}
        assert_eq!(attempts, ["a1", "b1", "c1"]);
    }
}
