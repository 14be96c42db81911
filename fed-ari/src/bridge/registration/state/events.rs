//! Transitions for events from Asterisk, the map and other writers. None of them binds or deletes anything.

use fed_core::ids::ContactUri;

use super::{
    device::{Claim, Hint, Meaning, State, Step},
    io::{Effect, Event, SOON, When},
};
use crate::client::ContactStatus::{Created, NonQualified, Removed};

pub(super) fn contact_changed(step: &mut Step<'_>, uri: &ContactUri, event: Event) {
    let (now, status, timestamp, arrival) = (step.now.instant, event.status, event.timestamp, event.arrival);
    let is_in_use = step.map.binding(uri).is_some() || step.device.running.as_ref().is_some_and(|job| job.0 == *uri);
    let contact = step.contact(uri);
    let last = contact.last_event;
    let copied = last.filter(|last| timestamp.is_some() && (last.0, last.1) == (status, timestamp));
    // Asterisk reports a qualify only if it changes the status, and a write with the status that the contact has.
    let mut meaning = match (copied, last.map(|last| last.0), status) {
        (Some((.., meaning)), ..) => meaning,
        (_, _, Removed) => Meaning::NoRegister,
        (_, Some(before), _) if before == status => Meaning::Refresh,
        (_, Some(Removed), _) | (_, _, Created | NonQualified) => Meaning::Creation,
        (_, None, _) => Meaning::Unknown,
        _ => Meaning::NoRegister,
    };
    if meaning == Meaning::Creation && copied.is_none() && std::mem::take(&mut contact.is_restored) {
        meaning = Meaning::NoRegister;
    }
    contact.last_event = Some((status, timestamp, meaning));

    let is_echo = contact.removal.as_mut().is_some_and(|removal| match meaning {
        _ if status == Removed => removal.removed(copied.is_some(), now),
        Meaning::NoRegister => true,
        _ => removal.written(arrival, copied.is_some()) && meaning == Meaning::Refresh,
    });
    if copied.is_some() || meaning == Meaning::NoRegister && status != Removed {
        return;
    }
    let is_unread =
        contact.state == State::Absent && contact.hint.is_some_and(|hint| hint.meaning == Meaning::Creation);
    contact.hint = (status != Removed).then_some(Hint { meaning, arrival });
    (contact.updated, contact.held) = (now, None);
    // A refresh costs nothing, once the contact's interval is known.
    let is_dated = contact.stored.is_some_and(|stored| stored.registered.is_some());
    contact.needs_read |=
        !(is_echo || meaning == Meaning::Refresh && is_dated && matches!(contact.state, State::Bound(_)));
    // Under overload, a read for each contact that came and went would make the backlog grow without limit.
    if status == Removed && is_unread && !is_in_use && contact.removal.is_none() {
        contact.needs_read = false;
        step.check(When::Later);
    }
    step.device.is_paused = false;
}

/// Compares the contacts with the local replica, which can be ahead of the map's reports.
pub(super) fn follow_map(step: &mut Step<'_>) {
    for contact in &mut step.device.contacts {
        contact.was_bound |= step.map.binding(&contact.uri).is_some();
        contact
            .taken
            .take_if(|_| step.map.heritable().all(|source| source.value.contact != contact.uri));
    }
    if step.map.session.is_none() {
        return;
    }
    let lags = step.replica_lags();
    for contact in &mut step.device.contacts {
        match (contact.state, step.map.binding(&contact.uri)) {
            (State::Gone, None) if !lags => contact.state = State::Absent,
            (State::Bound(since), _) if step.map.revision < since => {}
            (State::Bound(_), None) => {
                (contact.state, contact.held) = (State::Unbound(Claim::Missing), Some(step.now.instant + SOON));
            }
            (State::Bound(_), Some(binding)) if Some(binding.session) != step.map.session => {
                contact.state = State::Unbound(Claim::Standing);
            }
            _ => {}
        }
    }
}

pub(super) fn superseded(step: &mut Step<'_>, uri: &ContactUri) {
    let is_unknown = step.device.find(uri).is_none();
    let (now, is_bound) = (step.now.instant, step.map.binding(uri).is_some());
    let contact = step.contact(uri);
    match contact.state {
        State::Absent | State::Gone if !is_unknown => step.effects.push(Effect::RerouteCalls),
        State::Absent | State::Unbound(Claim::Missing) if !is_bound => {
            (contact.state, contact.held) = (State::Unbound(Claim::Superseded(now)), None);
        }
        _ => {}
    }
    step.device.is_paused = false;
}

pub(super) fn released(step: &mut Step<'_>, restored: &[ContactUri]) {
    let now = step.now.instant;
    step.device.is_granted = false;
    for uri in restored {
        let contact = step.contact(uri);
        let reported = contact.hint.take_if(|hint| hint.meaning == Meaning::Creation);
        (contact.is_restored, contact.needs_read, contact.updated) = (reported.is_none(), true, now);
    }
}
