//! A member's login and pause.

use super::Queue;
use crate::call::service::Service;
use crate::features::codes::{ChangeError, edit, user_named};
use crate::kinds::{RecordCommand, UserOptions};
use crate::kv::StoreError;
use crate::map::MapView;

/// The user's queue with this number, or all of the user's queues.
fn queues_of(view: &MapView<'_>, user: &str, number: &str) -> Result<Vec<String>, StoreError> {
    let mut queues = view.records::<Queue>()?;
    queues.retain(|(_, queue)| {
        queue.value.member.iter().any(|member| member == user)
            && (number.is_empty() || queue.value.number.iter().any(|own| own == number))
    });
    Ok(queues.into_iter().map(|(id, _)| id).collect())
}

/// The keys after a toggle are the member's number, and optionally `*` and a queue's.
fn split(keys: &str) -> (&str, &str) {
    keys.split_once('*').unwrap_or((keys, ""))
}

/// Whether the member whom the keys name is logged in to any of those queues, or paused. `None` if they name no member.
pub(crate) fn is_on(view: &MapView<'_>, toggle: Service, keys: &str) -> Result<Option<bool>, StoreError> {
    let (member, queue) = split(keys);
    user_named(view, member)?.map_or(Ok(None), |user| state(view, toggle, user.as_str(), queue))
}

fn state(view: &MapView<'_>, toggle: Service, user: &str, queue: &str) -> Result<Option<bool>, StoreError> {
    let (queues, options) = (
        queues_of(view, user, queue)?,
        view.record_or_default::<UserOptions>(user)?,
    );
    Ok((!queues.is_empty()).then(|| match toggle {
        Service::PauseToggle => options.paused,
        _ => queues.iter().any(|queue| !options.logged_out.contains(queue)),
    }))
}

/// The action that a toggle stands for now, with its queue's number. Other actions stay as they are.
///
/// # Errors
/// See [`ChangeError`].
pub fn untoggled<'k>(
    view: &MapView<'_>,
    user: &str,
    service: Service,
    keys: &'k str,
) -> Result<(Service, &'k str), ChangeError> {
    let (on, off) = match service {
        Service::QueueToggle => (Service::QueueLogin, Service::QueueLogout),
        Service::PauseToggle => (Service::QueuePause, Service::QueueResume),
        _ => return Ok((service, keys)),
    };
    let (member, queue) = split(keys);
    if !member.is_empty() && user_named(view, member)?.is_none_or(|named| named.as_str() != user) {
        return Err(ChangeError::Refused(format!("{member} is not a number of user {user}")));
    }
    Ok((
        if state(view, service, user, queue)? == Some(true) {
            off
        } else {
            on
        },
        queue,
    ))
}

/// Logs the user in or out, or pauses or resumes.
pub(crate) fn change(
    view: &MapView<'_>,
    user: &str,
    service: Service,
    number: &str,
) -> Result<RecordCommand, ChangeError> {
    let (all, named) = (queues_of(view, user, "")?, queues_of(view, user, number)?);
    if named.is_empty() {
        return Err(ChangeError::Refused(format!(
            "user {user} is not a member of such a queue"
        )));
    }
    edit(view, user, |options: &mut UserOptions| {
        if let Service::QueueLogin | Service::QueueLogout = service {
            options
                .logged_out
                .retain(|queue| all.contains(queue) && !named.contains(queue));
        }
        match service {
            Service::QueueLogout => options.logged_out.extend(named),
            _ => options.paused = service == Service::QueuePause,
        }
        Ok(())
    })
}
