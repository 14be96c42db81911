//! What one node knows to have happened in a call. The facts of all nodes make up the call's events and its story.
//!
//! Nodes of different versions exchange and store these types, so their names are frozen.

use fed_core::ids::DeviceId;
use serde::{Deserialize, Serialize};

/// A person at one end of a call. Unknown values are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Party {
    /// The id of the user.
    pub user: String,
    /// The id of the device.
    pub device: String,
    /// The id of the trunk of an outside party.
    pub trunk: String,
    /// The user's first number, or the caller ID.
    pub number: String,
    /// The display name.
    pub name: String,
    /// Whether it is the user's mobile.
    pub is_mobile: bool,
    /// Whether a provider's caller has withheld the number.
    pub is_withheld: bool,
}

/// What became of a call. Of those that its facts have, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It was refused or dropped, and reached nobody.
    Failed,
    /// It was meant for somebody who did not answer.
    Missed,
    /// The caller gave up in a queue or menu.
    Abandoned,
    /// The caller left a message.
    Voicemail,
    /// A party, a room or a feature code took it.
    Answered,
}

/// The kind of a fact, and the meaning of its detail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The party has dialled the detail.
    Started,
    /// The DID.
    Inbound,
    /// The number, if the party's phone was called first to place the call.
    Dialled,
    /// A client of the API has placed the call to this number.
    Requested,
    /// The user whom the call is for.
    Sought,
    /// The id of a ring group.
    Group,
    /// The call is to an emergency number.
    Emergency,
    /// The id of a trunk that is dialled.
    Trunk,
    /// The same for a call to a user's mobile.
    MobileTrunk,
    /// A phone has forwarded the call to this number, by a 302.
    Forwarded,
    /// The caller has been answered, by a party or a service.
    Served,
    /// A party from a joined call now talks in this one. The detail is `caller` if it had placed that call.
    Connected,
    /// The caller talks to this party at another server, which may fail before it is asked.
    Reached,
    /// The id of a recording that has started.
    Recorded,
    /// A client of the API hangs up a channel.
    Dropped,
    /// The explanation of a routing decision.
    Routed,
    /// The id of a menu.
    Menu,
    /// The caller's choice in a menu.
    Key,
    /// Keys that the menu does not have.
    InvalidKey,
    /// The id of a queue.
    Queued,
    /// Why the caller has left a queue: `answered`, or Asterisk's status.
    Dequeued,
    /// The caller has hung up in a queue or menu.
    Abandoned,
    /// The party rings.
    Ringing,
    /// The party has answered.
    Answered,
    /// The party holds the call.
    Held,
    /// The party has resumed it.
    Resumed,
    /// The party has transferred the call and left it. The detail is the target of a blind transfer.
    Transferred,
    /// The parking slot.
    Parked,
    /// The call has left this parking slot.
    Unparked,
    /// The id of a room.
    Room,
    /// The user whose mailbox has answered.
    Mailbox,
    /// The caller has recorded a message.
    Voicemail,
    /// The other server has failed, and the call waits to be reconnected.
    Reconnecting,
    /// It has been reconnected.
    Reconnected,
    /// The id of a call that continues in this one.
    Joined,
    /// The id of the call in which this one continues.
    Merged,
    /// The party has hung up or rejected the call. The detail is the Q.850 cause.
    HungUp,
    /// The server has released the party. The detail is the Q.850 cause.
    Released,
    /// The call has no channel left at this server. The detail lists the nodes to which it was sent, with commas.
    Ended,
    /// A kind of a later version.
    #[serde(other)]
    Unknown,
}

impl Kind {
    pub(super) fn outcome(self) -> Option<Outcome> {
        match self {
            Self::Started => Some(Outcome::Failed),
            Self::Ringing | Self::Queued | Self::Mailbox => Some(Outcome::Missed),
            Self::Abandoned => Some(Outcome::Abandoned),
            Self::Voicemail => Some(Outcome::Voicemail),
            Self::Answered | Self::Room | Self::Connected | Self::Reached => Some(Outcome::Answered),
            _ => None,
        }
    }

    /// Whether it is a step of the call's story. The others only add to its account.
    pub(crate) fn is_step(self) -> bool {
        use Kind::{Group, MobileTrunk, Reached, Served, Sought, Trunk};
        !matches!(self, Sought | Group | Trunk | MobileTrunk | Served | Reached)
    }
}

/// One thing that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fact {
    /// The id of the call.
    pub call: String,
    /// Unix time.
    pub at_ms: u64,
    /// What happened.
    pub kind: Kind,
    /// The party that it concerns, if that is at this server, with the name of its channel.
    pub party: Option<(String, Party)>,
    /// See [`Kind`].
    pub detail: String,
    /// How long a party that leaves was connected.
    pub seconds: Option<u64>,
    /// The call's outcome is at least this.
    pub outcome: Option<Outcome>,
    /// It happened earlier, and may have been reported already.
    pub is_restated: bool,
}

/// Bytes of any text of a party, or of an id. Honest nodes stay far below it.
const LONGEST_NAME: usize = 400;
const LONGEST_DETAIL: usize = 4_000;

pub(super) fn is_call_id(text: &str) -> bool {
    text.len() <= LONGEST_NAME && text.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-".contains(&c))
}

impl Party {
    pub(super) fn is_plausible(&self) -> bool {
        [&self.user, &self.device, &self.trunk, &self.number, &self.name]
            .iter()
            .all(|text| text.len() <= LONGEST_NAME)
    }
}

impl Fact {
    /// About the bytes that it takes.
    pub(crate) fn size(&self) -> usize {
        let texts = (self.party.iter())
            .flat_map(|(channel, of)| [channel, &of.user, &of.device, &of.trunk, &of.number, &of.name]);
        size_of::<Self>() + texts.chain([&self.call, &self.detail]).map(String::len).sum::<usize>()
    }

    /// Whether an honest node can have stated it.
    pub(crate) fn is_plausible(&self) -> bool {
        let is_party = |(channel, party): &(String, Party)| channel.len() <= LONGEST_NAME && party.is_plausible();
        is_call_id(&self.call)
            && self.detail.len() <= LONGEST_DETAIL
            && self.party.as_ref().is_none_or(is_party)
            && (self.kind != Kind::Merged || is_call_id(&self.detail))
    }
}

/// What a call handler knows about a channel, and no event shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Note {
    /// A step of the call, with its detail.
    Step(Kind, String),
    /// A routing decision, and what it alone makes of the call.
    Routed(String, Option<Outcome>),
    /// The trunk and the number of a provider's caller, after the trunk's rules.
    Caller {
        trunk: String,
        number: String,
        is_withheld: bool,
    },
    /// The channel begins a wait, or rejoins it at this server.
    Waits(super::Wait),
    /// The channel is about to dial a user's mobile.
    DialsMobile,
    /// The channel takes the call that this other one has made to the stand-in contact of a device.
    StandsIn(String, DeviceId),
    /// The channel continues in a home's own dialplan, for this reason. The device has dialled from another server.
    EntersDialplan(String, Option<DeviceId>),
}

/// At most `most` characters, none of which controls a terminal.
pub(super) fn printable(text: &str, most: usize) -> String {
    let chars = text.chars().take(most);
    chars.map(|c| if c.is_control() { ' ' } else { c }).collect()
}
