//! The decision: what a call may dial, as a function of the map and of what the call brings. The shells only carry it to Asterisk.

use std::collections::BTreeSet;

use fed_core::{
    capability::{self, Claims, Path, ReplayGuard, Spent},
    ids::{DeviceId, NodeId, Number},
    kv::StoreError,
    map::MapView,
    route::{Caller, Cause, Outcome, Outside, Place, StageCondition},
    services::{self, Call, Live, Service, ServiceCall},
};

use super::source::Source;
use super::turns::{Turn, left};
use crate::render::{OUTSIDE_CONTEXT, trunk};
use crate::trunk_encryption::destination;

mod incoming;

/// Seconds for which a capability outlives the moment at which it will be dialled: the way to the other node, with a slack for its clock.
pub(super) const CAPABILITY_SLACK_S: u32 = 20;

/// What is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// A device calls: where is what it dialled?
    Route,
    /// Another node calls: may it ring the device it names?
    Trunk,
    /// A call that [`Question::Trunk`] let in found the device gone: where is it now?
    Moved,
}

impl Question {
    /// Reads the word that the dialplan uses, and whether it asks a second time.
    pub fn parse(word: &str) -> Option<(Self, bool)> {
        match word {
            "route" => Some((Self::Route, false)),
            "next" => Some((Self::Route, false)),
            "again" => Some((Self::Route, true)),
            "trunk" => Some((Self::Trunk, false)),
            "moved" => Some((Self::Moved, true)),
            _ => None,
        }
    }
}

/// One call that asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    /// What is asked.
    pub question: Question,
    /// What was dialled; for [`Question::Trunk`] and [`Question::Moved`] the user part with its capability.
    pub dialled: String,
    /// The device that calls, where it is one of the federation's.
    pub device: Option<DeviceId>,
    /// The number that calls.
    pub number: Option<String>,
    /// Whom the call has rung so far, of those that [`Question::Route`] led to. Nobody, where they are still ringing.
    pub rang: Vec<Turn>,
    /// The dialplan asks a second time, because a call that was ringing ended as one does that was taken back.
    pub again: bool,
}

/// What varies from call to call but comes from outside the map.
pub struct Moment<'a> {
    /// Now, in Unix seconds.
    pub unix_s: u32,
    /// A number not used before by this node within the life of a capability; called once for each capability.
    pub nonce: &'a mut dyn FnMut() -> u32,
    /// Capabilities already used here.
    pub used: &'a mut ReplayGuard,
    /// The capability that this call spends, for whoever keeps the list.
    pub spent: Option<Spent>,
    /// The map may be behind: phones may have registered here of which it does not know yet.
    pub stale: bool,
}

/// One thing to dial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leg {
    /// The registrations of a device at this Asterisk, whatever they are when the call is placed.
    Registered(DeviceId),
    /// A device at another node.
    There {
        /// The device.
        device: DeviceId,
        /// The node.
        node: NodeId,
        /// The dial string.
        dial: String,
    },
    /// A number of the world outside, which the administrator's own dialplan dials.
    Outside {
        /// The number.
        number: Number,
        /// The context that knows how to reach it.
        context: String,
        /// The number of the user who forwards there.
        by: Option<Number>,
        /// The dial string.
        dial: String,
    },
}

impl Leg {
    /// The device, or the number, that rings.
    #[must_use]
    pub fn whom(&self) -> &str {
        match self {
            Self::Registered(device) | Self::There { device, .. } => device.as_str(),
            Self::Outside { number, .. } => number.as_str(),
        }
    }

    /// The other node that it leads to.
    const fn node(&self) -> Option<NodeId> {
        match self {
            Self::Registered(_) | Self::Outside { .. } => None,
            Self::There { node, .. } => Some(*node),
        }
    }
}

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

impl Stage {
    /// The service that takes the call in this stage, if any.
    pub(super) fn service(&self) -> Option<Service> {
        match self.legs.first()? {
            Leg::Outside { context, .. } => Service::at(context),
            _ => None,
        }
    }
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

impl Decision {
    /// The other nodes that it sends the call to.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        let stages = match self {
            Self::Dial { stages, .. } => stages.as_slice(),
            Self::Refuse { .. } => &[],
        };
        stages.iter().flat_map(|stage| &stage.legs).filter_map(Leg::node)
    }

    /// The same without the legs to nodes that calls do not reach. A stage of which nothing is left gives its place to what follows no answer.
    #[must_use]
    pub(super) fn without(mut self, silent: &BTreeSet<NodeId>) -> Self {
        if let Self::Dial { stages, cause } = &mut self {
            let reached = |leg: &Leg| leg.node().is_none_or(|node| !silent.contains(&node));
            stages.iter_mut().for_each(|stage| stage.legs.retain(reached));
            if stages.iter().all(|stage| stage.legs.is_empty()) {
                *cause = Cause::Offline.q850();
            }
        }
        self
    }
}

