//! How calls reach fed-node, and what every feature builds on.
//!
//! There is one protocol, over FastAGI or Stasis: the dialplan names a request, and fed-node reads and sets named channel
//! variables. [`routing`] answers the requests of calls to numbers with all their stages. [`handler`] runs a feature's
//! handler, which returns the next [`Step`]. Asterisk's own applications then connect the call, so it outlives fed-node.

mod admission;
pub(crate) mod behind;
mod beyond;
mod channel;
mod clocks;
mod context;
mod decide;
mod decision;
mod dialling;
mod fastagi;
mod guesses;
mod handler;
mod legacy;
mod legs;
mod media;
mod offer;
mod places;
mod relay;
mod remote;
mod resolver;
mod router;
mod routing;
mod session;
mod source;
mod stasis;
mod step;
mod talk;
#[cfg(test)]
pub(crate) mod testing;
mod ticket;
mod turns;
mod used;
mod variables;

pub use channel::AgiReply;
pub(crate) use context::{Context, Ended, Pin, Result};
pub use decide::{Ask, Moment, Question, in_vain};
pub use decision::{Decision, Stage, decide, devices, told, variables};
pub use dialling::Leg;
pub use fastagi::FastAgi;
pub(crate) use handler::{Entry, Feature, entry};
pub(crate) use legs::{LABEL, label};
pub use places::FastAgiStats;
pub use router::{READ_BUDGET, Router, RouterCounts};
pub use session::{Handler, Session};
pub(crate) use source::Source;
pub use stasis::answer_stasis;
pub(crate) use step::{Ending, MOST_PASSES, Step, Then};
pub use ticket::OwnDial;
pub(crate) use ticket::passed_on_headers;
pub use turns::Turn;
pub use variables::{Told, Variables, at_once, contacts, question};

/// The dialplan that every call needs.
pub(crate) const DIALPLAN: &[&str] = &[
    include_str!("dialplan/numbers.conf"),
    include_str!("dialplan/call.conf"),
    include_str!("dialplan/fallback.conf"),
    include_str!("dialplan/trunk.conf"),
    include_str!("dialplan/leg.conf"),
    include_str!("dialplan/forward.conf"),
    include_str!("dialplan/ask.conf"),
    include_str!("dialplan/hints.conf"),
    include_str!("dialplan/service.conf"),
    include_str!("dialplan/session.conf"),
];

/// The handlers that belong to no feature.
pub(crate) const BASE: Feature = Feature::new(&[
    entry!("fed-remote/arrival", remote::arrival).unprivileged(),
    entry!("fed-announce/closed", async |_| Ok(Step::End(Ending::CLOSED))).unprivileged(),
    entry!("fed-feature/enter", handler::enter_record).unprivileged(),
]);
