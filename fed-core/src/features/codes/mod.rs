//! Feature codes, and the settings that users change with them.

mod lamp;
mod record;
mod settings;
mod user_options;

pub use record::FeatureCodes;
pub(crate) use settings::edit;
pub use settings::{ChangeError, change};
pub use user_options::UserOptions;

use super::Permission;
use super::voicemail;
use super::{AtEdges, Declaration};
use crate::call::actor::user_of;
use crate::call::service::Service;
use crate::call::{Decided, Follows, Origin, Planner};
use crate::ids::{Number, UserId};
use crate::kinds::Kind;
use crate::kinds::Schema;
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Cause, Dialled, resolve};

pub(crate) const DND: Permission = Permission::new("dnd", 6);
pub(crate) const FORWARD: Permission = Permission::new("forward", 6);
pub(crate) const CALL_WAITING: Permission = Permission::new("call-waiting", 6);

pub(super) const USER_OPTIONS: Declaration =
    Declaration::new(&[|| Schema::new::<UserOptions>(AtEdges::WrittenForOwner)])
        .with_permissions(&[DND, FORWARD, CALL_WAITING])
        .with_codes(&[
            Code::new("dnd-on", "*78", Service::DndOn, Some(DND)),
            Code::new("dnd-off", "*79", Service::DndOff, Some(DND)),
            Code::new("forward-always-on", "*72", Service::ForwardAlwaysOn, Some(FORWARD)).with_number(),
            Code::new("forward-always-off", "*73", Service::ForwardAlwaysOff, Some(FORWARD)),
            Code::new("forward-busy-on", "*90", Service::ForwardBusyOn, Some(FORWARD)).with_number(),
            Code::new("forward-busy-off", "*91", Service::ForwardBusyOff, Some(FORWARD)),
            Code::new("forward-no-answer-on", "*52", Service::ForwardNoAnswerOn, Some(FORWARD)).with_number(),
            Code::new(
                "forward-no-answer-off",
                "*53",
                Service::ForwardNoAnswerOff,
                Some(FORWARD),
            ),
            Code::new("forward-offline-on", "*62", Service::ForwardOfflineOn, Some(FORWARD)).with_number(),
            Code::new("forward-offline-off", "*63", Service::ForwardOfflineOff, Some(FORWARD)),
            Code::new("call-waiting-on", "*56", Service::CallWaitingOn, Some(CALL_WAITING)),
            Code::new("call-waiting-off", "*57", Service::CallWaitingOff, Some(CALL_WAITING)),
        ]);

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<FeatureCodes>(AtEdges::All)]);

pub(crate) struct Code {
    pub(crate) action: &'static str,
    pub(crate) default: &'static str,
    pub(crate) service: Service,
    /// What the caller's class must include.
    pub(crate) feature: Option<Permission>,
    pub(crate) takes_number: bool,
    pub(crate) needs_number: bool,
    /// The feature level that introduced it.
    pub(crate) level: u32,
    /// Adds its steps, given the number that follows it.
    pub(crate) plan: fn(&mut Planner<'_>, &Self, &str, Follows) -> Decided,
}

impl Code {
    /// A code of feature level 6. Those are frozen, because a stored record without codes means exactly their defaults:
    /// a new one needs [`Code::since`].
    pub(crate) const fn new(
        action: &'static str,
        default: &'static str,
        service: Service,
        feature: Option<Permission>,
    ) -> Self {
        Self {
            action,
            default,
            service,
            feature,
            takes_number: false,
            needs_number: false,
            level: 6,
            plan,
        }
    }

    pub(crate) const fn with_number(self) -> Self {
        Self {
            takes_number: true,
            ..self
        }
    }

    pub(crate) const fn needing_number(self) -> Self {
        Self {
            needs_number: true,
            ..self.with_number()
        }
    }

    pub(crate) const fn since(self, level: u32) -> Self {
        Self { level, ..self }
    }

    pub(crate) const fn planned_by(self, plan: fn(&mut Planner<'_>, &Self, &str, Follows) -> Decided) -> Self {
        Self { plan, ..self }
    }

    /// The code that `dialled` begins with, and the number after it. The number of a user or record is no code.
    pub(crate) fn parse<'d>(
        view: &MapView<'_>,
        dialled: &'d str,
    ) -> Result<Option<(&'static Self, &'d str)>, StoreError> {
        let Ok(whole) = Number::new(dialled) else {
            return Ok(None);
        };
        if view.number(&whole)?.is_some()
            || view
                .record_of_number(&whole)?
                .is_some_and(|holder| holder.kind != FeatureCodes::NAME)
        {
            return Ok(None);
        }
        for length in (2..=dialled.len().min(FeatureCodes::LONGEST)).rev() {
            let (keys, rest) = dialled.split_at(length);
            if let Some(holder) = view.record_of_number(&Number::stored(keys.to_owned()))?
                && holder.kind == FeatureCodes::NAME
                && let Some(set) = view.record::<FeatureCodes>(&holder.id)?
                && (rest.is_empty() || (set.value.prefixes().any(|prefix| prefix == keys) && Number::new(rest).is_ok()))
            {
                return Ok(set.value.find(keys).map(|code| (code, rest)));
            }
        }
        Ok(None)
    }
}

/// The steps of a code that acts in the name of the device that dials it.
pub(crate) fn plan(planner: &mut Planner<'_>, code: &Code, number: &str, follows: Follows) -> Decided {
    // Otherwise a user could have somebody else's call act in that caller's name, or in the user's own.
    let parks = code.service == Service::Park && planner.call.origin == Origin::Transferred;
    if !planner.chain.is_empty() || !(parks || planner.call.origin == Origin::Dialled) {
        planner.explain("a call cannot be forwarded or transferred to this code".to_owned());
        return Ok(Err(Cause::UnknownUser));
    }
    let user = user_of(planner.view, planner.call.actor.as_ref())?;
    let names_mailbox = code.service == Service::Voicemail && !number.is_empty();
    if user.is_none() && !parks && !names_mailbox {
        return Ok(planner.bar("only a device of the federation can dial this code".to_owned(), follows));
    }
    let target = match code.service {
        Service::Voicemail if !names_mailbox => user.map(|user| user.id),
        Service::Voicemail => voicemail::owner(planner.view, number)?
            .map_or_else(|| user_after(planner, number), |user| Ok(Some(user)))?,
        Service::DirectedPickup => user_after(planner, number)?,
        _ => return planner.invoke(code.service, code.feature, number, follows),
    };
    match target {
        Some(target) => planner.invoke(code.service, code.feature, target.as_str(), follows),
        None => Ok(Err(Cause::UnknownUser)),
    }
}

/// The user whose number or name follows a code.
pub(crate) fn user_after(planner: &mut Planner<'_>, number: &str) -> Result<Option<UserId>, StoreError> {
    let user = user_named(planner.view, number)?;
    if user.is_none() {
        planner.explain("the code is not followed by the number of a user".to_owned());
    }
    Ok(user)
}

/// The user who has this number, name or device.
pub(crate) fn user_named(view: &MapView<'_>, number: &str) -> Result<Option<UserId>, StoreError> {
    Ok(match resolve(view, number)? {
        Some(Dialled::User(id)) => Some(id),
        Some(Dialled::Device(id)) => user_of(view, Some(&id))?.map(|user| user.id),
        None => None,
    })
}
