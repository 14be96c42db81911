//! External numbers in a plan. The trunk is chosen when the call is placed; the plan only explains the choice.

use super::Outbound;
use crate::call::actor::authorize;
use crate::call::service::Service;
use crate::call::{Action, Decided, Follows, Origin, Planner};
use crate::features::class::emergency_numbers;
use crate::features::site::{Location, Sites};
use crate::features::trunk::Servers;
use crate::ids::Number;
use crate::kinds::{Kind, Trunk};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Cause, Outside};

/// The dialplan context that dials by the outbound routes, without checking the caller.
const CONTEXT: &str = "fed-outbound";

/// The outbound route for a number, if the dialplan can follow one.
fn route(planner: &Planner<'_>, number: &str) -> Result<Option<Outbound>, StoreError> {
    Ok(Outbound::find(planner.view, number)?.filter(|_| planner.call.services))
}

/// A number that the actor dialled, and that is not internal.
pub(crate) fn dial(planner: &mut Planner<'_>, dialled: &str, follows: Follows) -> Decided {
    let Some(outbound) = route(planner, dialled)? else {
        let shown: String = dialled.chars().take(60).collect();
        let is_unrouted_emergency = planner.call.services && emergency_numbers(planner.view)?.find(dialled).is_some();
        let reason = match is_unrouted_emergency {
            true => {
                "is an emergency number, but no outbound route matches it: add one with `fed-node outbound-route add`"
            }
            false => "is not a number or name in the federation",
        };
        planner.explain(format!("{} {reason}", shown.escape_debug()));
        return Ok(Err(Cause::UnknownUser));
    };
    let user = authorize(planner.view, planner.call)?;
    let sites = Sites::read(planner.view)?;
    let site = sites.of_caller_at(
        planner.view,
        planner.call.actor.as_ref(),
        planner.call.here,
        planner.call.address,
    )?;
    if let Some((id, _)) = site.filter(|_| outbound.emergency || outbound.route.prefer_site) {
        planner.explain(format!("the caller is at site {id}"));
    }
    let outbound = outbound.at(site.map(|(_, site)| site));
    let has_trunk = explain_trunks(planner, &outbound, user.as_ref().map_or("", |user| user.as_str()))?;
    Ok(match user {
        Err(reason) if !outbound.emergency => planner.bar(reason, follows),
        // The handler returns a transferred call to the transferrer.
        _ if has_trunk || planner.call.origin == Origin::Transferred => {
            planner.enter(Service::Outbound, dialled, follows)
        }
        _ => Err(Cause::Unavailable),
    })
}

/// The dialplan context that dials the external target of a forward, if there is one.
pub(crate) fn forward_context(view: &MapView<'_>, number: &str) -> Result<Option<String>, StoreError> {
    Outbound::find(view, number)?.map_or_else(|| view.outside_context(), |_| Ok(Some(CONTEXT.to_owned())))
}

/// A configured forward: by the outbound routes, or else in the administrator's `outside_context`.
pub(crate) fn forward(
    planner: &mut Planner<'_>,
    to: &Number,
    by: Option<Number>,
    timeout_s: u16,
    follows: Follows,
) -> Decided {
    let context = match (route(planner, to.as_str())?, planner.view.outside_context()?) {
        (Some(outbound), _) if explain_trunks(planner, &outbound, by.as_ref().map_or("", Number::as_str))? => {
            CONTEXT.to_owned()
        }
        (Some(_), _) => return Ok(Err(Cause::Unavailable)),
        (None, Some(context)) => context,
        (None, None) => return dial(planner, to.as_str(), follows),
    };
    let description = format!("dial the external number {to} in context {context} for {timeout_s} s");
    let number = to.clone();
    planner.add(
        Action::DialOut(Outside { number, context, by }),
        &description,
        timeout_s,
        follows,
    );
    Ok(Ok(()))
}

/// Returns whether any trunk can carry the call.
fn explain_trunks(planner: &mut Planner<'_>, outbound: &Outbound, caller: &str) -> Result<bool, StoreError> {
    let Outbound {
        id,
        pattern,
        number,
        route,
        ..
    } = outbound;
    planner.explain(match id.is_empty() {
        true => format!("no outbound route matches the emergency number {number}: the sites' trunks carry it"),
        false => format!("outbound-route {id} matches by the pattern {pattern} and sends {number}"),
    });
    if outbound.emergency {
        planner.explain("emergency call: this site's trunks come first, and no limit applies".to_owned());
    }
    for shared in route
        .trunk
        .iter()
        .filter(|shared| shared.contains('+') && !outbound.emergency)
    {
        planner.explain(format!(
            "the trunks {shared} share the calls by weight, so their order varies"
        ));
    }
    let attempts = outbound.attempts(
        planner.view,
        &Servers::read(planner.view, planner.call.here)?,
        caller,
        0,
    )?;
    for (_, trunk, _) in outbound.shares() {
        crate::features::recording::explain(planner, Trunk::NAME, trunk)?;
        if attempts.iter().all(|attempt| attempt.trunk != trunk) {
            let why = match planner.view.sealed_record::<Trunk>(trunk)? {
                Some(trunk) if trunk.value.disabled => "it is disabled",
                _ => "it runs at no live node",
            };
            planner.explain(format!("trunk {trunk} is skipped: {why}"));
        }
    }
    let location = planner.call.actor.as_ref().map(|id| Location::of(planner.view, id));
    let callback = location.transpose()?.flatten().and_then(|location| location.callback);
    for (count, attempt) in (1..).zip(&attempts) {
        let node = planner.node_name(attempt.node)?;
        let caller_id = attempt.presents(callback.as_deref()).unwrap_or("unchanged");
        let rewritten = (attempt.number != *number).then(|| format!(", as {}", attempt.number));
        planner.explain(format!(
            "attempt {count}: trunk {} at {node}, caller ID {caller_id}{}",
            attempt.trunk,
            rewritten.unwrap_or_default()
        ));
    }
    Ok(!attempts.is_empty() || outbound.emergency)
}
