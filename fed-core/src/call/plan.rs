//! What a call does, step by step.

use super::service::ServiceCall;
use crate::features::mobile::MobileLeg;
use crate::ids::UserId;
use crate::route::{Cause, Outside, StageCondition, Target};

/// What to do with a call, and why.
///
/// The first step comes first. When a step ends unanswered, the next is the first later one whose `after` names it
/// and whose `on` fits how it ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Plan {
    /// Empty if the call is refused.
    pub steps: Vec<Step>,
    /// Why it is refused, or how it ends if no step is answered.
    pub cause: Cause,
    /// Each part of the decision, in words.
    pub explanation: Vec<String>,
}

/// One step of a [`Plan`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Step {
    /// What happens.
    pub action: Action,
    /// Seconds until it counts as unanswered.
    pub timeout_s: u16,
    /// The index of the step that this one follows; the first names itself.
    pub after: usize,
    /// How that step must have ended.
    pub on: StageCondition,
    /// A mobile that rings together with the devices, of which there may then be none.
    pub mobile: Option<MobileLeg>,
    /// Members of a group who ring together with the devices, each through the dialplan of its home.
    pub at_home: Vec<UserId>,
    /// What the phones show before the caller's name.
    pub name_prefix: Option<String>,
    /// The id of the ring group that it belongs to.
    #[doc(hidden)]
    pub group: Option<String>,
}

impl Step {
    /// A step that follows the one at index `after`.
    #[must_use]
    pub fn new(action: Action, timeout_s: u16, after: usize, on: StageCondition) -> Self {
        Self {
            action,
            timeout_s,
            after,
            on,
            mobile: None,
            at_home: Vec::new(),
            name_prefix: None,
            group: None,
        }
    }
}

/// What a [`Step`] does.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Rings devices together.
    Ring(Vec<Target>),
    /// Hands the call to a feature. No step follows.
    Enter(ServiceCall),
    /// Dials the external target of a forward.
    DialOut(Outside),
}
