//! Routes calls from the map, for a dialplan that asks over FastAGI or Stasis.

pub use crate::call::{
    AgiReply, Ask, Decision, FastAgi, FastAgiStats, Handler, Leg, Moment, OwnDial, Question, READ_BUDGET, Router,
    RouterCounts, Session, Stage, Told, Turn, Variables, answer_stasis, at_once, contacts, decide, devices, in_vain,
    question, told, variables,
};
