//! Runs a device's tasks: the action each stage starts, and the stage that follows from its outcome.

use std::time::Duration;

use fed_core::{
    command::{Command, Reply},
    ids::Revision,
};

use super::{
    device::{Details, Stage, State, Step, Task},
    echo::Echo,
    io::{Action, Arrival, Effect, Failure, Job, Outcome, When},
};
use crate::client::{Contact, Ended, has_run_out};

/// A registration this recent may have been superseded by an older one: a proposal made behind a partition is retried
/// for five seconds and commits when the partition heals.
const CONTESTED: Duration = Duration::from_secs(10);

/// Starts the first waiting task that has something to do, unless one is running.
pub(super) fn start_next(step: &mut Step<'_>) {
    while !step.device.is_busy() {
        let Some(task) = step.device.waiting.pop_front() else {
            return step.device.waiting.shrink_to_fit();
        };
        if let Some(action) = start(step, &task) {
            let (uri, since) = (task.uri.clone(), task.since);
            step.effects.push(Effect::Run(Job { uri, action, since }));
            step.device.running = Some(Box::new(task));
        }
    }
}

fn start(step: &mut Step<'_>, task: &Task) -> Option<Action> {
    let (map, now, uri) = (step.map, step.now, &task.uri);
    match &task.stage {
        Stage::Confirm(..) => Some(Action::ReadContact),
        Stage::Restore(_, fields) => {
            step.contact(uri).echoes.expect(Echo::Up, now);
            Some(Action::RestoreContact(fields.clone()))
        }
        Stage::Bind(arrival) => start_bind(step, task, *arrival),
        Stage::ReadDetails => (step.contact(uri).state != State::Removed).then_some(Action::ReadContact),
        Stage::BindDetails(details) => bind(step, task, None, details.clone()),
        Stage::BindListed { basis, details, .. } => bind(step, task, *basis, details.clone()),
        // An unbind must not overtake a deferred bind.
        Stage::Unbind if map.session.is_none() || step.device.has_deferred() => check(step, When::Now),
        Stage::Unbind => Some(Action::Propose(Box::new(Command::Unbind {
            device: map.id.clone(),
            contact: uri.clone(),
            node: map.node,
        }))),
        Stage::Evict => may_evict(step, task).then_some(Action::SyncReplica),
        Stage::Contest(_) => may_evict(step, task).then(|| Action::AskPeers(map.rivals())),
        Stage::Backup => may_evict(step, task).then_some(Action::ReadContact),
        Stage::Expire(_, fields) => may_evict(step, task).then(|| {
            step.contact(uri).echoes.expect_deletion(fields, now);
            Action::ExpireContact
        }),
        Stage::Purge(_) => Some(Action::PurgeContact),
        Stage::Delete(_, fields) => Some(Action::DeleteContact(fields.clone())),
    }
}

fn start_bind(step: &mut Step<'_>, task: &Task, Arrival { basis, at }: Arrival) -> Option<Action> {
    let map = step.map;
    if map.live_binding(&task.uri).is_some() && !step.replica_lags() {
        // A refresh.
        return end(step, task, State::Bound);
    }
    // If a listing overtook the event, the contact may have been bound already, and the phone may have moved on.
    if map.session.is_none() || step.device.was_listed_after(at) {
        return defer(step, task, basis);
    }
    // Ignore an endpoint that is not a device of the federation. Adding the device triggers a check.
    map.max_contacts?;
    bind(step, task, (!map.has_rival_since(basis)).then_some(basis), (None, None))
}

fn bind(step: &mut Step<'_>, task: &Task, basis: Option<Revision>, (user_agent, path): Details) -> Option<Action> {
    let Some(session) = step.map.session else {
        return check(step, When::Now);
    };
    Some(Action::Propose(Box::new(Command::Bind {
        device: step.map.id.clone(),
        contact: task.uri.clone(),
        node: step.map.node,
        session,
        basis,
        user_agent,
        path,
    })))
}

/// Guards every stage of an eviction up to its first write.
fn may_evict(step: &mut Step<'_>, task: &Task) -> bool {
    let state = step.contact(&task.uri).state;
    match state {
        State::Removed => step.effects.push(Effect::RerouteCalls),
        State::Deferred { .. } => {}
        _ if !step.is_current(task) => {}
        _ if step.map.session.is_none() => step.check(When::Now),
        _ => {
            step.set(task, State::Stale);
            return true;
        }
    }
    false
}

