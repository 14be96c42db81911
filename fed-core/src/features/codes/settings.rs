//! The changes that users make by feature code.

use super::Code;
use crate::call::loops::find_loop;
use crate::call::service::Service;
use crate::command::{Command, Expect};
use crate::features::all_codes;
use crate::features::class::{allows, may_forward};
use crate::features::{blocklist, queue};
use crate::ids::{NodeId, Number, UserId};
use crate::kinds::{Kind, Owner, RecordCommand, UserOptions};
use crate::kv::{Overlay, StoreError};
use crate::machine::Machine;
use crate::map::{FederationMap, MapView};
use crate::records::{Record, User};
use crate::route::{Caller, Cause, Dialled, Outcome, resolve, route};
use crate::trunks::Outbound;

/// Why a feature code changes nothing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// A forward needs its destination.
    #[error("the caller is asked for the number")]
    NeedsNumber,
    /// The change is not valid or not allowed.
    #[error("the change is refused: {0}")]
    Refused(String),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

use ChangeError::Refused;

/// The compare-and-set command for a feature code that `user` dialled, followed by `number` (may be empty).
///
/// # Errors
/// See [`ChangeError`].
pub fn change(view: &MapView<'_>, user: &UserId, service: Service, number: &str) -> Result<Command, ChangeError> {
    let stored = view
        .user(user)?
        .ok_or_else(|| Refused(format!("user {user} does not exist")))?;
    if let Some(feature) = all_codes()
        .find(|code| code.service == service)
        .and_then(|code| code.feature)
        && !allows(view, &stored.value, feature)?
    {
        return Err(Refused(format!("the user's class lacks the feature {}", feature.name)));
    }
    let mut changed = stored.value.clone();
    let to = || destination(view, &stored.value, number).map(Some);
    match service {
        Service::DndOn | Service::DndOff => changed.do_not_disturb = service == Service::DndOn,
        Service::ForwardAlwaysOn => changed.forwards.always = to()?,
        Service::ForwardAlwaysOff => changed.forwards.always = None,
        Service::ForwardBusyOn => changed.forwards.busy = to()?,
        Service::ForwardBusyOff => changed.forwards.busy = None,
        Service::ForwardNoAnswerOn => changed.forwards.no_answer = to()?,
        Service::ForwardNoAnswerOff => changed.forwards.no_answer = None,
        Service::ForwardOfflineOn => changed.forwards.offline = to()?,
        Service::ForwardOfflineOff => changed.forwards.offline = None,
        _ => return change_companion(view, user.as_str(), service, number).map(Into::into),
    }
    let command = Command::PutUser {
        user: changed,
        expect: Expect::Revision(stored.modified),
    };
    if !number.is_empty() {
        refuse_loops(view, &stored, &command)?;
    }
    Ok(command)
}

fn destination(view: &MapView<'_>, user: &User, number: &str) -> Result<Number, ChangeError> {
    if number.is_empty() {
        return Err(ChangeError::NeedsNumber);
    }
    let to = Number::new(number).map_err(|error| Refused(error.to_string()))?;
    may_forward(view, user, &to)?.map_err(Refused)?;
    let target = resolve(view, number)?;
    if target == Some(Dialled::User(user.id.clone())) || Code::parse(view, number)?.is_some() {
        return Err(Refused(format!("{to} is the user's own number or a feature code")));
    }
    if target.is_none()
        && view.record_of_number(&to)?.is_none()
        && view.outside_context()?.is_none()
        && Outbound::find(view, number)?.is_none()
    {
        return Err(Refused(format!(
            "{to} is unknown, no outbound route matches it, and outside_context is not set"
        )));
    }
    Ok(to)
}

fn refuse_loops(view: &MapView<'_>, stored: &Record<User>, command: &Command) -> Result<(), ChangeError> {
    let mut overlay = Overlay::new(view.store());
    FederationMap.apply(stored.modified.next(), command.clone(), &mut overlay, &mut Vec::new())?;
    let (after, id) = (MapView::new(&overlay), stored.value.id.as_str());
    if let Some(path) = find_loop(&after, &Owner::User.reference(id))? {
        return Err(Refused(format!("it would form a loop: {path}")));
    }
    match route(&after, NodeId::default(), &Caller::default(), id)?.outcome {
        Outcome::Refuse(Cause::Loop) => Err(Refused("it would form a loop of forwards".to_owned())),
        _ => Ok(()),
    }
}

/// The compare-and-set command that changes a user's companion record, which need not exist yet.
pub(crate) fn edit<K: Kind>(
    view: &MapView<'_>,
    user: &str,
    edit: impl FnOnce(&mut K) -> Result<(), ChangeError>,
) -> Result<RecordCommand, ChangeError> {
    let stored = view.record::<K>(user)?;
    let expect = stored
        .as_ref()
        .map_or(Expect::Absent, |stored| Expect::Revision(stored.modified));
    let mut record = stored.map(|stored| stored.value).unwrap_or_default();
    edit(&mut record)?;
    RecordCommand::put(user, &record, expect).map_err(|why| Refused(why.to_string()))
}

fn change_companion(
    view: &MapView<'_>,
    user: &str,
    service: Service,
    number: &str,
) -> Result<RecordCommand, ChangeError> {
    match service {
        Service::CallWaitingOn | Service::CallWaitingOff => edit(view, user, |options: &mut UserOptions| {
            options.call_waiting = service == Service::CallWaitingOn;
            Ok(())
        }),
        Service::QueuePause | Service::QueueResume | Service::QueueLogin | Service::QueueLogout => {
            queue::agent::change(view, user, service, number)
        }
        Service::Block | Service::Unblock => blocklist::change(view, user, service == Service::Block, number),
        _ => Err(Refused("it is not a setting".to_owned())),
    }
}
