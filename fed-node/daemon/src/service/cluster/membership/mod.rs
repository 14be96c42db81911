//! Plans for membership changes. A plan's id encodes the action and the membership it is based on; `apply` plans again
//! and proceeds only if the id is unchanged.

mod id;
pub mod plan;

pub use id::{Action, Basis, NoPlan, PlanId};
pub use plan::{Federation, Member, Plan, Shape, plan};
