//! Live state that is shared outside the Raft log: calls, parked calls, the counts of `app_voicemail` and the hints of homes.
//!
//! Each node owns the entries of its Asterisk and sends its peers a snapshot, then deltas. A peer's entries count only
//! while the session in which they were sent is open.
//!
//! An update also names the devices that its sender follows. A device's calls go only to those nodes, unless they count
//! towards a [limit](has_call_limit), which every node must know to route a call.

mod lamp;
mod table;

use serde::{Deserialize, Serialize};

use crate::ids::{DeviceId, NodeId};

pub use crate::features::class::has_call_limit;
pub use crate::features::parking::Slot;
pub use crate::features::pickup::{directed_pickup, group_pickup, pull};
pub use lamp::Lamp;
pub use table::{Table, Update};

/// What an entry describes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Subject {
    /// A device, with one entry per channel.
    Device(DeviceId),
    /// A parking slot.
    Slot(u32),
    /// A mailbox of `app_voicemail`, as `box@context`.
    Mailbox(String),
    /// The hint of a number or user in the dialplan of its home.
    Hint(String),
}

/// Identifies an entry within a node: its subject, and the channel name if the subject is a device.
pub type Key = (Subject, String);

/// The value of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Entry {
    /// A channel, and the Unix time in milliseconds at which it entered this state.
    Call(CallState, u64),
    /// The slot is occupied.
    Parked,
    /// The numbers of new and old messages.
    Messages(u32, u32),
    /// The state of a hint.
    Lamp(Lamp),
}

/// The state of a device's channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CallState {
    /// Placed by the device and not answered yet.
    Calling,
    /// The device is ringing.
    Ringing,
    /// Answered.
    Up,
    /// Put on hold by the device.
    Held,
}

/// A channel of a device.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Call {
    /// The node whose Asterisk has the channel.
    pub node: NodeId,
    /// The device.
    pub device: DeviceId,
    /// The channel's name, such as `PJSIP/alice-0000002a`.
    pub channel: String,
    /// Its state.
    pub state: CallState,
    /// When it entered that state, in Unix milliseconds by its node's clock.
    pub since_ms: u64,
}
