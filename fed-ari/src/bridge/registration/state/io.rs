//! Inputs and effects of the state machine.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::{
    command::Command,
    ids::{ContactUri, Revision},
};

use super::bindings::{Ages, Rival};
use crate::{
    client::{Contact, Ended, Fields},
    port::Proposed,
};

/// Long enough for a loaded registrar to finish replacing one contact with another.
pub(crate) const SOON: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// Asterisk reports a contact as present: a registration, a refresh or the echo of the bridge's own write.
    ContactUp(ContactUri, Arrival),
    /// Asterisk reports a contact as removed at this time.
    ContactDown(ContactUri, Instant),
    /// The map replaced this node's binding of the contact.
    Superseded(ContactUri),
    /// The result of a check.
    Listed(Listing),
    /// The result of the running job.
    Done(Outcome),
}

/// When a registration happened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    /// The local replica's revision when the event arrived. Waiting in a queue does not make a registration newer.
    pub(crate) basis: Revision,
    /// The event's timestamp on this host's monotonic clock.
    pub(crate) at: Instant,
}

/// A device's contacts in Asterisk. The local replica has caught up with the cluster since they were read.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    pub(crate) contacts: Vec<Contact>,
    /// When reading began.
    pub(crate) started: Instant,
    /// Whether it is part of a full resync.
    pub(crate) full: bool,
    pub(crate) watermark: Option<Revision>,
    /// Ages of the rivals of deferred and displaced registrations.
    pub(crate) ages: Arc<Ages>,
}

#[derive(Debug)]
pub(crate) enum Effect {
    Run(Job),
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
    /// When the input that caused it arrived.
    pub(crate) since: Instant,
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
    Ages(Ages),
    Read(Option<Fields>),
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
