//! A replica's fingerprint, as metadata on probes and votes. Older releases neither send nor read it.

use fed_machine::codec;
use serde::{Deserialize, Serialize};
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::storage::state::{Fingerprint, History, Verdict};

const KEY: &str = "fed-replica-bin";
const KIND: u8 = 140;

/// Frozen: a report that cannot be decoded is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) fingerprint: Fingerprint,
    /// In a reply: how the request's fingerprint compared.
    pub(crate) verdict: Option<Verdict>,
    /// In a reply: a majority of the voters has the sender's state.
    pub(crate) has_majority: bool,
}

/// The result of one exchange of reports.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Conclusion {
    pub(crate) verdict: Verdict,
    /// The verdict says nothing about later entries.
    pub(crate) index: u64,
    /// A majority of the voters has the peer's state.
    pub(crate) has_majority: bool,
}

impl Report {
    /// Adds this replica's report to a request.
    pub(crate) fn ask(history: &History, request: &mut MetadataMap) {
        Self::write(history, None, false, request);
    }

    /// Adds it to the reply, if the request has one.
    pub(crate) fn answer(
        history: &History,
        has_majority: impl FnOnce() -> bool,
        request: &MetadataMap,
        reply: &mut MetadataMap,
    ) {
        if let Some(peer) = Self::read(request) {
            Self::write(history, history.compare(&peer.fingerprint), has_majority(), reply);
        }
    }

    /// The verdict of whichever side is further in the log.
    pub(crate) fn conclude(history: &History, reply: &MetadataMap) -> Option<Conclusion> {
        let peer = Self::read(reply)?;
        Some(Conclusion {
            verdict: peer.verdict.or_else(|| history.compare(&peer.fingerprint))?,
            index: peer.fingerprint.index().min(history.index()),
            has_majority: peer.has_majority,
        })
    }

    fn write(history: &History, verdict: Option<Verdict>, has_majority: bool, metadata: &mut MetadataMap) {
        let report = history.fingerprint().map(|fingerprint| Self {
            fingerprint,
            verdict,
            has_majority,
        });
        if let Some(Ok(bytes)) = report.map(|report| codec::encode(KIND, 1, &report)) {
            metadata.insert_bin(KEY, MetadataValue::from_bytes(&bytes));
        }
    }

    fn read(metadata: &MetadataMap) -> Option<Self> {
        Self::decode(&metadata.get_bin(KEY)?.to_bytes().ok()?)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(KIND, 1, bytes).ok()
    }
}
