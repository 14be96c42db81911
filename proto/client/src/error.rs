//! Errors, and which of them are worth a retry.

use std::error::Error as _;

use tonic::{Code, ConnectError, Status};

/// The result of a request.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An address, a file or an argument is unusable. Nothing was sent.
    #[error("{0}")]
    Invalid(String),
    /// A node refused the request. Nothing was changed.
    #[error("{}", .0.message())]
    Refused(Status),
    /// No node could serve the request in time. Nothing was changed.
    #[error("no node is available: {}", .0.message())]
    Unavailable(#[source] Status),
    /// The write may or may not have been applied.
    #[error("the outcome is unknown: {}", .0.message())]
    OutcomeUnknown(#[source] Status),
    /// The changes that a watch needs are no longer kept. List the current state, then watch from its revision.
    #[error("the changes before revision {oldest} are no longer kept")]
    Compacted {
        /// The oldest revision that can be watched from.
        oldest: u64,
    },
    /// The node closed a watch, and the client does not retry.
    #[error("the node closed the watch")]
    WatchClosed,
}

/// Turns the refusal `NotFound` into `None`.
pub(crate) fn found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Refused(status)) if status.code() == Code::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// What a failed attempt implies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// Every node would reply the same.
    Refused,
    NotApplied,
    MaybeApplied,
}

impl Attempt {
    pub(crate) fn of(status: &Status) -> Self {
        // Only a transport failure has a source.
        let unsent =
            std::iter::successors(status.source(), |&cause| cause.source()).any(|cause| cause.is::<ConnectError>());
        match status.code() {
            _ if unsent => Self::NotApplied,
            _ if status.source().is_some() => Self::MaybeApplied,
            // Unimplemented comes from an older node during a rolling upgrade.
            Code::Unavailable | Code::ResourceExhausted | Code::Unimplemented => Self::NotApplied,
            Code::DeadlineExceeded | Code::Cancelled | Code::Unknown | Code::Internal => Self::MaybeApplied,
            _ => Self::Refused,
        }
    }
}
