//! Finds a REGISTER that the bridge's deletion of a contact has discarded.
//!
//! ARI has no conditional write, and Asterisk reports the bridge's write exactly as it reports a REGISTER, so the two
//! can only be counted. A deletion yields one such event, if refresh events are enabled, and then `Removed`. An
//! endpoint can deliver each event several times; the deliveries of `Removed` show how often.

use std::time::Instant;

use super::io::{Arrival, SOON};
use crate::client::Fields;

/// The events up to and including one `Removed`.
#[derive(Debug, Default)]
struct Count {
    deliveries: usize,
    /// Those with a timestamp of their own.
    distinct: usize,
    removals: usize,
    latest: Option<Arrival>,
    /// The event before the latest, which is the bridge's write.
    register: Option<Arrival>,
}

#[derive(Debug)]
pub(super) struct Removal {
    /// The contact before the deletion.
    pub(super) backup: Fields,
    /// When it was registered, or else first read.
    pub(super) registered: Instant,
    /// The events that are no REGISTER: that of the expiry, if one is written, and a creation that may be pending.
    pub(super) writes: usize,
    open: Count,
    closed: Option<(Count, Instant)>,
}

pub(super) enum Verdict {
    NothingLost,
    /// Two events share a millisecond, and more copies of `Removed` may follow.
    Undecided,
    Discarded(Arrival),
}

impl Removal {
    pub(super) fn new(backup: Fields, registered: Instant, awaits_creation: bool) -> Self {
        Self {
            backup,
            registered,
            writes: 1 + usize::from(awaits_creation),
            open: Count::default(),
            closed: None,
        }
    }

    /// Counts an event that reports a write. Returns whether the deletion explains it.
    pub(super) fn written(&mut self, arrival: Arrival, is_copy: bool) -> bool {
        let count = &mut self.open;
        // The original of a copy may have arrived before the deletion.
        count.deliveries += usize::from(!is_copy || count.distinct > 0);
        if !is_copy {
            count.distinct += 1;
            count.register = count.latest.replace(arrival).or(Some(arrival));
        }
        self.closed.is_none() && count.distinct <= self.writes
    }

    /// Counts a `Removed`. Returns whether it is the first.
    pub(super) fn removed(&mut self, is_copy: bool, now: Instant) -> bool {
        let is_first = self.closed.is_none();
        if !is_copy {
            self.closed = Some((std::mem::take(&mut self.open), now));
        }
        self.closed.iter_mut().for_each(|(count, _)| count.removals += 1);
        is_first
    }

    pub(super) fn verdict(&self, now: Instant) -> Verdict {
        match &self.closed {
            Some((count, at)) if count.deliveries > self.writes * count.removals => match count.register {
                Some(register) if count.distinct > self.writes || now >= *at + SOON => Verdict::Discarded(register),
                _ => Verdict::Undecided,
            },
            _ => Verdict::NothingLost,
        }
    }
}