/// Decides one call.
///
/// # Errors
/// Where the map cannot be read.
pub fn decide(view: &MapView<'_>, here: NodeId, ask: &Ask, moment: &mut Moment<'_>) -> Result<Decision, StoreError> {
    decide_from(view, here, ask, &Source::default(), None, moment)
}

/// [`decide`] with services.
pub(super) fn decide_from(
    view: &MapView<'_>,
    here: NodeId,
    ask: &Ask,
    source: &Source,
    live: Option<&dyn Live>,
    moment: &mut Moment<'_>,
) -> Result<Decision, StoreError> {
    match ask.question {
        Question::Route => route(view, here, ask, source, live, moment),
        Question::Trunk => incoming::admit(view, here, ask, moment),
        Question::Moved => incoming::follow(view, here, ask, moment),
    }
}

/// What is to be asked next where a decision to dial came to nothing, because the phones it meant are registered here no more: the map
/// has moved on while the call was on its way. `None` where asking again would give the same answer.
pub fn in_vain(ask: &Ask) -> Option<Ask> {
    let question = match ask.question {
        Question::Route => Question::Route,
        Question::Trunk => Question::Moved,
        Question::Moved => return None,
    };
    Some(Ask {
        question,
        again: false,
        ..ask.clone()
    })
}

fn refuse(cause: Cause, why: String) -> Decision {
    Decision::Refuse {
        cause: cause.q850(),
        why,
    }
}

fn route(
    view: &MapView<'_>,
    here: NodeId,
    ask: &Ask,
    source: &Source,
    live: Option<&dyn Live>,
    moment: &mut Moment<'_>,
) -> Result<Decision, StoreError> {
    let caller = Caller {
        device: ask.device.clone(),
        number: ask.number.clone(),
        hops: 0,
    };
    let mut call = Call::new(here, &caller, &ask.dialled);
    (call.origin, call.actor, call.services) = (source.origin, source.actor(ask), source.services);
    call.live = live;
    // Without an open session of its own (the others ended it while this node was cut off) the map knows of no registration here either.
    call.isolated = moment.stale || view.session_of(here)?.is_none();
    let plan = services::plan(view, &call)?;
    let (stages, otherwise) = match plan.outcome {
        Outcome::Refuse(cause) => return Ok(refuse(cause, plan.explanation.join("; "))),
        Outcome::Ring { stages, otherwise } => (left(stages, &ask.rang), otherwise),
    };
    if stages.is_empty() {
        return Ok(refuse(otherwise, "no stage is left".into()));
    }
    let Some(key) = view.capability_key()? else {
        return Ok(no_key());
    };
    let mut elapsed = 0;
    let mut written = Vec::with_capacity(stages.len());
    for stage in stages {
        let mut legs = Vec::with_capacity(stage.targets.len() + 1);
        legs.extend(stage.outside.map(dialplan_leg));
        for target in stage.targets {
            match target.place {
                Place::Here => legs.push(Leg::Registered(target.device)),
                Place::There { node, sip_address } => {
                    let expires_unix_s = moment.unix_s.saturating_add(elapsed).saturating_add(CAPABILITY_SLACK_S);
                    let nonce = (moment.nonce)();
                    let claims = Claims {
                        device: target.device,
                        path: Path::default().then(here),
                        expires_unix_s,
                        nonce,
                        hops: caller.hops.saturating_add(1),
                    };
                    legs.push(crossing(&key, node, &destination(view, &sip_address)?, &claims));
                }
            }
        }
        elapsed += u32::from(stage.timeout_s);
        written.push(Stage {
            legs,
            timeout_s: stage.timeout_s,
            after: stage.after,
            on: stage.on,
        });
    }
    Ok(Decision::Dial {
        stages: written,
        cause: otherwise.q850(),
    })
}

/// An external number, or a service in the form that `fed-service` reads.
fn dialplan_leg(outside: Outside) -> Leg {
    let service = ServiceCall::of(&outside);
    let Outside { number, context, by } = outside;
    let dial = match service {
        Some(call) => format!(
            "{context}/{}/{}",
            call.argument,
            call.user.map(String::from).unwrap_or_default()
        ),
        None => format!("Local/{number}@{OUTSIDE_CONTEXT}"),
    };
    Leg::Outside {
        number,
        context,
        by,
        dial,
    }
}

/// A leg to a device at another node, with the capability that opens its door.
fn crossing(key: &[u8; 32], node: NodeId, sip_address: &str, claims: &Claims) -> Leg {
    let user = capability::mint(key, node, claims);
    Leg::There {
        device: claims.device.clone(),
        node,
        dial: format!("PJSIP/{}/sip:{user}@{sip_address}", trunk(node)),
    }
}

fn no_key() -> Decision {
    refuse(
        Cause::Unavailable,
        "the setting capability_key is missing; run fed-node init, or set it".into(),
    )
}