/// Applies the outcome of the running task. Its next stage runs before any other task.
pub(super) fn finish(step: &mut Step<'_>, outcome: Outcome) {
    let Some(task) = step.device.running.take() else { return };
    if let Some(stage) = next_stage(step, &task, outcome) {
        step.device.waiting.push_front(Task { stage, ..*task });
    }
}

fn next_stage(step: &mut Step<'_>, task: &Task, outcome: Outcome) -> Option<Stage> {
    let (map, uri) = (step.map, &task.uri);
    match (task.stage.clone(), outcome) {
        (Stage::Bind(_) | Stage::BindDetails(_) | Stage::BindListed { .. } | Stage::Unbind, outcome) => {
            proposed(step, task, outcome)
        }

        (Stage::Confirm(arrival, _), Outcome::Read(Some(fields))) if !has_run_out(&fields) => {
            // The contact has returned, so its refreshes need no read. A removal during this task still counts.
            step.contact(uri).removed.take_if(|removed| *removed < task.since);
            Some(Stage::Bind(arrival))
        }
        (Stage::Confirm(arrival, Some(backup)), _) => Some(Stage::Restore(arrival, backup)),
        (Stage::Confirm(..), Outcome::Read(_)) => end(step, task, State::Removed),
        (Stage::Confirm(arrival, None), _) => defer(step, task, arrival.basis),
        (Stage::Restore(arrival, _), Outcome::Written(true)) => {
            // The write bypassed the registrar, which may have accepted another contact meanwhile.
            step.check(When::Soon);
            Some(Stage::Bind(arrival))
        }
        (Stage::Restore(arrival, _), _) => {
            step.contact(uri).echoes.cancel(Echo::Up);
            defer(step, task, arrival.basis)
        }

        (Stage::ReadDetails, Outcome::Read(Some(fields))) => {
            let Contact { user_agent, path, .. } = Contact::from_fields(map.id.as_str(), uri.as_str(), &fields);
            // Details must never recreate a binding that has been superseded.
            let evicts = |other: &Task| other.uri == *uri && matches!(other.stage, Stage::Evict);
            let bound = (map.binding(uri).is_some() || step.replica_lags()) && !step.device.waiting.iter().any(evicts);
            (bound && (user_agent.is_some() || path.is_some())).then_some(Stage::BindDetails((user_agent, path)))
        }
        // Do not unbind yet: another contact may have replaced it, and has to be bound first.
        (Stage::ReadDetails, Outcome::Read(None)) => check(step, When::Now),
        (Stage::ReadDetails, _) => check(step, When::Later),

        (Stage::Evict, Outcome::Failed(_)) if step.replica_lags() => check(step, When::Now),
        (Stage::Evict, _) if map.binding(uri).is_some() => end(step, task, State::Bound),
        (Stage::Evict, _) => Some(match step.device.registered(uri) {
            Some(at) if step.now <= at + CONTESTED && !map.rivals().is_empty() => Stage::Contest(Arrival {
                basis: map.revision,
                at,
            }),
            _ => Stage::Backup,
        }),
        (Stage::Contest(arrival), Outcome::Ages(ages)) if map.order(Some(arrival.at), &ages).is_gt() => {
            defer(step, task, arrival.basis)
        }
        // The answer is about a binding that has been replaced since.
        (Stage::Contest(arrival), _) if map.has_rival_since(arrival.basis) => Some(Stage::Evict),
        (Stage::Contest(_), _) => Some(Stage::Backup),
        (Stage::Backup, Outcome::Read(Some(fields))) => {
            let (basis, at) = (map.revision, step.now);
            Some(Stage::Expire(Arrival { basis, at }, fields))
        }
        (Stage::Backup, Outcome::Read(None)) => evicted(step, task),
        (Stage::Expire(arrival, _), Outcome::Written(true)) => Some(Stage::Purge(arrival)),
        (Stage::Expire(arrival, fields), Outcome::Written(false)) => {
            step.contact(uri).echoes.cancel(Echo::Up);
            Some(Stage::Delete(arrival, fields))
        }
        (Stage::Purge(arrival) | Stage::Delete(arrival, _), Outcome::Ended(ended)) => {
            deleted(step, task, arrival, ended)
        }
        (Stage::Backup | Stage::Expire(..) | Stage::Purge(_) | Stage::Delete(..), outcome) => {
            eviction_failed(step, task, &outcome)
        }
    }
}

