//! A [`Plan`](fed_core::call::Plan) for this node's Asterisk: its steps with dial strings and capabilities.

use std::collections::BTreeSet;

use fed_core::{
    ids::{DeviceId, NodeId, Number},
    route::{Cause, StageCondition},
    services::ServiceCall,
};

use crate::{
    live::{Note, Outcome},
    names::DEVICES_CONTEXT,
};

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

    /// Whether it calls a member of a group through the dialplan of its home.
    pub(super) fn is_member(&self) -> bool {
        matches!(self, Self::Outside { number, dial, .. } if dial.starts_with(&member_leg(number.as_str())))
    }

    /// The other node that it leads to.
    pub(super) const fn node(&self) -> Option<NodeId> {
        match self {
            Self::Registered(_) | Self::Outside { .. } => None,
            Self::There { node, .. } => Some(*node),
        }
    }
}

/// How the dial string of such a member's leg begins, and the name of its channel.
pub(super) fn member_leg(user: &str) -> String {
    format!("Local/{user}@{DEVICES_CONTEXT}")
}

/// What a stage does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Does {
    Ring(Vec<Leg>),
    Enter(ServiceCall),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stage {
    pub(super) does: Does,
    pub(super) timeout_s: u16,
    /// The index of the stage that this one follows.
    pub(super) after: usize,
    pub(super) on: StageCondition,
    pub(super) name_prefix: Option<String>,
    pub(super) group: Option<String>,
}

impl Stage {
    pub(super) fn legs(&self) -> &[Leg] {
        match &self.does {
            Does::Ring(legs) => legs,
            Does::Enter(_) => &[],
        }
    }
}

/// The causes are those of Q.850.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Dialling {
    /// At least one stage. `cause` applies if nobody answers and Asterisk has none.
    Dial {
        stages: Vec<Stage>,
        cause: u8,
        why: String,
    },
    Refuse {
        cause: u8,
        why: String,
    },
}

impl Dialling {
    pub(super) fn stages(&self) -> &[Stage] {
        match self {
            Self::Dial { stages, .. } => stages,
            Self::Refuse { .. } => &[],
        }
    }

    /// The explanation, and what becomes of the call if nothing more is learned about it.
    pub(super) fn note(&self) -> Note {
        let (Self::Dial { cause, why, .. } | Self::Refuse { cause, why }) = self;
        let is_unreachable = [Cause::Busy, Cause::Offline].map(Cause::q850).contains(cause);
        let outcome = match self.stages().first().map(|stage| &stage.does) {
            None => is_unreachable.then_some(Outcome::Missed),
            Some(Does::Ring(legs)) => legs
                .iter()
                .any(|leg| leg.is_member() || !matches!(leg, Leg::Outside { .. }))
                .then_some(Outcome::Missed),
            Some(Does::Enter(call)) => match call.service.entry() {
                "fed-feature/blocked" | "fed-feature/enter" => None,
                "fed-feature/announce" | "fed-announce/closed" => Some(Outcome::Missed),
                "fed-voicemail/menu" => Some(Outcome::Answered),
                entry => entry.starts_with("fed-feature/").then_some(Outcome::Answered),
            },
        };
        Note::Routed(why.clone(), outcome)
    }

    fn rings(&mut self) -> impl Iterator<Item = &mut Vec<Leg>> {
        let stages = match self {
            Self::Dial { stages, .. } => stages.as_mut_slice(),
            Self::Refuse { .. } => &mut [],
        };
        stages.iter_mut().filter_map(|stage| match &mut stage.does {
            Does::Ring(legs) => Some(legs),
            Does::Enter(_) => None,
        })
    }

    pub(super) fn legs_mut(&mut self) -> impl Iterator<Item = &mut Leg> {
        self.rings().flatten()
    }

    /// The node and the dial string of each leg to another node.
    pub(super) fn remote_legs(&mut self) -> Vec<(NodeId, &mut String)> {
        let remote = self.rings().flatten().filter_map(|leg| match leg {
            Leg::There { node, dial, .. } => Some((*node, dial)),
            _ => None,
        });
        remote.collect()
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.stages().iter().flat_map(Stage::legs).filter_map(Leg::node)
    }

    /// The devices that ring here, each once.
    pub(super) fn devices(&self) -> Vec<DeviceId> {
        let mut devices = Vec::new();
        for leg in self.stages().iter().flat_map(Stage::legs) {
            if let Leg::Registered(device) = leg
                && !devices.contains(device)
            {
                devices.push(device.clone());
            }
        }
        devices
    }

    /// Drops the legs to unresponsive nodes.
    pub(super) fn without(mut self, silent: &BTreeSet<NodeId>) -> Self {
        let is_reached = |leg: &Leg| leg.node().is_none_or(|node| !silent.contains(&node));
        self.rings().for_each(|legs| legs.retain(is_reached));
        if let Self::Dial { stages, cause, .. } = &mut self
            && stages.iter().all(|stage| stage.does == Does::Ring(Vec::new()))
        {
            *cause = Cause::Offline.q850();
        }
        self
    }
}

/// The value of `FED_SERVICE` for a service.
pub(super) fn service_text(call: &ServiceCall) -> String {
    let user = call.user.as_ref().map_or("", |user| user.as_str());
    format!("{}/{}/{user}", call.service.entry(), call.argument)
}
