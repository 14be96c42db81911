//! Call queues.

pub(crate) mod agent;
mod record;

pub use record::Queue;

use super::codes::Code;
use super::voicemail::{mailbox_of, with_mailbox};
use super::{AtEdges, Declaration, Permission};
use crate::call::service::Service;
use crate::call::{Decided, Destination, Follows, Origin, Planner};
use crate::kinds::Schema;
use crate::kinds::{RecordRef, UserOptions};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::Cause;

pub(crate) const PERMISSION: Permission = Permission::new("queue", 6);

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<Queue>(AtEdges::All)])
    .with_permissions(&[PERMISSION])
    .with_codes(&[
        Code::new("queue-login", "*45", Service::QueueLogin, Some(PERMISSION)).with_number(),
        Code::new("queue-logout", "*46", Service::QueueLogout, Some(PERMISSION)).with_number(),
        Code::new("queue-pause", "*47", Service::QueuePause, Some(PERMISSION)),
        Code::new("queue-resume", "*48", Service::QueueResume, Some(PERMISSION)),
        Code::new("queue-toggle", "*43", Service::QueueToggle, Some(PERMISSION))
            .with_number()
            .since(super::LEVEL),
        Code::new("pause-toggle", "*44", Service::PauseToggle, Some(PERMISSION))
            .with_number()
            .since(super::LEVEL),
    ]);

fn plan(planner: &mut Planner<'_>, record: &RecordRef, _: &str, follows: Follows) -> Decided {
    let queue: Queue = planner.view.record_or_default(&record.id)?;
    let members = logged_in(planner.view, &record.id, &queue)?;
    let (present, all) = (members.len(), queue.member.len());
    let paused = members.iter().filter(|(_, paused)| *paused).count();
    planner.explain(format!(
        "{record}: {present} of {all} members logged in, {paused} paused"
    ));
    let is_unserved = planner.call.origin == Origin::Overflow && planner.chain.len() == 1;
    if present > 0 && !is_unserved {
        planner.explain_host(record)?;
        explain_options(planner, &queue);
        return Ok(planner.enter(Service::Queue, &record.id, follows));
    }
    let mailbox = mailbox_of(planner, queue.mailbox.as_deref())?;
    with_mailbox(planner, mailbox, follows, |planner| {
        let overflowed = planner.overflow(record, &queue.number, queue.overflow.as_deref(), follows)?;
        Ok(overflowed.then_some(()).ok_or(Cause::Offline))
    })
}

fn explain_options(planner: &mut Planner<'_>, queue: &Queue) {
    let exit = queue
        .exit_to
        .as_deref()
        .map_or("the overflow".to_owned(), |to| Destination::parse(to).to_string());
    let seconds = queue.announce_position;
    let lines = [
        queue
            .greeting
            .as_ref()
            .map(|sound| format!("callers first hear the sound {sound}")),
        (seconds > 0).then(|| format!("callers hear their position every {seconds} s")),
        queue
            .exit_key
            .as_ref()
            .map(|key| format!("the key {key} leads to {exit}")),
        (!queue.priority.is_empty()).then(|| format!("members with a priority: {}", queue.priority.join(", "))),
        queue
            .name_prefix
            .as_ref()
            .map(|prefix| format!("phones show {prefix:?} before the caller's name")),
    ];
    lines.into_iter().flatten().for_each(|line| planner.explain(line));
}

/// The members who are logged in to the queue `id`, each with whether they are paused.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn logged_in<'q>(view: &MapView<'_>, id: &str, queue: &'q Queue) -> Result<Vec<(&'q str, bool)>, StoreError> {
    let mut members = Vec::new();
    for member in &queue.member {
        let options: UserOptions = view.record_or_default(member)?;
        if !options.logged_out.iter().any(|queue| queue == id) {
            members.push((member.as_str(), options.paused));
        }
    }
    Ok(members)
}
