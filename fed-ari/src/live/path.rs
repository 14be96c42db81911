//! Follows a conversation through bridges and Local pairs to its parties.

use fed_core::ids::DeviceId;
use serde::{Deserialize, Serialize};

use super::{Model, Party, channel::other_half, event::BridgeKind};
use crate::names::PREFIX;

/// Channels in a row at one server.
const MOST_CHANNELS: usize = 24;
/// `Dial` answers its caller and bridges it within this time.
const AT_ONCE_MS: u64 = 100;

/// One of the two directions from a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// Towards its bridge.
    Bridge,
    /// Towards its phone, its other half, or the other server.
    Behind,
}

/// Why a walk goes no further at this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// It has reached a party or a leg to another server.
    Terminal,
    /// The last channel is in no conversation: it is being connected, is parked, or talks to an application.
    Open,
    /// With its name.
    Conference(String),
    /// A bridge with more than two members.
    Several,
}

/// What is at one end of a conversation, at whichever server. Nodes exchange it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum End {
    Party(Party),
    /// With the id of the room.
    Room(String),
    /// See [`Stop::Open`].
    Open,
    /// Several parties, or a server that has not reported.
    Unknown,
}

/// A conversation as it passes this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    /// From the first end to the second.
    pub(crate) channels: Vec<String>,
    pub(crate) ends: [End; 2],
    /// Whether none of its channels has had another peer, or has talked to an application.
    pub(crate) is_first: bool,
}

impl Path {
    /// Each end, with the channels in the order that begins there.
    pub(crate) fn sides(&self) -> [(&End, Vec<&str>); 2] {
        let names = || self.channels.iter().map(String::as_str);
        [
            (&self.ends[0], names().collect()),
            (&self.ends[1], names().rev().collect()),
        ]
    }
}

impl End {
    /// The device of a phone.
    pub(crate) fn device(&self) -> Option<DeviceId> {
        match self {
            Self::Party(party) => DeviceId::new(&party.device).ok(),
            _ => None,
        }
    }
}

impl Model {
    /// The other channel of a bridge of two.
    pub(crate) fn peer(&self, name: &str) -> Option<&str> {
        self.across(name).ok()
    }

    /// The name of the conference that a channel is in.
    pub(crate) fn conference(&self, name: &str) -> Option<String> {
        match self.across(name) {
            Err(Stop::Conference(name)) => Some(name),
            _ => None,
        }
    }

    /// Whether a channel is in a bridge in which it can talk to another.
    pub(crate) fn is_connected(&self, name: &str) -> bool {
        self.across(name) != Err(Stop::Open)
    }

    fn across(&self, name: &str) -> Result<&str, Stop> {
        let bridge = self.channels.get(name).and_then(|channel| channel.bridge.as_ref());
        let bridge = bridge.and_then(|id| self.bridges.get(id)).ok_or(Stop::Open)?;
        match &bridge.kind {
            BridgeKind::Conference(name) => Err(Stop::Conference(name.clone())),
            BridgeKind::Holding => Err(Stop::Open),
            BridgeKind::Basic if bridge.members.len() > 2 => Err(Stop::Several),
            BridgeKind::Basic => {
                let peer = bridge.members.iter().find(|member| *member != name);
                peer.map(String::as_str).ok_or(Stop::Open)
            }
        }
    }

    /// The channel, and those that follow it on one side.
    pub(crate) fn walk(&self, name: &str, mut side: Side) -> (Vec<String>, Stop) {
        let mut channels = vec![name.to_owned()];
        while let Some(last) = channels.last().filter(|_| channels.len() <= MOST_CHANNELS) {
            let partner = || self.channels.get(last)?.partner.clone();
            let next = match (side, other_half(last).or_else(partner)) {
                (Side::Bridge, _) => self.across(last).map(str::to_owned),
                (Side::Behind, None) => Err(Stop::Terminal),
                (Side::Behind, Some(half)) => self.channels.contains_key(&half).then_some(half).ok_or(Stop::Open),
            };
            match next {
                Ok(next) => channels.push(next),
                Err(stop) => return (channels, stop),
            }
            side = if side == Side::Bridge {
                Side::Behind
            } else {
                Side::Bridge
            };
        }
        (channels, Stop::Several)
    }

