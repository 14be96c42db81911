//! The actions that feature codes invoke.

use super::{Feature, Service};
use crate::ids::Number;
use crate::kinds::{FeatureCodes, Kind};
use crate::kv::StoreError;
use crate::map::MapView;

pub(crate) struct Code {
    pub(crate) action: &'static str,
    pub(crate) default: &'static str,
    pub(crate) service: Service,
    pub(crate) feature: Feature,
    pub(crate) takes_number: bool,
}

const fn alone(action: &'static str, default: &'static str, service: Service, feature: Feature) -> Code {
    Code {
        action,
        default,
        service,
        feature,
        takes_number: false,
    }
}

const fn prefix(action: &'static str, default: &'static str, service: Service, feature: Feature) -> Code {
    Code {
        takes_number: true,
        ..alone(action, default, service, feature)
    }
}

impl Code {
    /// Frozen: a stored record without codes means exactly these defaults.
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
