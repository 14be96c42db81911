//! Who makes a call, and whether that party may. Only a channel's name identifies a device: callers choose their own
//! caller ID.

use super::{Call, Origin};
use crate::features::class::{admit, class_of};
use crate::features::home;
use crate::ids::{DeviceId, Number, UserId};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::User;

/// How a channel came to its number: the names of the channels involved, each empty if there is none.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Diversions<'a> {
    /// The channel itself.
    pub caller: &'a str,
    /// The channel that transferred it blindly.
    pub blind_transferrer: &'a str,
    /// The channel that forwarded it with a 302.
    pub forwarder: &'a str,
    /// The channel that is transferring it with a consultation.
    pub transferrer: &'a str,
}

impl<'a> Diversions<'a> {
    /// From the fields in their order.
    #[must_use]
    pub fn new(caller: &'a str, [blind_transferrer, forwarder, transferrer]: [&'a str; 3]) -> Self {
        Self {
            caller,
            blind_transferrer,
            forwarder,
            transferrer,
        }
    }

    /// The call's origin, and the channel whose device answers for it. `undiverted` is the origin if no phone has
    /// diverted the call; nobody answers for a destination that a record chose.
    #[must_use]
    pub fn actor(self, undiverted: Origin) -> (Origin, Option<&'a str>) {
        let diversions = [
            (Origin::Transferred, self.blind_transferrer),
            (Origin::Forwarded, self.forwarder),
            (Origin::Transferred, self.transferrer),
        ];
        match diversions.into_iter().find(|(_, channel)| !channel.is_empty()) {
            Some((origin, channel)) => (origin, Some(channel)),
            None => (undiverted, (undiverted == Origin::Dialled).then_some(self.caller)),
        }
    }
}

pub(crate) fn user_of(view: &MapView<'_>, device: Option<&DeviceId>) -> Result<Option<User>, StoreError> {
    let Some(id) = device.map(|id| view.user_at_id(id)).transpose()?.flatten() else {
        return Ok(None);
    };
    Ok(view.user(&id)?.map(|user| user.value))
}

/// The user who may place this call through a trunk, or the reason for refusing it.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn authorize(view: &MapView<'_>, call: &Call<'_>) -> Result<Result<UserId, String>, StoreError> {
    let Some(user) = user_of(view, call.actor.as_ref())? else {
        return Ok(Err(
            "only a device of the federation can use an outbound route".to_owned()
        ));
    };
    if let Some(why) = home::restriction(view, call.actor.as_ref())? {
        return Ok(Err(why));
    }
    // The class's call limit was checked when the call began.
    let barred = admit(
        view,
        &Call {
            live: None,
            ..call.clone()
        },
    )?
    .filter(|verdict| !verdict.allowed);
    Ok(barred.map_or(Ok(user.id), |verdict| Err(verdict.reason)))
}

/// The number in whose name a user's forward or mobile is dialled.
pub(crate) fn diverter(view: &MapView<'_>, user: &User) -> Result<Option<Number>, StoreError> {
    Ok(match user.numbers.first() {
        Some(number) => Some(number.clone()),
        // A daily cap must know whose forward it is.
        None => class_of(view, user)?
            .filter(|class| class.daily_calls > 0 || class.daily_minutes > 0)
            .and_then(|_| Number::new(user.id.as_str()).ok()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_diversion_names_the_actor() {
        for (diverters, undiverted, expected) in [
            (["", "", ""], Origin::Dialled, (Origin::Dialled, Some("caller"))),
            (["", "", ""], Origin::Queue, (Origin::Queue, None)),
            (["a", "b", ""], Origin::Inbound, (Origin::Transferred, Some("a"))),
            (["", "b", "c"], Origin::Dialled, (Origin::Forwarded, Some("b"))),
            (["", "", "c"], Origin::Dialled, (Origin::Transferred, Some("c"))),
        ] {
            assert_eq!(Diversions::new("caller", diverters).actor(undiverted), expected);
        }
    }
}
