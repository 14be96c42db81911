//! What has become of a leg, as evidence of whether calls work.

use super::{Channel, State};

/// A phone rings well within this time.
const SILENT_MS: u64 = 5_000;
/// A dialled leg enters its bridge well within this time after its answer.
const BRIDGED_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// An outgoing leg has rung or was answered.
    Reached,
    /// Its far end has refused it before that, with this Q.850 cause.
    Refused(u8),
    /// This server has given it up after a long time without ringing.
    Silent,
    /// This server has released it at its answer.
    NotBridged,
    /// An incoming leg was answered. The duration is 0 until it ends. `has_hung_up` also after a SIP timeout.
    Served { duration_ms: u64, has_hung_up: bool },
    /// This server has refused it. `is_routed` is false if only the administrator's dialplan has handled it.
    Released { cause: u8, is_routed: bool },
    /// Its caller has given up.
    Cancelled,
}

impl Channel {
    /// `None` while it tells nothing.
    pub(crate) fn fate(&self) -> Option<Fate> {
        let since = |at_ms: u64| self.ended_ms.map(|ended| ended.saturating_sub(at_ms));
        Some(match (self.is_incoming, self.answered_ms) {
            (true, Some(answered)) => Fate::Served {
                duration_ms: since(answered).unwrap_or(0),
                has_hung_up: self.has_hung_up,
            },
            (true, None) if self.has_hung_up => Fate::Cancelled,
            (true, None) => Fate::Released {
                cause: self.ended_ms.map(|_| self.cause)?,
                is_routed: self.is_routed,
            },
            (false, Some(answered)) => {
                let is_dropped = self.is_dialled && !self.was_bridged && !self.has_hung_up;
                match is_dropped && since(answered).is_some_and(|lasted| lasted < BRIDGED_MS) {
                    true => Fate::NotBridged,
                    false => Fate::Reached,
                }
            }
            // A far end may ring before it finds no common media.
            (false, None) if self.state == State::Ringing && !matches!(self.reported_cause, 58 | 88) => Fate::Reached,
            (false, None) if self.has_hung_up => Fate::Refused(self.reported_cause),
            (false, None) => since(self.created_ms)
                .filter(|waited| *waited >= SILENT_MS)
                .map(|_| Fate::Silent)?,
        })
    }
}
