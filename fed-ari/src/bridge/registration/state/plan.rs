//! Chooses a device's next request from its state.

use std::{cmp::Ordering, time::Duration};

use fed_core::{
    command::Command,
    ids::{ContactUri, Revision},
    records::{Binding, Record},
};

use super::{
    device::{Claim, ContactState, Inquiry, Stage, State, Step},
    inherit,
    io::{Action, Arrival, Effect, Job, SOON, When},
    order::{Answer, order},
    removal::{Removal, Verdict},
};
use crate::{client::Fields, runtime::floating::Hold};

/// How long a contact that may be stale waits for the node with the newer binding to return.
const RIVAL_RETURNS_WITHIN: Duration = Duration::from_mins(5);

/// Ends a cycle among three contacts whose evidence is of different kinds.
const MAX_WINS: u8 = 8;

/// What the job that has just ended achieved for its contact. It is lost if anything else comes first.
pub(super) enum Progress {
    Synced,
    Asked(Inquiry),
    Read(Option<Inquiry>, Option<Fields>),
    /// With the aor.
    Surveyed(Fields),
    /// A deletion continues in any case.
    Next(Stage),
}

pub(super) fn start_next(step: &mut Step<'_>, progress: Option<(ContactUri, Progress)>) {
    if step.device.is_busy() {
        return;
    }
    let next = match progress {
        Some((uri, Progress::Next(stage))) => Some((uri, stage)),
        progress => choose(step, progress),
    };
    if let Some((uri, mut stage)) = next
        && let Some(action) = start(step, &uri, &mut stage)
    {
        let contact = step.contact(&uri);
        let registered = contact.stored.and_then(|stored| stored.registered);
        let since = registered
            .filter(|_| contact.state == State::Unbound(Claim::Fresh))
            .unwrap_or(contact.updated);
        let is_urgent = matches!(
            stage,
            Stage::Read(Some(_), None) | Stage::Restore(..) | Stage::Place(..)
        );
        step.device.running = Some(Box::new((uri.clone(), stage)));
        step.effects.push(Effect::Run(Job {
            uri,
            action,
            since,
            is_urgent,
        }));
    } else if step.device.reservations > 0 {
        (step.device.reservations, step.device.is_granted) = (step.device.reservations - 1, true);
        step.effects.push(Effect::Grant);
    }
}

/// A takeover comes first, then reads, restores, binds from the newest contact to the oldest, and unbinds.
fn choose(step: &mut Step<'_>, mut progress: Option<(ContactUri, Progress)>) -> Option<(ContactUri, Stage)> {
    if let Some(next) = inherit::next(step, &mut progress) {
        return Some(next);
    }
    let (map, now) = (step.map, step.now.instant);
    let ended = inherit::ended(step, |uri| map.can_replace(uri, neighbours(step, uri).count()));
    let contacts = &step.device.contacts;
    let is_settled = |c: &ContactState| !c.needs_read && matches!(c.state, State::Absent | State::Bound(_));
    let verdict = |c: &ContactState| c.removal.as_ref().map_or(Verdict::NothingLost, |r| r.verdict(now));
    if step.device.is_paused
        || ended.is_none()
            && contacts
                .iter()
                .all(|c| is_settled(c) && matches!(verdict(c), Verdict::NothingLost))
    {
        return None;
    } else if map.session.is_none() {
        return step.pause(When::Now);
    } else if map.max_contacts.is_none() {
        // Not a device of the federation. Adding the device triggers a check.
        step.device.contacts.clear();
        return None;
    }
    if let Some(contact) = contacts.iter().find(|contact| contact.needs_read) {
        return Some((contact.uri.clone(), Stage::Read(None, None)));
    }
    let mut progress_of = |uri: &ContactUri| progress.take_if(|last| last.0 == *uri).map(|last| last.1);
    for contact in contacts {
        let uri = contact.uri.clone();
        match (verdict(contact), &contact.removal) {
            (Verdict::Discarded(register), Some(removal)) if matches!(progress_of(&uri), Some(Progress::Read(..))) => {
                return Some((uri, Stage::Restore(register, renewed(removal, register))));
            }
            (Verdict::Discarded(_), _) => return Some((uri, Stage::Read(None, None))),
            (Verdict::Undecided, _) => step.effects.push(Effect::Check(When::Soon)),
            (Verdict::NothingLost, _) => {}
        }
    }
    // An unbind makes room, but must not leave a device that has only changed its contact without a binding.
    let gone = contacts.iter().find(|contact| contact.state == State::Gone);
    let gone = gone.map(|contact| (contact.uri.clone(), Stage::Unbind));
    if gone.is_some()
        && map.max_contacts > Some(1)
        && (map.rivals().count() + map.local.len() > 1 || step.replica_lags())
    {
        return gone;
    }
    let mut unbound = Vec::from_iter(contacts.iter().filter_map(|contact| {
        let State::Unbound(claim) = contact.state else {
            return None;
        };
        let stored = contact.stored.map(|stored| (stored.registered, stored.expiry));
        Some((map.binding(&contact.uri).is_some(), stored, contact.uri.clone(), claim))
    }));
    unbound.sort_unstable_by_key(|(is_bound, stored, ..)| std::cmp::Reverse((*is_bound, *stored)));
    for (.., uri, claim) in unbound {
        if let Some(stage) = for_unbound(step, &uri, claim, progress_of(&uri)) {
            return Some((uri, stage));
        }
    }
    match ended.filter(|_| gone.is_none() && !step.device.is_paused) {
        Some(_) if step.device.in_doubt => step.pause(When::Now),
        Some(uri) if step.replica_lags() => Some((uri.clone(), Stage::Sync)),
        Some(uri) => Some((uri.clone(), Stage::Retire)),
        None => gone.filter(|_| !step.device.is_paused),
    }
}

