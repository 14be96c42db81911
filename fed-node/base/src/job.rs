//! What a node has a child process do for the HTTP API: an import, an export or `doctor`.
//!
//! The child prints the result, or prints a [`JobFailure`] as JSON and exits with [`FAILED`].

use serde::{Deserialize, Serialize};

/// The hidden command of the child. Its argument is a [`Job`] as JSON, and its input the file.
pub const COMMAND: &str = "api-job";
pub const FAILED: i32 = 3;

/// A kind of `None` is the whole configuration.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Job {
    /// Prints an `ImportReport`.
    Import {
        kind: Option<String>,
        options: ImportOptions,
    },
    /// Prints the file.
    Export { kind: Option<String> },
    /// Prints a `DoctorReport`.
    Doctor,
}

/// The query of an import's route.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ImportOptions {
    pub dry_run: bool,
    pub keep_going: bool,
    pub update: bool,
    pub prune: bool,
    pub name: Option<String>,
    pub expect: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct JobFailure {
    /// An [`Exit::code`](crate::Exit::code).
    pub exit: u8,
    pub code: String,
    pub message: String,
}
