//! Backups: the whole map at one revision in one file, compressed and encrypted, and a new federation made from it.
//!
//! [`source`] makes one at a running node, [`archive`] packs it, [`seal`] encrypts, [`mod@file`] brings it to the disk and back,
//! and [`schedule`] takes them periodically. The commands are in `cli::commands::backup`. What is in the
//! state's files is fed-raft's affair ([`fed_raft::Backup`]).

mod archive;
mod audio;
pub mod file;
#[cfg(test)]
mod fuzz;
pub mod head;
pub mod rehearsal;
mod schedule;
mod scratch;
mod seal;
mod sounds;
mod source;
mod space;

pub(crate) use audio::{FetchAudio, Fetched};
pub use file::at_path;
pub use head::Head;
pub use schedule::{Schedule, Scheduled};
pub(crate) use sounds::{FetchSound, audio_in};
pub use source::{Making, Source};
