//! A [`Plan`] in the released form of a [`RoutePlan`], whose types cannot gain variants.

use super::service::{Service, ServiceCall};
use super::{Action, Call, Plan, Step};
use crate::ids::{NodeId, Number, UserId};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Caller, Outcome, Outside, RoutePlan, Stage};

/// Stands for no argument. No id or dialled number begins with this character.
const NONE: &str = "-";

/// Decides where a call to a number, alias, user or device goes, without services.
///
/// A user's forwards and do-not-disturb apply, unless a device is dialled by its own id. A device whose registration
/// here is unconfirmed since this node's last session is assumed to be here, as in [`route_alone`].
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn route(view: &MapView<'_>, here: NodeId, caller: &Caller, dialled: &str) -> Result<RoutePlan, StoreError> {
    let mut call = Call::new(here, caller, dialled);
    call.services = false;
    plan(view, &call)
}

/// As [`route`], at a node that is cut off: any device may have registered here, so each also rings here.
///
/// The caller must omit those targets that are not registered, and treat an empty stage as unanswered.
///
/// # Errors
/// As [`route`].
pub fn route_alone(view: &MapView<'_>, here: NodeId, caller: &Caller, dialled: &str) -> Result<RoutePlan, StoreError> {
    let mut call = Call::new(here, caller, dialled);
    (call.services, call.isolated) = (false, true);
    plan(view, &call)
}

/// [`Plan::of`] as a [`RoutePlan`].
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn plan(view: &MapView<'_>, call: &Call<'_>) -> Result<RoutePlan, StoreError> {
    Plan::of(view, call).map(Into::into)
}

impl From<Plan> for RoutePlan {
    fn from(
        Plan {
            steps,
            cause,
            explanation,
        }: Plan,
    ) -> Self {
        let outcome = match steps.is_empty() {
            true => Outcome::Refuse(cause),
            false => Outcome::Ring {
                stages: steps.into_iter().map(Into::into).collect(),
                otherwise: cause,
            },
        };
        Self { outcome, explanation }
    }
}

impl From<Step> for Stage {
    fn from(
        Step {
            action,
            timeout_s,
            after,
            on,
            mobile,
            ..
        }: Step,
    ) -> Self {
        let (targets, outside) = match action {
            Action::Ring(targets) if targets.is_empty() => (targets, mobile.map(|mobile| mobile.outside)),
            Action::Ring(targets) => (targets, None),
            Action::Enter(call) => (Vec::new(), Some(call.into())),
            Action::DialOut(outside) => (Vec::new(), Some(outside)),
        };
        Self {
            targets,
            outside,
            timeout_s,
            on,
            after,
        }
    }
}

impl ServiceCall {
    /// The service that a stage's `outside` encodes, if any.
    #[must_use]
    pub fn of(outside: &Outside) -> Option<Self> {
        let user = outside.by.as_ref().map(|id| UserId::stored(id.to_string()));
        Some(Self {
            user,
            ..Self::decode(&outside.context, outside.number.as_str())?
        })
    }

    /// The same from the context and number alone, as the client API reports them.
    #[must_use]
    pub fn decode(context: &str, number: &str) -> Option<Self> {
        Some(Self::new(
            Service::at(context)?,
            if number == NONE { "" } else { number },
            None,
        ))
    }
}

impl From<ServiceCall> for Outside {
    fn from(call: ServiceCall) -> Self {
        Self {
            number: Number::stored(if call.argument.is_empty() {
                NONE.to_owned()
            } else {
                call.argument
            }),
            context: call.service.entry().to_owned(),
            by: call.user.map(|id| Number::stored(id.into())),
        }
    }
}
