//! `voicemail import` and `queue import` for the files of Asterisk's own applications.
//!
//! [`mailboxes`] and [`queues`] translate a file to records, and [`plan`] compares those with the map. [`spool`] finds
//! the messages and greetings, and [`recordings`] uploads them. Asterisk's files are only read.

mod found;
mod import;
mod mailboxes;
mod plan;
mod queues;
mod recordings;
mod spool;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

pub use import::{Import, Source};
pub use recordings::Counts;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Replaces stored values.
    pub update: bool,
    pub spool: Option<PathBuf>,
    /// Names of queues, each with a number.
    pub numbers: Vec<(String, String)>,
}
