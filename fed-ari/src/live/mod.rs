//! The live calls of one Asterisk, as a pure state machine.
//!
//! [`Model`] takes [`Event`]s from AMI, [`Note`]s from call handlers and [`Report`]s from other nodes, and yields
//! [`Change`]s. Each input costs work in proportion to the call that it concerns. `runtime::calls` is its shell.
//!
//! Channels are joined by bridges, Local pairs and legs to other servers. A chain of those is a [`Path`], whose two
//! [`End`]s are the present parties of a conversation.

mod account;
mod audit;
mod calls;
mod channel;
mod event;
mod fact;
mod fate;
mod legs;
mod model;
mod path;
#[cfg(test)]
pub(crate) mod tests;
mod wait;

use std::sync::Arc;

pub use self::{
    account::{Account, EndCause, Estimate, Leg},
    fact::{Fact, Kind, Outcome, Party},
    wait::{Wait, outcome_of},
};
pub(crate) use self::{
    audit::{Adopted, Listed},
    channel::{Channel, Role, State, other_half},
    event::{EVENTS, Event},
    fact::Note,
    fate::Fate,
    legs::{Key, Next, Report, key_of},
    model::Model,
    path::{End, Path, Side, Stop},
};

/// What an input has changed. Channels are given by name.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    /// A channel is new, or has changed its state or its hold.
    State(String),
    Answered(String),
    /// A channel has entered a bridge in which it can talk.
    Entered(String),
    /// A bridge at this server has completed or changed this path.
    Bridged(Arc<Path>),
    /// Another server has reported a new party at an end of this path.
    PartyChanged(Arc<Path>),
    /// The dialplan would give this channel's next legs another call id than this one.
    Relabelled(String, String),
    MusicStopped(String),
    /// A blind transfer has sent this channel to this number.
    Sent(String, String),
    /// Asterisk is about to decode the audio of this leg from another server.
    Decodes(String),
    /// A key that the channel's party has pressed.
    Key(String, char),
    /// A channel has hung up.
    Ended(String, Arc<Channel>),
    /// A parking slot was filled or emptied.
    Slot(u32, bool),
    /// [`Model::take_changed`] has more. It is urgent if it corrects an earlier report.
    LegsChanged {
        is_urgent: bool,
    },
    /// A fact, and whether it belongs into the call's stored story.
    Fact(Arc<Fact>, bool),
    /// A wait in a queue has an outcome, or more is known about it.
    Waited(Box<Wait>),
}

impl Change {
    /// The conversation whose parties may have changed.
    pub(crate) fn path(&self) -> Option<&Path> {
        match self {
            Self::Bridged(path) | Self::PartyChanged(path) => Some(path),
            _ => None,
        }
    }
}
