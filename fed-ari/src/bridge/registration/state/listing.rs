//! Reconciles a listing of a device's contacts with its bindings.

use std::{cmp::Ordering, mem, time::Duration};

use fed_core::ids::{ContactUri, Revision};

use super::{
    device::{Stage, State, Step},
    io::{Listing, SOON, When},
};
use crate::client::Contact;

/// How long a contact that may be stale waits for the node with the newer binding to return.
const RIVAL_RETURNS_WITHIN: Duration = Duration::from_mins(5);

pub(super) fn reconcile(step: &mut Step<'_>, listing: &Listing) {
    let (map, now) = (step.map, step.now);
    let found = listing.contacts.iter();
    let mut found: Vec<_> = found
        .filter_map(|contact| Some((ContactUri::new(contact.uri.as_str()).ok()?, contact)))
        .collect();
    let is_listed = |uri: &ContactUri| listing.contacts.iter().any(|contact| contact.uri == uri.as_str());

    // Events are processed during a check. Binding from an outdated listing would displace the newer contact.
    let mut newer = step
        .device
        .contacts
        .iter()
        .filter(|contact| contact.updated >= listing.started);
    let outdated = newer.any(|contact| is_listed(&contact.uri) == (contact.state == State::Removed));
    if outdated || step.device.is_busy() || step.device.committed > map.revision || map.session.is_none() {
        // A deferred registration cannot be called until a check succeeds.
        let urgent = outdated && step.device.has_deferred();
        return step.check(if urgent { When::Now } else { When::Soon });
    }
    if mem::take(&mut step.device.in_doubt) {
        step.check(When::Later);
    }
    let Some(max_contacts) = map.max_contacts else {
        return step.device.contacts.clear();
    };
    step.device.listed = Some(now);

    // Oldest first, because the last bind wins. There can be too many: the registrar adds a contact before it removes
    // the one replaced, and an Asterisk killed in between keeps both.
    found.sort_by_cached_key(|(uri, contact)| {
        (is_known(step, uri), step.device.registered(uri), contact.expires_unix_s)
    });
    let surplus = found.len().saturating_sub(max_contacts);
    for (index, (uri, contact)) in found.iter().enumerate() {
        let state = step.contact(uri).state;
        let (fits, known) = (index >= surplus, is_known(step, uri));
        // A check can overtake the map's report that it has superseded a binding.
        let just_unbound = state == State::Bound && !known && !listing.full;
        match state {
            State::Suspect { since } if listing.started < since + SOON => step.check(When::Soon),
            State::Suspect { .. } if fits => bind(step, uri, contact, listing, true),
            State::Suspect { .. } => step.enqueue(uri, Stage::Evict),
            // Its deletion has failed. A bind would displace its successor while that node is without a session.
            State::Stale if !known && map.is_bound_elsewhere() => step.enqueue(uri, Stage::Evict),
            _ if fits && (surplus == 0 || known) && !just_unbound => {
                let had_event = matches!(state, State::Deferred { .. } | State::Bound | State::Stale);
                bind(step, uri, contact, listing, had_event || listing.full);
            }
            _ => {
                step.contact(uri).set(State::Suspect { since: now }, now);
                step.check(When::Soon);
            }
        }
    }

    // Unbind last, so that a device that changed its contact is never without a binding.
    for binding in map.local.iter().filter(|binding| !is_listed(&binding.contact)) {
        step.enqueue(&binding.contact, Stage::Unbind);
    }
    for contact in &mut step.device.contacts {
        if !is_listed(&contact.uri) && contact.state != State::Removed {
            contact.set(State::Removed, now);
        }
    }
}

/// Whether a binding or an event vouches for the contact.
fn is_known(step: &mut Step<'_>, uri: &ContactUri) -> bool {
    step.map.binding(uri).is_some() || matches!(step.contact(uri).state, State::Deferred { .. })
}

fn bind(step: &mut Step<'_>, uri: &ContactUri, found: &Contact, listing: &Listing, evict: bool) {
    let (bound, now) = (step.map.live_binding(uri), step.now);
    if bound.is_some_and(|bound| bound.user_agent == found.user_agent && bound.path == found.path) {
        return step.contact(uri).set(State::Bound, now);
    }
    let (basis, details) = (
        basis(step, uri, listing),
        (found.user_agent.clone(), found.path.clone()),
    );
    let since = match step.contact(uri).state {
        State::Suspect { since } => since,
        _ => now,
    };
    if basis.is_none() && now < since + RIVAL_RETURNS_WITHIN && may_have_left(step, uri, listing) {
        step.contact(uri).set(State::Suspect { since }, now);
        return step.check(When::Later);
    }
    step.enqueue(uri, Stage::BindListed { basis, details, evict });
}

/// Whether the phone may have moved to a node that has yet to return from an outage. The map protects only live bindings.
fn may_have_left(step: &mut Step<'_>, uri: &ContactUri, listing: &Listing) -> bool {
    let is_listed = |uri: &ContactUri| listing.contacts.iter().any(|contact| contact.uri == uri.as_str());
    let kept = step
        .map
        .local
        .iter()
        .filter(|binding| is_listed(&binding.contact))
        .count();
    !is_known(step, uri)
        && listing
            .watermark
            .is_some_and(|at| step.map.would_displace_newer(uri, kept, at))
}

/// A bind with a basis supersedes bindings at other nodes. One without is refused if it would have to.
fn basis(step: &mut Step<'_>, uri: &ContactUri, listing: &Listing) -> Option<Revision> {
    let map = step.map;
    let contact = step.contact(uri);
    let began_after = match contact.state {
        State::Deferred { basis } => match map.order(contact.registered, &listing.ages) {
            Ordering::Greater => return Some(basis),
            Ordering::Less => None,
            Ordering::Equal => Some(basis),
        },
        // An older contact has taken the binding while this node had no session.
        State::Bound if map.binding(uri).is_none() && map.order(contact.registered, &listing.ages).is_gt() => {
            return Some(map.revision);
        }
        // A contact that was bound here may be older than the watermark.
        _ => listing.watermark.filter(|_| map.binding(uri).is_none()),
    };
    began_after.filter(|basis| !map.has_moved_since(*basis))
}