fn proposed(step: &mut Step<'_>, task: &Task, outcome: Outcome) -> Option<Stage> {
    let Outcome::Committed(proposed) = outcome else {
        step.device.in_doubt = true;
        return match task.stage {
            Stage::Bind(arrival) => defer(step, task, arrival.basis),
            Stage::BindDetails(_) => check(step, When::Later),
            _ => check(step, When::Now),
        };
    };
    step.device.committed = proposed.revision;
    match (&task.stage, proposed.reply) {
        (Stage::Unbind | Stage::BindDetails(_), _) => None,
        (stage, Reply::Bound { .. }) => {
            step.set(task, State::Bound);
            matches!(stage, Stage::Bind(_)).then_some(Stage::ReadDetails)
        }
        (Stage::BindListed { evict: false, .. }, Reply::BindingRefused { .. }) => {
            step.set(task, State::Suspect { since: task.since });
            check(step, When::Later)
        }
        (_, Reply::BindingRefused { .. }) => {
            step.set(task, State::Stale);
            Some(Stage::Evict)
        }
        // The session has ended, or the device was deleted.
        (Stage::Bind(arrival), _) => defer(step, task, arrival.basis),
        _ => check(step, When::Later),
    }
}

fn deleted(step: &mut Step<'_>, task: &Task, arrival: Arrival, ended: Ended) -> Option<Stage> {
    if ended == Ended::Gone {
        return evicted(step, task);
    }
    // The bridge removed nothing, so there is nothing to restore.
    for other in step.device.waiting.iter_mut().filter(|other| other.uri == task.uri) {
        if let Stage::Confirm(_, backup) = &mut other.stage {
            *backup = None;
        }
    }
    let contact = step.contact(&task.uri);
    contact.echoes.cancel(Echo::Down);
    contact.echoes.backup = None;
    if ended == Ended::Renewed {
        // If refresh events are disabled, this is the only sign of the REGISTER.
        contact.registered = contact.registered.max(Some(arrival.at));
        return defer(step, task, arrival.basis);
    }
    contact.echoes.cancel(Echo::Up);
    evicted(step, task)
}

fn evicted(step: &mut Step<'_>, task: &Task) -> Option<Stage> {
    step.effects.push(Effect::RerouteCalls);
    end(step, task, State::Removed)
}

/// Leaves the retry to a check. The backup is kept, because the contact may have been expired.
fn eviction_failed(step: &mut Step<'_>, task: &Task, outcome: &Outcome) -> Option<Stage> {
    let failed = |how| matches!(outcome, Outcome::Failed(failure) if *failure == how);
    let echoes = &mut step.contact(&task.uri).echoes;
    if !matches!(task.stage, Stage::Backup) {
        echoes.cancel(Echo::Down);
    }
    // If in doubt, keep expecting the echo: mistaking it for a REGISTER would supersede the phone's real contact.
    if matches!(task.stage, Stage::Expire(..)) && !failed(Failure::Unknown) {
        echoes.cancel(Echo::Up);
    }
    step.effects.push(Effect::RerouteCalls);
    check(
        step,
        if failed(Failure::Refused) {
            When::Later
        } else {
            When::Soon
        },
    )
}

/// Ends the task with its contact in `state`.
fn end<T>(step: &mut Step<'_>, task: &Task, state: State) -> Option<T> {
    step.set(task, state);
    None
}

/// Ends the task and leaves the rest to a check.
fn check<T>(step: &mut Step<'_>, when: When) -> Option<T> {
    step.check(when);
    None
}

/// Ends the task and leaves binding its contact to a check.
fn defer<T>(step: &mut Step<'_>, task: &Task, basis: Revision) -> Option<T> {
    step.set(task, State::Deferred { basis });
    check(step, When::Now)
}
