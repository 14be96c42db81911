//! What operators do to whole servers. These are tables of their own, because [`Action`](super::Action) is frozen.

use serde::{Deserialize, Serialize};

use super::{Plan, Selector};
use crate::network::Backend;

/// A `[[mishap]]` table. `at` is in seconds since the clients began.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Mishap {
    /// These nodes restart at once at other addresses. If all do, one is told where the others are.
    Move { at: f64, who: Selector },
    /// A copy of this node runs at another address for a while, in its place. Then the original returns.
    Clone { at: f64, who: Selector },
    /// A majority loses writes that one node keeps. This happens after the load, whose history it would break.
    Rollback {},
}

impl Mishap {
    pub(crate) fn at(&self) -> Option<f64> {
        match self {
            Self::Move { at, .. } | Self::Clone { at, .. } => Some(*at),
            Self::Rollback {} => None,
        }
    }

    pub(super) fn check(&self, plan: &Plan) -> Result<(), String> {
        match self.at() {
            _ if plan.backend == Backend::Proxy || plan.disks || plan.nodes < 3 => {
                Err("a mishap needs three nodes or more, network namespaces and real disks".to_owned())
            }
            Some(at) if !(0.0..=plan.seconds).contains(&at) => {
                Err(format!("a mishap at {at} s is not within the plan"))
            }
            _ => Ok(()),
        }
    }
}