/// The bindings at this node, other than of `uri`, whose contacts are still there.
fn neighbours<'a>(step: &'a Step<'_>, uri: &'a ContactUri) -> impl Iterator<Item = &'a Record<Binding>> {
    let is_gone = |uri| {
        step.device
            .find(uri)
            .is_some_and(|c| matches!(c.state, State::Gone | State::Absent))
    };
    step.map
        .local
        .iter()
        .filter(move |b| b.value.contact != *uri && !is_gone(&b.value.contact))
}

fn for_unbound(step: &mut Step<'_>, uri: &ContactUri, claim: Claim, progress: Option<Progress>) -> Option<Stage> {
    let (map, now, contact) = (step.map, step.now.instant, step.device.find(uri)?);
    let (kept, after, stored) = (neighbours(step, uri).count(), contact.after, contact.stored);
    let superseded = match claim {
        Claim::Superseded(since) => Some(since),
        _ => None,
    };
    let is_newest =
        |after: &Revision| !map.has_rival_since(*after) && neighbours(step, uri).all(|b| b.created <= *after);
    let (hold, is_obsolete) = (map.hold(uri), inherit::is_obsolete(map, contact));
    let source = map
        .elsewhere(uri)
        .filter(|_| matches!(hold, Hold::Held(_)) && map.can_replace(uri, kept));
    if matches!(hold, Hold::Unknown) || matches!(hold, Hold::Away) && map.binding(uri).is_some() {
        // The next holder inherits the binding, which this node does not confirm.
        return None;
    } else if claim == Claim::Fresh && !is_obsolete && after.is_some_and(|after| is_newest(&after)) {
        return Some(Stage::Bind(after));
    } else if step.device.in_doubt {
        return step.pause(When::Now);
    } else if contact.held.is_some_and(|until| now < until) && (claim != Claim::Missing || map.has_room(uri, kept)) {
        step.check(When::Soon);
        return None;
    } else if step.replica_lags() {
        return Some(Stage::Sync);
    } else if let Some(source) = source {
        return map.may_take(source).then_some(Stage::Bind(None));
    } else if map.live_binding(uri).is_some() || map.binding(uri).is_some() && map.has_room(uri, kept) {
        return Some(Stage::Bind(None));
    } else if map.has_room(uri, kept) && !is_obsolete {
        // The map protects only live bindings, and after a power cut nodes return in any order.
        let undated = stored
            .filter(|stored| stored.registered.is_none())
            .map(|stored| stored.since);
        let may_have_left =
            map.would_displace_newer(uri, kept, after.unwrap_or_default()) && (after.is_some() || superseded.is_some());
        if may_have_left
            && superseded
                .or(undated)
                .is_some_and(|since| now < since + RIVAL_RETURNS_WITHIN)
        {
            step.check(When::Later);
            return None;
        } else if may_have_left || superseded.is_none() {
            return Some(if contact.details.is_some() {
                Stage::Bind(None)
            } else {
                Stage::Read(None, None)
            });
        }
    }
    let has_lost = is_obsolete || stored.is_some_and(|stored| stored.inherited.is_some());
    let ((_, answers), fields) = match progress {
        Some(Progress::Read(Some(inquiry), Some(fields))) if !map.has_rival_since(inquiry.0) => (inquiry, fields),
        Some(Progress::Asked(inquiry)) if !map.has_rival_since(inquiry.0) => {
            return Some(Stage::Read(None, Some(inquiry)));
        }
        Some(Progress::Synced) if map.rivals().count() > 0 && !has_lost => return Some(Stage::Ask(map.revision)),
        Some(Progress::Synced) => return Some(Stage::Read(None, Some((map.revision, Default::default())))),
        _ => return Some(Stage::Sync),
    };
    let against = |rival: &Record<Binding>| {
        let (node, theirs, user_agent) = (&rival.value.node, &rival.value.contact, &rival.value.user_agent);
        let here = || Answer {
            asked: now,
            round_trip: Duration::ZERO,
            evidence: step.device.evidence(theirs, step.now),
        };
        let answer = answers.get(&(*node, theirs.clone())).copied();
        let answer = answer.or_else(|| (*node == map.node).then(here));
        if let Some(answer) = &answer
            && let Some(ordering) = inherit::order(contact, contact.evidence(answer.asked, step.now), answer)
        {
            return if *node == map.node { Ordering::Greater } else { ordering };
        }
        let is_same_agent = contact.details.as_ref().is_some_and(|details| details.0 == *user_agent);
        let by_evidence = answer.map_or(Ordering::Equal, |answer| {
            let ours = contact.evidence(answer.asked, step.now);
            order(ours, &answer, is_same_agent, claim == Claim::Standing)
        });
        // Without evidence, a contact is later than the bindings that were in the map before it appeared.
        let has_appeared_later = superseded.is_none() && after >= Some(rival.created);
        by_evidence.then(has_appeared_later.cmp(&false))
    };
    // A URI has one place. Otherwise it is enough to be later than one of those that fill the limit.
    let ordering = match map.rivals().find(|rival| rival.value.contact == *uri) {
        _ if has_lost => Ordering::Less,
        Some(same) => against(same),
        None => map
            .rivals()
            .chain(neighbours(step, uri))
            .map(against)
            .max()
            .unwrap_or(Ordering::Less),
    };
    let is_recent = stored.is_some_and(|stored| now < stored.registered.unwrap_or(stored.since) + SOON);
    let contact = step.contact(uri);
    if contact.wins < MAX_WINS && ordering.is_gt() {
        Some(Stage::Bind(Some(map.revision)))
    } else if ordering.is_eq() && is_recent {
        // Its event, or the rival's, may be on the way.
        contact.held = Some(now + SOON);
        step.check(When::Soon);
        None
    } else {
        let registered = stored.map_or(now, |stored| stored.registered.unwrap_or(stored.since));
        // Asterisk reports a polled contact as new when it first loads it, which the read just now may have caused.
        let awaits_creation = contact.last_event.is_none() && stored.is_some_and(|stored| stored.absent.is_some());
        contact.removal = Some(Box::new(Removal::new(fields, registered, awaits_creation)));
        let basis = map.revision;
        Some(Stage::Expire(Arrival { basis, at: now }))
    }
}

