//! Applies the outcome of a device's job.

use fed_core::{command::Reply, ids::ContactUri};

use super::{
    device::{Claim, Hint, Meaning, Stage, State, Step},
    io::{Arrival, Effect, Failure, Outcome, When},
    plan::Progress,
    reads,
};
use crate::client::{Contact, Ended, has_run_out};

pub(super) fn finish(step: &mut Step<'_>, outcome: Outcome) -> Option<(ContactUri, Progress)> {
    let (uri, stage) = *step.device.running.take()?;
    let progress = progress(step, &uri, stage, outcome)?;
    Some((uri, progress))
}

fn progress(step: &mut Step<'_>, uri: &ContactUri, stage: Stage, outcome: Outcome) -> Option<Progress> {
    let retry = match outcome {
        Outcome::Failed(Failure::Refused) => When::Later,
        _ => When::Soon,
    };
    match (stage, outcome) {
        (Stage::Read(hint, inquiry), Outcome::Read(fields)) => {
            let fields = fields.filter(|fields| !has_run_out(fields));
            let found = fields
                .as_ref()
                .map(|fields| Contact::from_fields(step.map.id.as_str(), uri.as_str(), fields));
            // The events lag behind the phone, so that of the successor may be just as late.
            if found.is_none() && hint.is_some_and(|hint| hint.meaning == Meaning::Creation) {
                step.check(When::Now);
            }
            reads::apply(step, uri, found.as_ref(), hint, Claim::Fresh);
            Some(Progress::Read(inquiry, fields))
        }
        (Stage::Read(hint, _), _) => {
            let contact = step.contact(uri);
            (contact.hint, contact.needs_read) = (contact.hint.or(hint), true);
            step.pause(retry)
        }
        (Stage::Survey, Outcome::Surveyed(Some((listing, aor)))) => {
            reads::listed(step, &listing);
            Some(Progress::Surveyed(aor))
        }
        (Stage::Place(source, _), Outcome::Read(Some(fields))) => {
            let found = Contact::from_fields(step.map.id.as_str(), uri.as_str(), &fields);
            reads::apply(step, uri, Some(&found), None, Claim::Standing);
            step.contact(uri).taken = Some(source);
            None
        }
        (Stage::Survey | Stage::Place(..), _) => {
            step.device.takeover_failed = true;
            step.contact(uri).is_restored = false;
            None
        }
        (stage @ (Stage::Bind(_) | Stage::Unbind | Stage::Retire), outcome) => proposed(step, uri, &stage, outcome),
        // Without a quorum the local replica decides, if it has this node's own proposals.
        (Stage::Sync, Outcome::Failed(_)) if step.replica_lags() => step.pause(When::Now),
        (Stage::Sync, _) => Some(Progress::Synced),
        (Stage::Ask(revision), Outcome::Answers(answers)) => Some(Progress::Asked((revision, answers))),
        (Stage::Expire(arrival), Outcome::Written(true)) => Some(Progress::Next(Stage::Purge(arrival))),
        (Stage::Expire(arrival), Outcome::Written(false)) => {
            let contact = step.contact(uri);
            // Nothing was written, so an event is the phone's.
            if contact.hint.is_some() {
                (contact.removal, contact.needs_read) = (None, true);
                return None;
            }
            let Some(removal) = contact.removal.as_mut() else {
                return step.pause(When::Now);
            };
            removal.writes = removal.writes.saturating_sub(1);
            Some(Progress::Next(Stage::Delete(arrival, removal.backup.clone())))
        }
        (Stage::Purge(_) | Stage::Delete(..), Outcome::Ended(Ended::Gone)) => {
            reads::absent(step, uri);
            None
        }
        (Stage::Purge(_) | Stage::Delete(..), Outcome::Ended(Ended::NotThere)) => {
            let contact = step.contact(uri);
            (contact.removal, contact.needs_read) = (None, true);
            None
        }
        // If refresh events are disabled, this is the only sign of the REGISTER.
        (Stage::Purge(arrival) | Stage::Delete(arrival, _), Outcome::Ended(Ended::Renewed)) => {
            registered(step, uri, arrival)
        }
        (Stage::Restore(arrival, _), Outcome::Written(true)) => registered(step, uri, arrival),
        (Stage::Restore(..), Outcome::Written(false)) => {
            step.contact(uri).is_restored = false;
            None
        }
        // The write may have taken effect, so its events are still counted.
        _ => {
            step.effects.push(Effect::RerouteCalls);
            step.pause(retry)
        }
    }
}

/// Notes a REGISTER that has no event of its own.
fn registered(step: &mut Step<'_>, uri: &ContactUri, arrival: Arrival) -> Option<Progress> {
    let (contact, meaning) = (step.contact(uri), Meaning::Refresh);
    let later = contact.hint.filter(|hint| hint.arrival.at > arrival.at);
    let arrival = later.map_or(arrival, |hint| hint.arrival);
    (contact.hint, contact.needs_read) = (Some(Hint { meaning, arrival }), true);
    None
}

fn proposed(step: &mut Step<'_>, uri: &ContactUri, stage: &Stage, outcome: Outcome) -> Option<Progress> {
    let contact = step.contact(uri);
    let is_first = contact.state == State::Unbound(Claim::Fresh);
    if is_first {
        contact.state = State::Unbound(Claim::Standing);
    }
    let Outcome::Committed(proposed) = outcome else {
        step.device.in_doubt = true;
        return step.pause(if is_first { When::Now } else { When::Soon });
    };
    contact.wins += u8::from(!is_first && matches!(stage, Stage::Bind(Some(_))));
    step.device.committed = proposed.revision;
    match (stage, proposed.reply) {
        (Stage::Unbind, _) => step.contact(uri).state = State::Absent,
        (Stage::Retire, Reply::Bound { .. }) => step.contact(uri).state = State::Gone,
        (_, Reply::Bound { superseded, .. }) => {
            let contact = step.contact(uri);
            (contact.state, contact.details) = (State::Bound(proposed.revision), None);
            // The map drops the oldest binding, which need not be the contact that the registrar has replaced.
            for displaced in superseded.iter().filter(|binding| binding.node == step.map.node) {
                let contact = step.contact(&displaced.contact);
                contact.state = match contact.state {
                    State::Gone => State::Absent,
                    _ => State::Unbound(Claim::Standing),
                };
            }
        }
        (_, Reply::BindingRefused { .. }) => {}
        // The session has ended, or the device was deleted.
        _ => return step.pause(When::Soon),
    }
    None
}
