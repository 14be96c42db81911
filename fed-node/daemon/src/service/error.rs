//! The error type of the service layer, and conversions from map and consensus errors.

use fed_core::command::{Expect, Refusal};
use fed_core::kv::StoreError;
use fed_node_base::codes::{Code, Coded};
use fed_node_base::records::convert::BadRequest;
use fed_raft::{AskError, MembersError, ProposeError, ReadError};

/// The result of a service method.
pub(crate) type ServiceResult<T> = Result<T, ServiceError>;

/// Why a request failed. Each listener maps it to its own protocol.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ServiceError {
    pub(crate) kind: ErrorKind,
    /// The code that `fed-node explain` documents.
    pub(crate) code: Code,
    pub(crate) message: String,
    /// How long a rate-limited client should wait.
    pub(crate) retry_after_ms: Option<u64>,
    /// The index of the change that made an atomic write fail.
    pub(crate) refused_change: Option<u32>,
}

/// Defines each kind with its number, its default error code and, optionally, a constructor.
macro_rules! kinds {
    ($($kind:ident = $number:literal, $code:ident $(, $constructor:ident)?;)*) => {
        /// The class of an error. Names and numbers are those of `google.rpc.Code`; pipeline replies carry the number.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum ErrorKind {
            $($kind = $number,)*
        }

        impl ErrorKind {
            pub(crate) const ALL: &[Self] = &[$(Self::$kind),*];

            fn default_code(self) -> Code {
                match self {
                    $(Self::$kind => Code::$code,)*
                }
            }
        }

        impl ServiceError {
            $($(pub(crate) fn $constructor(message: impl Into<String>) -> Self {
                Self::new(ErrorKind::$kind, message)
            })?)*
        }
    };
}

kinds! {
    InvalidArgument = 3, Malformed, invalid_argument;
    DeadlineExceeded = 4, OutcomeUnknown, deadline_exceeded;
    NotFound = 5, NotFound, not_found;
    AlreadyExists = 6, AlreadyThere;
    PermissionDenied = 7, RoleTooSmall, permission_denied;
    ResourceExhausted = 8, Overloaded, resource_exhausted;
    FailedPrecondition = 9, Refused, failed_precondition;
    Aborted = 10, ChangedMeanwhile, aborted;
    OutOfRange = 11, Malformed, out_of_range;
    Internal = 13, Failed, internal;
    Unavailable = 14, Unavailable, unavailable;
    DataLoss = 15, StoreDamaged, data_loss;
    Unauthenticated = 16, NotAuthenticated, unauthenticated;
}

impl ServiceError {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            code: kind.default_code(),
            message: message.into(),
            retry_after_ms: None,
            refused_change: None,
        }
    }

    /// Replaces the kind's default code with a more specific one.
    pub(crate) fn coded(self, code: Code) -> Self {
        Self { code, ..self }
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }
}

impl From<BadRequest> for ServiceError {
    fn from(bad: BadRequest) -> Self {
        Self::invalid_argument(bad.to_string())
    }
}

/// The code of a refusal by the map; the text is the refusal's own.
pub(crate) fn refused(refusal: &Refusal) -> ServiceError {
    ServiceError::new(refusal_code(refusal), refusal.to_string()).coded(refusal.code())
}

/// The answer to several changes of which one was refused: its own text, since the object is in it.
pub(crate) fn refused_together(refusal: &Refusal) -> ServiceError {
    let Refusal::InBatch { index, why } = refusal else {
        return refused(refusal);
    };
    ServiceError {
        refused_change: Some(*index),
        message: format!("{why}; nothing was changed"),
        ..refused(why)
    }
}

fn refusal_code(refusal: &Refusal) -> ErrorKind {
    match refusal {
        _ if refusal.is_referenced() => ErrorKind::FailedPrecondition,
        Refusal::Conflict {
            expected: Expect::Absent,
            ..
        }
        | Refusal::NumberTaken { .. }
        | Refusal::InUse { .. } => ErrorKind::AlreadyExists,
        Refusal::Conflict { actual: None, .. } | Refusal::NotFound { .. } => ErrorKind::NotFound,
        Refusal::Conflict { .. } => ErrorKind::Aborted,
        Refusal::Invalid { .. } => ErrorKind::InvalidArgument,
        Refusal::InBatch { why, .. } => refusal_code(why),
        Refusal::UserMissing { .. }
        | Refusal::SessionEnded { .. }
        | Refusal::BoundElsewhere { .. }
        | Refusal::RealmBound { .. }
        | Refusal::Forgotten => ErrorKind::FailedPrecondition,
    }
}