/// The backup of a contact, with the expiry that the discarded REGISTER gave it if the phone kept its interval.
fn renewed(removal: &Removal, register: Arrival) -> Fields {
    let (mut fields, later) = (
        removal.backup.clone(),
        register.at.saturating_duration_since(removal.registered),
    );
    for (_, value) in fields.0.iter_mut().filter(|(name, _)| name == "expiration_time") {
        if let Ok(expiry) = value.parse::<u64>() {
            *value = expiry
                .saturating_add((later + Duration::from_millis(500)).as_secs())
                .to_string();
        }
    }
    fields
}

fn start(step: &mut Step<'_>, uri: &ContactUri, stage: &mut Stage) -> Option<Action> {
    let (map, contact) = (step.map, step.contact(uri));
    let (device, node) = (map.id.clone(), map.node);
    Some(match stage {
        Stage::Read(hint, _) => {
            (*hint, contact.needs_read) = (contact.hint.take(), false);
            Action::ReadContact
        }
        Stage::Bind(_) | Stage::Retire => {
            let (user_agent, path) = contact.details.as_deref().cloned().unwrap_or_default();
            Action::Propose(Box::new(Command::Bind {
                device,
                contact: uri.clone(),
                node,
                session: map.session?,
                basis: if let Stage::Bind(basis) = stage { *basis } else { None },
                user_agent,
                path,
            }))
        }
        Stage::Unbind => Action::Propose(Box::new(Command::Unbind {
            device,
            contact: uri.clone(),
            node,
        })),
        Stage::Survey => Action::Survey,
        Stage::Place(_, fields) => Action::PlaceContact(fields.clone()),
        Stage::Sync => Action::SyncReplica,
        Stage::Ask(_) => Action::AskPeers(map.rivals().map(|b| (b.value.node, b.value.contact.clone())).collect()),
        Stage::Expire(_) => Action::ExpireContact,
        Stage::Purge(_) => Action::PurgeContact,
        Stage::Delete(_, fields) => Action::DeleteContact(fields.clone()),
        Stage::Restore(_, fields) => {
            (contact.removal, contact.is_restored) = (None, true);
            Action::RestoreContact(fields.clone())
        }
    })
}
