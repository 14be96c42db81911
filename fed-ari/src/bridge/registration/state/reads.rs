//! Applies what Asterisk stores, whether a single read, a check or a poll has found it.

use std::{mem, time::Duration};

use fed_core::ids::ContactUri;

use super::{
    device::{Claim, Hint, Meaning, State, Step, Stored},
    inherit::inheritance,
    io::{Effect, Listing, SOON, When},
};
use crate::{classic::Driver, client::Contact};

/// After its first read, an expiry can be set again for this long, because it has whole seconds.
const SAME_EXPIRY: Duration = Duration::from_secs(1).saturating_add(SOON);

/// A replica reports a move within this time, or the node loses its session.
const LONGEST_LAG: Duration = Duration::from_secs(10);

pub(super) fn listed(step: &mut Step<'_>, listing: &Listing) {
    let found = listing.contacts.iter();
    let found =
        Vec::from_iter(found.filter_map(|contact| Some((ContactUri::new(contact.uri.as_str()).ok()?, contact))));
    if step.device.is_granted {
        return step.check(When::Soon);
    }
    if step.map.session.is_none() {
        step.pause::<()>(When::Soon);
    } else if listing.is_check {
        step.device.is_paused = false;
        if !step.device.is_busy() && mem::take(&mut step.device.in_doubt) {
            step.check(When::Later);
        }
    }
    let mut uris = Vec::from_iter(found.iter().map(|(uri, _)| uri.clone()));
    uris.extend(step.map.local.iter().map(|binding| binding.value.contact.clone()));
    uris.extend(step.device.contacts.iter().map(|contact| contact.uri.clone()));
    uris.retain(|uri| listing.is_check || Driver::of_contact(uri.as_str()).is_none());
    uris.sort_unstable();
    uris.dedup();
    for uri in &uris {
        let known = step.device.find(uri);
        let is_outdated = known.is_some_and(|contact| contact.updated >= listing.started);
        let is_new = known.is_none_or(|contact| contact.state == State::Absent);
        let found = found.iter().find(|(other, _)| other == uri).map(|(_, found)| *found);
        if is_outdated || step.device.running.as_ref().is_some_and(|job| job.0 == *uri) {
            // Where the two disagree, an event may be missing.
            step.contact(uri).needs_read |= is_new == found.is_some();
        } else {
            let contact = step.contact(uri);
            contact.needs_read = false;
            let hint = contact.hint.take();
            // Its event may have waited for a quorum, so the rivals are asked.
            apply(step, uri, found, hint, Claim::Standing);
        }
        let (map, contact) = (step.map, step.contact(uri));
        let is_dated = found.is_some() && (is_new || listing.is_check);
        if let Some(after) = listing.after.filter(|_| is_dated) {
            contact.after = contact.after.or(Some(after.basis));
            // A poll did not list it. At the watermark it may have existed, unless the rivals left no room for it.
            let was_absent = !listing.is_check || !map.has_room(uri, 0) && !map.has_rival_since(after.basis);
            let is_newcomer = is_new && map.binding(uri).is_none() && was_absent;
            if let Some(stored) = contact.stored.as_mut().filter(|_| is_newcomer) {
                stored.absent = Some(after.at);
            }
        }
    }
}

/// Applies a read of one contact. `hint` arrived before the read began, and gives it `claim` if the read confirms it.
pub(super) fn apply(step: &mut Step<'_>, uri: &ContactUri, found: Option<&Contact>, hint: Option<Hint>, claim: Claim) {
    let Some(found) = found else { return absent(step, uri) };
    let (now, revision) = (step.now.instant, step.map.revision);
    let binding = step.map.live_binding(uri).filter(|_| !step.replica_lags());
    let contact = step.contact(uri);
    let (before, expiry) = (contact.stored, found.expires_unix_s);
    // Only a REGISTER changes the expiry. chan_sip and IAX2 have none, and report nothing but registrations.
    let is_renewed = before.is_some_and(|before| before.expiry != expiry);
    // A contact that a poll has found is reported later, when its tracking starts.
    let slack = |before: Stored| before.absent.map_or(SAME_EXPIRY, |_| Duration::ZERO);
    let inherited = inheritance(found);
    let register = hint.filter(|hint| match hint.meaning {
        _ if inherited.is_some() => false,
        _ if is_renewed || expiry.is_none() => true,
        Meaning::Creation => before.is_none_or(|before| hint.arrival.at <= before.since + slack(before)),
        // A read has overtaken the event of the REGISTER.
        Meaning::Unknown => {
            before.is_some_and(|before| before.is_renewal && hint.arrival.at <= before.since + SAME_EXPIRY)
        }
        meaning => meaning == Meaning::Refresh,
    });
    let stored = contact.stored.insert(before.filter(|_| !is_renewed).unwrap_or(Stored {
        expiry,
        since: now,
        is_renewal: is_renewed,
        registered: None,
        absent: None,
        inherited,
    }));
    if let Some(Hint { arrival, .. }) = register {
        stored.registered = stored.registered.max(Some(arrival.at));
        contact.after = contact.after.max(Some(arrival.basis));
    }
    if register.is_some() || is_renewed {
        (contact.wins, contact.held) = (0, None);
    }
    // The map keeps a detail that a bind omits.
    let differs = |new: &Option<String>, old| new.is_some() && new != old;
    contact.state = match (contact.state, binding) {
        (_, Some(old)) if differs(&found.user_agent, &old.user_agent) || differs(&found.path, &old.path) => {
            State::Unbound(Claim::Standing)
        }
        (State::Bound(since), _) => State::Bound(since),
        (_, Some(_)) => State::Bound(revision),
        // A refresh causes no read, so its hint can be much older than the move.
        (state @ State::Unbound(Claim::Superseded(since)), _)
            if register.is_some_and(|hint| hint.arrival.at + LONGEST_LAG < since) =>
        {
            state
        }
        _ if register.is_some() => State::Unbound(claim),
        (State::Unbound(claim), _) if !is_renewed => State::Unbound(claim),
        _ => State::Unbound(Claim::Standing),
    };
    contact.details =
        matches!(contact.state, State::Unbound(_)).then(|| Box::new((found.user_agent.clone(), found.path.clone())));
    (contact.updated, contact.removal) = (now, None);
}

pub(super) fn absent(step: &mut Step<'_>, uri: &ContactUri) {
    let (now, in_doubt, is_visible) = (step.now.instant, step.device.in_doubt, step.map.binding(uri).is_some());
    let contact = step.contact(uri);
    let before = contact.state;
    let may_be_bound = match before {
        State::Absent => is_visible,
        State::Unbound(_) => is_visible || in_doubt,
        State::Bound(_) | State::Gone => true,
    };
    contact.state = if may_be_bound { State::Gone } else { State::Absent };
    (contact.stored, contact.after, contact.details, contact.held) = (None, None, None, None);
    (contact.updated, contact.wins, contact.is_restored) = (now, 0, false);
    contact.was_bound = false;
    if matches!(before, State::Unbound(_)) {
        step.effects.push(Effect::RerouteCalls);
    }
}
