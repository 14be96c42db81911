//! Voicemail: which users have a mailbox, and the steps that lead there.

mod message;
mod record;
mod smtp;

pub use message::{Greeting, VoiceMessage, VoicemailReceipts};
pub use record::Mailbox;
pub(crate) use record::{is_address, is_host};
pub use smtp::SmtpServer;

use super::Permission;
use super::codes::{Code, user_after, user_named};
use super::{AtEdges, Declaration};
use crate::call::service::Service;
use crate::call::{Action, Decided, Follows, Planner};
use crate::ids::{Number, UserId};
use crate::kinds::{Group, Kind, Queue, RecordRef, Schema};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::User;
use crate::route::{Cause, StageCondition};

pub(crate) const PERMISSION: Permission = Permission::new("voicemail", 6);

pub(super) const FEATURE: Declaration = Declaration::new(&[
    || Schema::new::<Mailbox>(AtEdges::WithOwner),
    || Schema::new::<SmtpServer>(AtEdges::Nothing),
])
.with_permissions(&[PERMISSION])
.with_codes(&[
    Code::new("voicemail", "*97", Service::Voicemail, Some(PERMISSION)).with_number(),
    Code::new("voicemail-direct", "*98", Service::MailboxUnavailable, None)
        .with_number()
        .since(8)
        .planned_by(leave_message),
]);

/// The projection adds the messages of an edge's own users, for their lamps.
pub(super) const MESSAGES: Declaration = Declaration::new(&[
    || Schema::new::<VoiceMessage>(AtEdges::Nothing),
    || Schema::new::<VoicemailReceipts>(AtEdges::Nothing),
]);

/// Whether the user's unanswered calls go to the federation's voicemail: there is a [`Mailbox`] record, or the user's
/// `mailbox` has no context. With a context, it names a mailbox of `app_voicemail`.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn has_mailbox(view: &MapView<'_>, user: &User) -> Result<bool, StoreError> {
    let named = user.mailbox.as_ref().is_some_and(|name| !name.contains('@'));
    Ok(named || view.record_body(Schema::of::<Mailbox>(), user.id.as_str())?.is_some())
}

/// The user with this id, if that user has a mailbox.
pub(crate) fn mailbox_of(planner: &mut Planner<'_>, id: Option<&str>) -> Result<Option<UserId>, StoreError> {
    let Some(id) = id else { return Ok(None) };
    let user = planner.existing_user(&UserId::stored(id.to_owned()))?;
    let exists = has_mailbox(planner.view, &user)?;
    if !exists {
        planner.explain(format!("user {id} has no mailbox"));
    }
    Ok(exists.then_some(user.id))
}

/// The user with this number, or the one whose mailbox takes the calls of the group or queue with this number.
pub(crate) fn owner(view: &MapView<'_>, number: &str) -> Result<Option<UserId>, StoreError> {
    let mailbox = match view.record_of_number(&Number::stored(number.to_owned()))? {
        Some(RecordRef { kind: Group::NAME, id }) => view.record_or_default::<Group>(&id)?.mailbox,
        Some(RecordRef { kind: Queue::NAME, id }) => view.record_or_default::<Queue>(&id)?.mailbox,
        _ => return user_named(view, number),
    };
    Ok(mailbox.map(UserId::stored))
}

/// The warning for a group or queue whose mailbox does not exist.
pub(crate) fn missing(view: &MapView<'_>, id: Option<&String>) -> Result<Option<String>, StoreError> {
    let user = id
        .map(|id| view.user(&UserId::stored(id.clone())))
        .transpose()?
        .flatten();
    let Some(user) = user.map(|user| user.value) else {
        return Ok(None);
    };
    Ok((!has_mailbox(view, &user)?).then(|| format!("user {} has no mailbox: see `fed-node voicemail add`", user.id)))
}

/// The code that leads straight to a mailbox. It acts in nobody's name, so it may be transferred and forwarded to.
pub(crate) fn leave_message(planner: &mut Planner<'_>, code: &Code, number: &str, follows: Follows) -> Decided {
    let user = user_after(planner, number)?;
    Ok(match mailbox_of(planner, user.as_ref().map(UserId::as_str))? {
        Some(user) => planner.enter(code.service, user.as_str(), follows),
        None => Err(Cause::UnknownUser),
    })
}

/// Sends every call that `ring` leaves unanswered to `mailbox`. Along forwards, the first mailbox wins.
pub(crate) fn with_mailbox<'p>(
    planner: &mut Planner<'p>,
    mailbox: Option<UserId>,
    follows: Follows,
    ring: impl FnOnce(&mut Planner<'p>) -> Decided,
) -> Decided {
    let Some(mailbox) = mailbox.filter(|_| planner.call.services && !planner.has_mailbox) else {
        return ring(planner);
    };
    let record = |planner: &mut Planner<'_>, is_busy, follows| {
        let service = if is_busy {
            Service::MailboxBusy
        } else {
            Service::MailboxUnavailable
        };
        planner.enter(service, mailbox.as_str(), follows)
    };
    let first = planner.steps.len();
    planner.has_mailbox = true;
    let rang = ring(planner)?;
    planner.has_mailbox = false;
    if let Err(cause) = rang {
        return Ok(record(
            planner,
            matches!(cause, Cause::Busy | Cause::DoNotDisturb),
            follows,
        ));
    }
    for index in first..planner.steps.len() {
        for on in [StageCondition::Busy, StageCondition::NoAnswer] {
            let mut later = planner.steps[index + 1..].iter();
            let ends_call = !matches!(planner.steps[index].action, Action::Enter(_))
                && !later.any(|step| step.after == index && [on, StageCondition::Always].contains(&step.on));
            if ends_call && let Err(cause) = record(planner, on == StageCondition::Busy, Some((index, on))) {
                return Ok(Err(cause));
            }
        }
    }
    Ok(Ok(()))
}
