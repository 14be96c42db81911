//! Feature codes, and the settings that users change with them.

mod lamp;
mod record;
mod settings;
mod user_options;

pub use record::FeatureCodes;
pub(crate) use settings::edit;
pub use settings::{ChangeError, change};
pub use user_options::UserOptions;

use super::class::Feature;
use super::{LEVEL, page, schedule, voicemail};
use crate::call::actor::user_of;
use crate::call::service::Service;
use crate::call::{Decided, Follows, Origin, Planner};
use crate::ids::{Number, UserId};
use crate::kinds::Kind;
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Cause, Dialled, resolve};

pub(crate) struct Code {
    pub(crate) action: &'static str,
    pub(crate) default: &'static str,
    pub(crate) service: Service,
    /// What the caller's class must include.
    pub(crate) feature: Option<Feature>,
    pub(crate) takes_number: bool,
    /// The feature level that introduced it.
    pub(crate) level: u32,
    /// Adds its steps, given the number that follows it.
    pub(crate) plan: fn(&mut Planner<'_>, &Self, &str, Follows) -> Decided,
}

const fn alone(action: &'static str, default: &'static str, service: Service, feature: Feature) -> Code {
    Code {
        action,
        default,
        service,
        feature: Some(feature),
        takes_number: false,
        level: 6,
        plan,
    }
}

const fn prefix(action: &'static str, default: &'static str, service: Service, feature: Feature) -> Code {
    Code {
        takes_number: true,
        ..alone(action, default, service, feature)
    }
}

impl Code {
    /// Those of level 6 are frozen: a stored record without codes means exactly their defaults.
    #[rustfmt::skip]
    pub(crate) const ALL: &'static [Self] = &[
        alone("dnd-on", "*78", Service::DndOn, Feature::Dnd),
        alone("dnd-off", "*79", Service::DndOff, Feature::Dnd),
        prefix("forward-always-on", "*72", Service::ForwardAlwaysOn, Feature::Forward),
        alone("forward-always-off", "*73", Service::ForwardAlwaysOff, Feature::Forward),
        prefix("forward-busy-on", "*90", Service::ForwardBusyOn, Feature::Forward),
        alone("forward-busy-off", "*91", Service::ForwardBusyOff, Feature::Forward),
        prefix("forward-no-answer-on", "*52", Service::ForwardNoAnswerOn, Feature::Forward),
        alone("forward-no-answer-off", "*53", Service::ForwardNoAnswerOff, Feature::Forward),
        prefix("forward-offline-on", "*62", Service::ForwardOfflineOn, Feature::Forward),
        alone("forward-offline-off", "*63", Service::ForwardOfflineOff, Feature::Forward),
        alone("call-waiting-on", "*56", Service::CallWaitingOn, Feature::CallWaiting),
        alone("call-waiting-off", "*57", Service::CallWaitingOff, Feature::CallWaiting),
        prefix("queue-login", "*45", Service::QueueLogin, Feature::Queue),
        prefix("queue-logout", "*46", Service::QueueLogout, Feature::Queue),
        alone("queue-pause", "*47", Service::QueuePause, Feature::Queue),
        alone("queue-resume", "*48", Service::QueueResume, Feature::Queue),
        prefix("voicemail", "*97", Service::Voicemail, Feature::Voicemail),
        alone("pickup", "*40", Service::Pickup, Feature::Pickup),
        prefix("pickup-directed", "**", Service::DirectedPickup, Feature::Pickup),
        alone("park", "*70", Service::Park, Feature::Park),
        alone("pull", "*11", Service::Pull, Feature::Pull),
        Self { level: 8, plan: schedule::toggle, ..prefix("night-switch", "*28", Service::NightSwitch, Feature::NightSwitch) },
        Self {
            level: 8, feature: None, plan: voicemail::leave_message,
            ..prefix("voicemail-direct", "*98", Service::MailboxUnavailable, Feature::Voicemail)
        },
        Self { level: 10, ..prefix("desk-login", "*88", Service::DeskLogin, Feature::HotDesk) },
        Self { level: 10, feature: None, ..alone("desk-logout", "*89", Service::DeskLogout, Feature::HotDesk) },
        Self { level: LEVEL, ..prefix("queue-toggle", "*43", Service::QueueToggle, Feature::Queue) },
        Self { level: LEVEL, ..prefix("pause-toggle", "*44", Service::PauseToggle, Feature::Queue) },
        Self { level: LEVEL, ..prefix("block", "*30", Service::Block, Feature::Block) },
        Self { level: LEVEL, ..prefix("unblock", "*31", Service::Unblock, Feature::Block) },
        Self { level: LEVEL, ..alone("record", "*32", Service::StartRecording, Feature::Record) },
        Self { level: LEVEL, ..alone("record-pause", "*33", Service::PauseRecording, Feature::Record) },
        // The class's patterns apply to the number that follows, and the plan checks the feature.
        Self { level: LEVEL, feature: None, plan: page::code, ..prefix("intercom", "*80", Service::Intercom, Feature::Page) },
        Self { level: LEVEL, feature: None, plan: page::code, ..prefix("page", "*81", Service::Page, Feature::Page) },
    ];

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