    /// The channel of the party or of the leg to another server on one side, past any Local pairs.
    pub(crate) fn terminal(&self, name: &str, side: Side) -> Option<String> {
        let (mut channels, stop) = self.walk(name, side);
        channels.pop().filter(|_| stop == Stop::Terminal)
    }

    /// What is on one side of a channel.
    pub(crate) fn end(&self, name: &str, side: Side) -> End {
        let (channels, stop) = self.walk(name, side);
        // A channel stands for what is behind it: the Local channel of a mobile does so for the provider's leg.
        let facing = channels.iter().skip(usize::from(side == Side::Bridge)).step_by(2);
        if let Some(party) = facing.filter_map(|name| self.channels.get(name)?.party.as_ref()).next() {
            return End::Party(party.clone());
        }
        match stop {
            Stop::Terminal => channels.last().map_or(End::Unknown, |leg| self.far_end(leg)),
            Stop::Open => End::Open,
            Stop::Conference(name) => name
                .strip_prefix(PREFIX)
                .map_or(End::Unknown, |id| End::Room(id.to_owned())),
            Stop::Several => End::Unknown,
        }
    }

    /// The channel that has entered a home's dialplan, and to whose call that dialplan has added this channel.
    pub(crate) fn entered_before(&self, name: &str) -> Option<String> {
        let channel = self.channel(name)?;
        let has_entered = |other: &super::Channel| other.is_in_own_dialplan && other.linked == channel.linked;
        let mut others = self.channels_of(&channel.call).filter(|other| *other != name);
        others
            .find(|other| self.channel(other).is_some_and(has_entered))
            .cloned()
    }

    /// Whether a channel stands for a phone at another server, but that server has connected it to something else.
    pub(crate) fn has_lost_visitor(&self, name: &str) -> bool {
        let Some((channel, visitor)) = self.channels.get(name).and_then(|of| Some((of, of.visitor.as_ref()?))) else {
            return false;
        };
        let side = if channel.partner.is_some() {
            Side::Bridge
        } else {
            Side::Behind
        };
        let end = self.terminal(name, side).map(|leg| self.far_end(&leg));
        end.is_some_and(|end| end != End::Unknown && end.device().as_ref() != Some(visitor))
    }

    /// The channel that takes a call for this phone's stand-in contact, in the same call as `name`. It is returned once.
    pub(crate) fn release_stand_in(&mut self, name: &str, device: &DeviceId) -> Option<String> {
        let call = self.channels.get(name)?.call.clone();
        let mut stand_ins = self
            .channels
            .iter_mut()
            .filter(|(_, of)| of.call == call && of.partner.is_some());
        stand_ins.find_map(|(name, of)| of.visitor.take_if(|visitor| visitor == device).map(|_| name.clone()))
    }

    /// [`Model::has_lost_visitor`], once.
    pub(crate) fn forget_lost_visitor(&mut self, name: &str) -> bool {
        let is_lost = self.has_lost_visitor(name);
        (self.channels.get_mut(name)).is_some_and(|channel| channel.visitor.take_if(|_| is_lost).is_some())
    }

    /// Whether either end of a channel's conversation holds it.
    pub(crate) fn is_on_hold(&self, name: &str) -> bool {
        let channels = self.path(name).channels;
        channels
            .iter()
            .filter_map(|name| self.channels.get(name))
            .any(|channel| channel.is_holding)
    }

    pub(crate) fn path(&self, name: &str) -> Path {
        let ((mut channels, _), (ahead, _)) = (self.walk(name, Side::Behind), self.walk(name, Side::Bridge));
        channels.reverse();
        channels.extend(ahead.into_iter().skip(1));
        let is_first = channels
            .iter()
            .filter_map(|name| self.channels.get(name))
            .all(|channel| {
                let waited_ms = channel
                    .answered_ms
                    .map_or(0, |answered| self.now_ms.saturating_sub(answered));
                waited_ms <= AT_ONCE_MS
            });
        Path {
            channels,
            ends: [Side::Behind, Side::Bridge].map(|side| self.end(name, side)),
            is_first,
        }
    }
}
