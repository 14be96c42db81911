//! What the recent calls and phones of this server have experienced. Pure.
//!
//! For each subject it keeps only the failures since the last success, so one call that works clears a finding.

use std::{collections::BTreeMap, net::IpAddr};

use fed_core::ids::{DeviceId, NodeId};
use ipnet::IpNet;

use crate::live::Fate;

/// Evidence is forgotten after this time.
pub(super) const RECENT_MS: u64 = 3_600_000;
const MOST_ENTRIES: usize = 8_192;

/// Q.850 causes that blame the way to the callee, and neither the callee nor the number.
const FAULTS: [u8; 15] = [27, 29, 34, 38, 41, 42, 44, 47, 58, 63, 66, 79, 88, 102, 111];
const UNKNOWN_NUMBER: u8 = 1;
const BUSY: u8 = 17;
const TIMED_OUT: u8 = 18;
const UNAVAILABLE: u8 = 19;
pub(crate) const REJECTED: u8 = 21;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Server,
    Trunk(String),
    /// An endpoint of the administrator's, which may be a trunk or a phone.
    Endpoint(String),
    Peer(NodeId),
    Network(IpNet),
    Phone(DeviceId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Aspect {
    /// Whether this server's calls reach it.
    Outgoing,
    /// Whether its calls are served.
    Incoming,
    Bridging,
    Audio,
    /// Whether calls outlast the wait for an ACK.
    Dialog,
    Registration,
    /// Whether a provider knows the numbers that are sent to it.
    Numbering,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Symptom {
    /// With the Q.850 cause.
    Cause(u8),
    /// No response to an INVITE.
    Silence,
    /// A failed qualify, which holds until Asterisk reports a change.
    /// `is_on` if the phone has sent a request since.
    Unreachable { is_on: bool },
    /// With the reason and the sender.
    Refused(&'static str, IpAddr),
    /// The aspect says all.
    Other,
}

/// One call or request, by an id that keeps it from counting twice.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt<'a> {
    pub(super) id: &'a str,
    /// The Unix time at which it began.
    pub(super) at_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    /// Since the last success.
    pub(super) failures: u32,
    /// How often the last failure has been reported again under its id.
    pub(super) repeats: u32,
    /// That of the last failure; `None` after a success.
    pub(super) symptom: Option<Symptom>,
    /// When the first and the last of these attempts began.
    pub(super) first_ms: u64,
    pub(super) last_ms: u64,
    id: String,
}

#[derive(Debug, Default)]
pub(super) struct Account {
    entries: BTreeMap<(Subject, Aspect), Entry>,
    /// When each other server's last leg arrived.
    arrivals: BTreeMap<NodeId, u64>,
}

/// The network that phones at an address share.
pub(super) fn network(address: IpAddr) -> IpNet {
    let address = address.to_canonical();
    IpNet::new_assert(address, if address.is_ipv4() { 24 } else { 64 }).trunc()
}

impl Entry {
    fn is_recent(&self, now_ms: u64) -> bool {
        now_ms.abs_diff(self.last_ms) < RECENT_MS || matches!(self.symptom, Some(Symptom::Unreachable { .. }))
    }
}

impl Account {
    /// Records a failure, or a success without a symptom.
    pub(super) fn note(&mut self, subject: Subject, aspect: Aspect, attempt: Attempt<'_>, symptom: Option<Symptom>) {
        let key = (subject, aspect);
        if self.entries.len() >= MOST_ENTRIES && !self.entries.contains_key(&key) {
            let mut times = Vec::from_iter(self.entries.values().map(|entry| entry.last_ms));
            let oldest_kept = *times.select_nth_unstable(MOST_ENTRIES / 4).1;
            self.entries.retain(|_, entry| entry.last_ms > oldest_kept);
        }
        let entry = self.entries.entry(key).or_default();
        if symptom.is_some() && !attempt.id.is_empty() && entry.id == attempt.id && entry.is_recent(attempt.at_ms) {
            entry.repeats = entry.repeats.saturating_add(1);
            return;
        }
        if symptom.is_none() || entry.failures == 0 || !entry.is_recent(attempt.at_ms) {
            (entry.failures, entry.first_ms) = (0, attempt.at_ms);
        }
        (entry.failures, entry.repeats) = (entry.failures.saturating_add(symptom.is_some().into()), 0);
        (entry.symptom, entry.last_ms, entry.id) = (symptom, attempt.at_ms, attempt.id.to_owned());
    }

    pub(super) fn forget(&mut self, subject: Subject, aspect: Aspect) {
        self.entries.remove(&(subject, aspect));
    }

    /// A phone has authenticated.
    pub(super) fn note_request(&mut self, phone: Subject) {
        self.forget(phone.clone(), Aspect::Registration);
        let entry = self.entries.get_mut(&(phone, Aspect::Outgoing));
        if let Some(Symptom::Unreachable { is_on }) = entry.and_then(|entry| entry.symptom.as_mut()) {
            *is_on = true;
        }
    }

    pub(super) fn get(&self, subject: Subject, aspect: Aspect, now_ms: u64) -> Option<&Entry> {
        let entry = self.entries.get(&(subject, aspect));
        entry.filter(|entry| entry.is_recent(now_ms))
    }

    pub(super) fn recent(&self, now_ms: u64) -> impl Iterator<Item = (&Subject, Aspect, &Entry)> {
        let recent = self.entries.iter().filter(move |(_, entry)| entry.is_recent(now_ms));
        recent.map(|((subject, aspect), entry)| (subject, *aspect, entry))
    }

    pub(super) fn last_arrival(&self, peer: NodeId) -> Option<u64> {
        self.arrivals.get(&peer).copied()
    }

    /// Records what has become of a leg. That of a phone has the phone's network as its subject.
    pub(super) fn note_leg(&mut self, subject: &Subject, phone: Option<DeviceId>, attempt: Attempt<'_>, fate: Fate) {
        let is_fault = |cause| FAULTS.contains(&cause);
        if let (Subject::Peer(node), Fate::Served { .. } | Fate::Released { .. } | Fate::Cancelled) = (subject, fate) {
            let arrival = self.arrivals.entry(*node).or_default();
            *arrival = attempt.at_ms.max(*arrival);
        }
        let symptom = match (subject, fate) {
            (_, Fate::Cancelled) => return,
            (
                _,
                Fate::Served {
                    duration_ms,
                    has_hung_up,
                },
            ) => return self.note_served(subject, attempt, duration_ms, has_hung_up),
            (Subject::Trunk(_), Fate::Released { cause, .. }) if cause == UNKNOWN_NUMBER => {
                return self.note(subject.clone(), Aspect::Incoming, attempt, Some(Symptom::Cause(cause)));
            }
            // The administrator's own dialplan may use any cause for a mistyped number.
            (_, Fate::Released { cause, is_routed }) if is_routed && is_fault(cause) => {
                return self.note(Subject::Server, Aspect::Incoming, attempt, Some(Symptom::Cause(cause)));
            }
            (_, Fate::NotBridged) => {
                self.note(Subject::Server, Aspect::Bridging, attempt, Some(Symptom::Other));
                None
            }
            (_, Fate::Reached | Fate::Refused(BUSY)) => None,
            (Subject::Network(_), Fate::Refused(UNAVAILABLE | REJECTED)) => None,
            (Subject::Endpoint(_), Fate::Refused(REJECTED))
                if self.get(subject.clone(), Aspect::Registration, attempt.at_ms).is_some() =>
            {
                None
            }
            // A provider may play early media for long, and so look silent.
            (Subject::Network(_) | Subject::Peer(_), Fate::Silent) => Some(Symptom::Silence),
            // The handler of a trunk's call reports a refusal, with the number if that may be the reason.
            (Subject::Endpoint(_), Fate::Refused(TIMED_OUT)) | (Subject::Trunk(_), Fate::Refused(REJECTED)) => return,
            (_, Fate::Refused(TIMED_OUT)) => Some(Symptom::Silence),
            // A peer passes on the causes of its callees. Only the peer can tell whether the leg has arrived.
            (Subject::Peer(_), Fate::Refused(cause)) => Some(Symptom::Cause(cause)),
            (_, Fate::Refused(cause)) if is_fault(cause) || cause == REJECTED => Some(Symptom::Cause(cause)),
            _ => return,
        };
        self.note(subject.clone(), Aspect::Outgoing, attempt, symptom);
        if symptom.is_none() {
            self.forget(subject.clone(), Aspect::Numbering);
        }
        match (phone.map(Subject::Phone), symptom) {
            (Some(phone), Some(_)) => self.note(phone, Aspect::Outgoing, attempt, symptom),
            (Some(phone), None) => self.forget(phone, Aspect::Outgoing),
            (None, _) => {}
        }
    }

    fn note_served(&mut self, subject: &Subject, attempt: Attempt<'_>, duration_ms: u64, has_hung_up: bool) {
        self.note(Subject::Server, Aspect::Incoming, attempt, None);
        if matches!(subject, Subject::Trunk(_)) {
            self.note(subject.clone(), Aspect::Incoming, attempt, None);
        }
        // Asterisk waits 64 times T1 for the ACK.
        match duration_ms {
            31_900..32_500 if has_hung_up => self.note(subject.clone(), Aspect::Dialog, attempt, Some(Symptom::Other)),
            ..33_000 => {}
            _ => self.note(subject.clone(), Aspect::Dialog, attempt, None),
        }
    }
}
