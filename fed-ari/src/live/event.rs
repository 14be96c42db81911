//! The AMI events that the model reads.
//!
//! [`genuine`] has checked the start of each, up to the name of its channel. Later headers can be a caller's text, so
//! they only ever describe that same channel.

use super::{State, fact::printable};
use crate::{
    ami::{
        Packet, genuine,
        text::{present, redacted, unescaped},
    },
    names::PARKING_LOT,
};

pub(crate) const EVENTS: &[&str] = &[
    "Newchannel",
    "Newstate",
    "DialState",
    "MessageWaiting",
    "Hold",
    "Unhold",
    "HangupRequest",
    "Hangup",
    "BridgeEnter",
    "BridgeLeave",
    "BlindTransfer",
    "AttendedTransfer",
    "MusicOnHoldStop",
    "DTMFEnd",
    "UserEvent",
    "ParkedCall",
    "UnParkedCall",
    "ParkedCallGiveUp",
    "ParkedCallTimeOut",
];

/// Asterisk's limit for extensions and caller IDs.
const FIELD: usize = 79;
/// Its limit for unique ids.
const ID: usize = 149;

/// A channel as an event describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(super) state: State,
    pub(super) number: String,
    pub(super) name: String,
    pub(super) extension: String,
    /// The ids are empty if a caller's text has added lines to the event.
    pub(super) id: String,
    pub(super) linked: String,
    /// Whether it is in the dialplan for emergency calls.
    pub(super) is_emergency: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BridgeKind {
    Basic,
    /// With its name.
    Conference(String),
    /// Its members do not hear each other, as in a parking lot.
    Holding,
}

/// What happened to a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Created(Snapshot),
    Changed(Snapshot),
    /// Its party plays early media. With the number that the channel shows.
    Progressed(String),
    Holding(bool),
    /// Its party has hung up.
    HangupRequested,
    /// With the Q.850 cause.
    HungUp(u8, Snapshot),
    /// With the id of the bridge.
    Entered(String, BridgeKind),
    Left(String),
    /// Its party has transferred the call to this extension.
    BlindTransfer {
        target: String,
        moved: Option<String>,
    },
    /// Its party has joined the call with that of its `second` channel. If one of the two runs an application, the
    /// other's peer takes that one's place.
    AttendedTransfer {
        second: Option<String>,
        /// That peer, in that case.
        moved: Option<String>,
    },
    MusicStopped,
    Key(char),
    /// A leg from another server has brought this call id.
    Arrived(String),
    MessageRecorded,
    /// It has changed a mailbox of `app_voicemail`, by leaving a message or by listening to some.
    MailboxChanged,
    Emergency,
    /// It has answered this leg from another server in another codec.
    Decodes(String),
    /// It has entered or left a parking slot.
    Slot(u32, bool),
}

impl Snapshot {
    pub(super) fn of(packet: &Packet) -> Self {
        let text = |value: Option<String>| printable(&value.unwrap_or_default(), FIELD);
        let id = |name| match genuine::has_whole_channel(packet) {
            true => printable(packet.get(name), ID),
            false => String::new(),
        };
        Self {
            state: match packet.get("ChannelStateDesc") {
                "Up" => State::Up,
                "Ring" => State::Calling,
                "Ringing" => State::Ringing,
                _ => State::Down,
            },
            number: text(redacted(packet.get("CallerIDNum"))),
            name: text(unescaped(packet.get("CallerIDName"))),
            extension: text(redacted(packet.get("Exten"))),
            id: id("Uniqueid"),
            linked: id("Linkedid"),
            is_emergency: id("Context") == "fed-emergency",
        }
    }
}

impl Event {
    /// The event, with the name of its channel. `None` if it does not concern the model.
    pub(crate) fn parse(packet: &Packet) -> Option<(&str, Self)> {
        let last = |name| packet.all(name).last().unwrap_or_default();
        let bridge = || printable(packet.get("BridgeUniqueid"), ID);
        let is_success = || packet.get("Result") == "Success";
        let (prefix, event) = match packet.event() {
            "Newchannel" => ("", Self::Created(Snapshot::of(packet))),
            "Newstate" => ("", Self::Changed(Snapshot::of(packet))),
            "DialState" if packet.get("DialStatus") == "PROGRESS" => {
                let number = redacted(packet.get("DestCallerIDNum")).unwrap_or_default();
                ("Dest", Self::Progressed(printable(&number, FIELD)))
            }
            "MessageWaiting" if genuine::has_whole_channel(packet) && packet.get("New") != "0" => {
                ("", Self::MailboxChanged)
            }
            name @ ("Hold" | "Unhold") => ("", Self::Holding(name == "Hold")),
            "HangupRequest" => ("", Self::HangupRequested),
            "Hangup" => (
                "",
                Self::HungUp(last("Cause").parse().unwrap_or(0), Snapshot::of(packet)),
            ),
            "BridgeEnter" => {
                let kind = match (packet.get("BridgeType"), packet.get("BridgeCreator")) {
                    // `BridgeWait` and parking differ in their type, but not in this.
                    _ if packet.get("BridgeTechnology") == "holding_bridge" => BridgeKind::Holding,
                    ("parking", _) => BridgeKind::Holding,
                    (_, "ConfBridge") => BridgeKind::Conference(printable(packet.get("BridgeName"), FIELD)),
                    _ => BridgeKind::Basic,
                };
                ("", Self::Entered(bridge(), kind))
            }
            "BridgeLeave" => ("", Self::Left(bridge())),
            "BlindTransfer" if is_success() => {
                // This extension completes an attended transfer whose second call is at another server.
                let target = Some(last("Extension")).filter(|target| *target != "external_replaces");
                let target = printable(&target.and_then(redacted).unwrap_or_default(), FIELD);
                let moved = genuine::channel(packet, "Transferee").map(str::to_owned);
                ("Transferer", Self::BlindTransfer { target, moved })
            }
            "AttendedTransfer" if is_success() => {
                let event = Self::AttendedTransfer {
                    second: genuine::channel(packet, "SecondTransferer").map(str::to_owned),
                    moved: genuine::channel(packet, "Transferee")
                        .filter(|_| last("DestType") == "App")
                        .map(str::to_owned),
                };
                ("OrigTransferer", event)
            }
            "MusicOnHoldStop" => ("", Self::MusicStopped),
            "DTMFEnd" if packet.get("Direction") == "Received" => ("", Self::Key(packet.get("Digit").chars().next()?)),
            "UserEvent" => match packet.get("UserEvent") {
                "FedCall" => ("", Self::Arrived(printable(present(last("FedCall"))?, ID))),
                "FedDecode" => ("", Self::Decodes(printable(last("Leg"), ID))),
                "FedEmergency" => ("", Self::Emergency),
                "FedVoicemail" => ("", Self::MessageRecorded),
                _ => return None,
            },
            name if name.contains("ParkedCall") && packet.get("Parkinglot") == PARKING_LOT => {
                let slot = packet.get("ParkingSpace").parse().ok()?;
                ("Parkee", Self::Slot(slot, name == "ParkedCall"))
            }
            _ => return None,
        };
        Some((genuine::channel(packet, prefix)?, event))
    }
}
