//! [`Dialling`] in the released form of a [`Decision`], whose types cannot gain variants.

use std::collections::HashMap;

use fed_core::{
    ids::{DeviceId, NodeId},
    kv::StoreError,
    map::MapView,
    route::{Outside, StageCondition},
    services::ServiceCall,
};

use super::{
    decide::{Ask, Moment, decide_from},
    dialling::{self, Dialling, Does, Leg, service_text},
    source::Source,
    variables::{Told, Variables, contacts, render},
};

/// Legs that ring together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    /// What to dial.
    pub legs: Vec<Leg>,
    /// For how long, in seconds.
    pub timeout_s: u16,
    /// The stage, from 0, after which this one may follow.
    pub after: usize,
    /// How that stage must have ended.
    pub on: StageCondition,
}

/// What the dialplan is to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Dial these stages; end with this Q.850 cause where nobody answers and Asterisk knows none.
    Dial {
        /// The stages in order.
        stages: Vec<Stage>,
        /// The cause.
        cause: u8,
    },
    /// Hang up with this Q.850 cause.
    Refuse {
        /// The cause.
        cause: u8,
        /// Why, for the log.
        why: String,
    },
}

/// Decides one call, without services.
///
/// # Errors
/// If the map cannot be read.
pub fn decide(view: &MapView<'_>, here: NodeId, ask: &Ask, moment: &mut Moment<'_>) -> Result<Decision, StoreError> {
    decide_from(view, here, ask, &Source::default(), None, moment).map(Into::into)
}

/// The devices whose registrations must be looked up, each once.
pub fn devices(decision: &Decision) -> Vec<DeviceId> {
    Dialling::from(decision).devices()
}

/// A decision as variables, given Asterisk's answer to the [`question`](super::variables::question) about its devices.
pub fn told(decision: &Decision, devices: &[DeviceId], registered: &str) -> Told {
    render(&decision.into(), &contacts(devices, registered))
}

/// The variables that tell the dialplan what to do.
pub fn variables(decision: &Decision, contacts: &HashMap<&DeviceId, String>) -> Variables {
    render(&decision.into(), contacts).set
}

impl From<Dialling> for Decision {
    fn from(dialling: Dialling) -> Self {
        let stage = |dialling::Stage {
                         does,
                         timeout_s,
                         after,
                         on,
                         ..
                     }| {
            let legs = match does {
                Does::Ring(legs) => legs,
                Does::Enter(call) => {
                    let (dial, Outside { number, context, by }) = (service_text(&call), call.into());
                    vec![Leg::Outside {
                        number,
                        context,
                        by,
                        dial,
                    }]
                }
            };
            Stage {
                legs,
                timeout_s,
                after,
                on,
            }
        };
        match dialling {
            Dialling::Dial { stages, cause, .. } => Self::Dial {
                stages: stages.into_iter().map(stage).collect(),
                cause,
            },
            Dialling::Refuse { cause, why } => Self::Refuse { cause, why },
        }
    }
}

impl From<&Decision> for Dialling {
    fn from(decision: &Decision) -> Self {
        let stage = |Stage {
                         legs,
                         timeout_s,
                         after,
                         on,
                     }| {
            let service = match legs.first().cloned() {
                Some(Leg::Outside {
                    number, context, by, ..
                }) => ServiceCall::of(&Outside { number, context, by }),
                _ => None,
            };
            dialling::Stage {
                does: service.map_or(Does::Ring(legs), Does::Enter),
                name_prefix: None,
                group: None,
                timeout_s,
                after,
                on,
            }
        };
        match decision.clone() {
            Decision::Dial { stages, cause } => Self::Dial {
                stages: stages.into_iter().map(stage).collect(),
                why: String::new(),
                cause,
            },
            Decision::Refuse { cause, why } => Self::Refuse { cause, why },
        }
    }
}
