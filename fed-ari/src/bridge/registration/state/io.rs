//! Inputs and effects of the state machine.

use std::time::{Duration, Instant, SystemTime};

use fed_core::{
    command::Command,
    ids::{ContactUri, Revision},
};

use super::{bindings::Rival, order::Answers};
use crate::{
    client::{Contact, ContactStatus, Ended, Fields},
    port::Proposed,
};

/// Long enough for most events that are on their way to arrive.
pub(crate) const SOON: Duration = Duration::from_millis(250);

/// One moment on this host's two clocks. Asterisk stores expiries by the wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) instant: Instant,
    pub(crate) wall: SystemTime,
}

#[derive(Debug)]
pub(crate) enum Input {
    Event(ContactUri, Event),
    /// The map replaced this node's binding of the contact.
    Superseded(ContactUri),
    Listed(Listing),
    /// A floating address has changed hands, or another node has bound a contact on one.
    Holdings,
    /// Another part of the node has to write the device's contacts.
    Reserve,
    /// It has finished, and has created these contacts again.
    Release(Vec<ContactUri>),
    /// The result of the running job.
    Done(Outcome),
}

/// An unfiltered `ContactStatusChange`: a REGISTER, a qualify, the bridge's own write, or a copy of one of these.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    pub(crate) status: ContactStatus,
    /// Identifies copies.
    pub(crate) timestamp: Option<SystemTime>,
    pub(crate) arrival: Arrival,
}

/// When a registration happened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    /// The local replica's revision when the event arrived. Waiting in a queue does not make a registration newer.
    pub(crate) basis: Revision,
    /// The event's timestamp on this host's monotonic clock.
    pub(crate) at: Instant,
}

/// All contacts of a device in Asterisk.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    pub(crate) contacts: Vec<Contact>,
    /// When reading began.
    pub(crate) started: Instant,
    /// An unknown contact has registered after this: the sync watermark, or the previous poll.
    pub(crate) after: Option<Arrival>,
    /// Whether this is a check, so that the local replica has caught up with the cluster since. A poll
    /// lists only PJSIP's contacts.
    pub(crate) is_check: bool,
}

#[derive(Debug)]
pub(crate) enum Effect {
    Run(Job),
    /// Let the oldest reservation write. No job runs until it is released.
    Grant,
    /// List the device's contacts and answer with [`Input::Listed`].
    Check(When),
    /// Reroute calls that still ring the device at this node.
    RerouteCalls,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum When {
    Now,
    /// After [`SOON`].
    Soon,
    /// In the background, after a delay that lets late events arrive.
    Later,
}

/// One request to Asterisk or the cluster about one contact.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) uri: ContactUri,
    pub(crate) action: Action,
    /// The event of a new registration, or else the contact's last event or read.
    pub(crate) since: Instant,
    /// Whether a new registration may wait for it.
    pub(crate) is_urgent: bool,
}

#[derive(Debug)]
pub(crate) enum Action {
    /// A `Bind` or an `Unbind`.
    Propose(Box<Command>),
    /// Wait until the local replica has caught up.
    SyncReplica,
    AskPeers(Vec<Rival>),
    ReadContact,
    /// Set the expiry to the past. Unlike a deletion, this cannot discard a concurrent REGISTER without an event.
    ExpireContact,
    /// Make Asterisk drop the expired contact.
    PurgeContact,
    /// Delete a contact that cannot be expired, provided it still has these fields.
    DeleteContact(Fields),
    RestoreContact(Fields),
    /// Read the aor and its contacts.
    Survey,
    /// Write an inherited contact.
    PlaceContact(Fields),
}

impl Action {
    pub(crate) fn is_for_asterisk(&self) -> bool {
        !matches!(self, Self::Propose(_) | Self::SyncReplica | Self::AskPeers(_))
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    Committed(Proposed),
    Synced,
    Answers(Answers),
    Read(Option<Fields>),
    /// The contacts and the aor; `None` if Asterisk has no such aor, or it is another phone's.
    Surveyed(Option<(Listing, Fields)>),
    /// Whether Asterisk accepted the write.
    Written(bool),
    Ended(Ended),
    Failed(Failure),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// Had no effect, and an immediate retry would fail too.
    Refused,
    /// Had no effect; worth retrying soon.
    Busy,
    /// May have taken effect.
    Unknown,
}