/// A write that was not acknowledged.
pub(crate) fn not_proposed(error: &ProposeError) -> ServiceError {
    let code = match error {
        ProposeError::OutcomeUnknown { .. } => ErrorKind::DeadlineExceeded,
        ProposeError::NoLeader | ProposeError::Stopped(_) => ErrorKind::Unavailable,
        ProposeError::Overloaded { .. } | ProposeError::LowSpace { .. } => ErrorKind::ResourceExhausted,
        ProposeError::TooLarge { .. } => ErrorKind::InvalidArgument,
        ProposeError::Refused(_) | ProposeError::FeatureLevel { .. } => ErrorKind::FailedPrecondition,
    };
    ServiceError::new(code, error.to_string()).coded(error.code())
}

/// A read that could not be as fresh as asked.
pub(crate) fn not_read(error: &ReadError) -> ServiceError {
    match error {
        ReadError::Store(error) => damaged(error),
        ReadError::Overloaded { .. } => ServiceError::resource_exhausted(error.to_string()),
        ReadError::NoQuorum | ReadError::CatchingUp | ReadError::Behind { .. } | ReadError::Stopped(_) => {
            ServiceError::unavailable(error.to_string()).coded(error.code())
        }
    }
}

/// The members were not changed.
pub(crate) fn not_changed(error: &MembersError) -> ServiceError {
    let code = match error {
        MembersError::Refused(_) => ErrorKind::FailedPrecondition,
        MembersError::NoLeader | MembersError::Stopped(_) => ErrorKind::Unavailable,
        MembersError::OutcomeUnknown(_) => ErrorKind::DeadlineExceeded,
    };
    ServiceError::new(code, error.to_string()).coded(error.code())
}

/// Another member did not answer.
pub(crate) fn not_answered(error: &AskError) -> ServiceError {
    let code = match error {
        AskError::NotAMember(_) => ErrorKind::NotFound,
        AskError::Unreachable(_) => ErrorKind::Unavailable,
        AskError::Removed(_) | AskError::Lost(_) => ErrorKind::PermissionDenied,
        AskError::NotUnderstood | AskError::Failed(_) => ErrorKind::FailedPrecondition,
    };
    ServiceError::new(code, error.to_string()).coded(error.code())
}

/// The store failed; the text says what to do.
pub(crate) fn damaged(error: &StoreError) -> ServiceError {
    if let StoreError::Sealed { .. } = error {
        return ServiceError::failed_precondition(error.to_string()).coded(error.code());
    }
    ServiceError::data_loss(error.to_string()).coded(error.code())
}

#[cfg(test)]
mod tests {
    use super::*;
    use fed_core::command::Object;
    use fed_core::ids::{Revision, UserId};

    #[test]
    fn a_refusal_of_several_changes_speaks_of_the_one_that_was_refused() {
        let why = Refusal::NotFound {
            object: Object::User(UserId::new("alice").unwrap()),
        };
        let status = refused_together(&Refusal::InBatch {
            index: 1,
            why: Box::new(why),
        });
        assert!(status.message().starts_with("user alice does not exist"), "{status}");
        assert!(status.message().ends_with("nothing was changed"), "{status}");
        assert_eq!(status.refused_change, Some(1));
    }

    #[test]
    fn each_kind_of_refusal_has_its_own_code() {
        let alice = Object::User(UserId::new("alice").unwrap());
        let conflict = |expected, actual| Refusal::Conflict {
            object: alice.clone(),
            expected,
            actual,
        };
        for (refusal, code) in [
            (conflict(Expect::Absent, Some(Revision(3))), ErrorKind::AlreadyExists),
            (
                conflict(Expect::Revision(Revision(2)), Some(Revision(3))),
                ErrorKind::Aborted,
            ),
            (conflict(Expect::Revision(Revision(2)), None), ErrorKind::NotFound),
            (Refusal::NotFound { object: alice.clone() }, ErrorKind::NotFound),
            (
                Refusal::InBatch {
                    index: 1,
                    why: Box::new(Refusal::NotFound { object: alice.clone() }),
                },
                ErrorKind::NotFound,
            ),
        ] {
            let status = refused(&refusal);
            assert_eq!(status.kind, code);
            assert!(status.message().contains("alice"), "{status}");
        }
    }
}
