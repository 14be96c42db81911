//! One channel, and what its name tells.

use fed_core::ids::{DeviceId, NodeId};

use super::{Party, Wait, legs::Leg};
use crate::ami::text::endpoint;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    /// Dialled, without a response.
    #[default]
    Down,
    /// Its party has placed a call, which is not answered.
    Calling,
    Ringing,
    Up,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Channel {
    /// Asterisk's unique id and linked id.
    pub(crate) id: String,
    pub(crate) linked: String,
    /// The id of its call.
    pub(crate) call: String,
    /// `None` for a channel that only passes the call on.
    pub(crate) party: Option<Party>,
    pub(crate) state: State,
    /// The Q.850 cause, once it has ended.
    pub(crate) cause: u8,
    /// The same as Asterisk has reported it, even if its party has hung up.
    pub(crate) reported_cause: u8,
    /// Whether it has put its peer on hold.
    pub(crate) is_holding: bool,
    /// The last channel with which it was alone in a bridge.
    pub(crate) last_peer: Option<String>,
    pub(crate) leg: Option<Leg>,
    pub(crate) bridge: Option<String>,
    /// The channel that takes its place after an attended transfer.
    pub(crate) successor: Option<String>,
    /// The other half of a leg that this Asterisk has sent to itself. The two pass the call on like a Local pair.
    pub(crate) partner: Option<String>,
    /// The phone at another server for which the channel stands at its home.
    pub(super) visitor: Option<DeviceId>,
    pub(super) is_in_own_dialplan: bool,
    /// Unix times.
    pub(crate) created_ms: u64,
    pub(super) answered_ms: Option<u64>,
    pub(super) ended_ms: Option<u64>,
    pub(crate) is_incoming: bool,
    /// Whether another channel has dialled it.
    pub(super) is_dialled: bool,
    pub(super) was_bridged: bool,
    /// Whether the federation has handled its call. It is set at the end.
    pub(super) is_routed: bool,
    pub(super) attendance: Attendance,
    pub(super) is_caller: bool,
    /// A caller whose phone was called first, and whose number has not been routed yet.
    pub(super) is_originated: bool,
    pub(super) has_hung_up: bool,
    /// In a queue or menu.
    pub(super) is_waiting: bool,
    pub(super) wait: Option<Wait>,
    /// Its party has come from a joined call, and has not talked in this one.
    pub(super) is_newcomer: bool,
    pub(super) is_reconnecting: bool,
    /// It replaces its phone's leg to the previous holder of a floating address.
    pub(crate) is_resumed: bool,
    /// It was answered before this node knew it, at an unknown time.
    pub(super) was_found_up: bool,
    /// Whether a fact has said that this caller was answered.
    pub(super) is_served: bool,
    pub(super) dials_mobile: bool,
    /// A leg from another server whose call id has not arrived.
    pub(super) awaits_id: bool,
    /// It has been in a conference, where Asterisk gives all members one linked id.
    pub(super) has_conferred: bool,
}

/// What the facts have said about a channel's party.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Attendance {
    #[default]
    Unannounced,
    Present,
    /// It has left, or another channel stands for it.
    Absent,
}

/// What the name of a channel tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role<'a> {
    /// One of Asterisk's channels for text messages and conference announcements.
    Helper,
    /// The half of a Local pair that stands for this user's mobile.
    Mobile(&'a str),
    Local,
    Node(NodeId),
    /// A provider's leg on this trunk.
    Trunk(&'a str),
    /// A phone, or an endpoint of the administrator's.
    Endpoint,
}

impl<'a> Role<'a> {
    pub(crate) fn of(channel: &'a str) -> Self {
        match channel.split_once('/') {
            None | Some(("Message" | "CBAnn" | "CBRec", _)) => return Self::Helper,
            Some(("Local", rest)) => {
                let mobile = rest.split_once("@fed-mobile-").filter(|_| rest.ends_with(";1"));
                let user = mobile.and_then(|(extension, _)| extension.split_once('~'));
                return user.map_or(Self::Local, |(user, _)| Self::Mobile(user));
            }
            Some(_) => {}
        }
        let endpoint = endpoint(channel).unwrap_or_default();
        let node = endpoint.strip_prefix("fed-node-").and_then(|id| id.parse().ok());
        let trunk = ["fed-line-", "fed-unprobed-"].map(|prefix| endpoint.strip_prefix(prefix));
        match (node, trunk[0].or(trunk[1])) {
            (Some(node), _) => Self::Node(NodeId(node)),
            (None, Some(trunk)) => Self::Trunk(trunk),
            (None, None) => Self::Endpoint,
        }
    }
}

/// The other half of a Local channel.
pub(crate) fn other_half(channel: &str) -> Option<String> {
    let (pair, half) = channel.rsplit_once(';').filter(|_| channel.starts_with("Local/"))?;
    Some(format!("{pair};{}", if half == "1" { 2 } else { 1 }))
}
