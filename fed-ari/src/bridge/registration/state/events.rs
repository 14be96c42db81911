//! Transitions for events from Asterisk and the map.

use std::time::Instant;

use fed_core::ids::ContactUri;

use super::{
    device::{Stage, State, Step, TOMBSTONE},
    io::{Arrival, When},
};

pub(super) fn contact_up(step: &mut Step<'_>, uri: &ContactUri, arrival: Arrival) {
    let now = step.now;
    let contact = step.contact(uri);
    let Some(at) = contact.echoes.up(arrival.at) else {
        return;
    };
    let arrival = Arrival { at, ..arrival };
    contact.epoch += 1;
    contact.registered = contact.registered.max(Some(at));
    contact.set(State::Pending, now);
    let backup = contact.echoes.backup.clone();
    let stage = if backup.is_some() || contact.removed.is_some_and(|removed| now < removed + TOMBSTONE) {
        Stage::Confirm(arrival, backup)
    } else {
        Stage::Bind(arrival)
    };
    // A repeat replaces the last queued event, so that refreshes cannot grow the queue.
    step.device
        .waiting
        .pop_back_if(|last| last.uri == *uri && matches!(last.stage, Stage::Bind(_) | Stage::Confirm(_, None)));
    step.enqueue(uri, stage);
}

pub(super) fn contact_down(step: &mut Step<'_>, uri: &ContactUri, at: Instant) {
    let now = step.now;
    let contact = step.contact(uri);
    if !contact.echoes.down() {
        contact.epoch += 1;
        contact.set(State::Removed, now);
        if step.device.was_listed_after(at) {
            // The listing may have seen the contact return without an event, as it can after an aor update.
            step.check(When::Soon);
        }
        return step.enqueue(uri, Stage::Unbind);
    }
    (contact.removed, contact.updated) = (Some(now), now);
    if !matches!(contact.state, State::Stale | State::Removed) {
        // The phone came back during the deletion, so this removal may be the phone's after all.
        step.check(When::Soon);
    }
}

pub(super) fn superseded(step: &mut Step<'_>, uri: &ContactUri) {
    step.enqueue(uri, Stage::Evict);
}
