//! `backup create|verify|inspect|restore`.

mod args;
mod create;
mod key;
mod read;
mod restore;

pub use args::{BackupArgs, BackupCommand, RestoreArgs};
pub use create::create;
pub use key::key_of;
pub use read::{inspect, verify};
pub use restore::restore;
pub(crate) use restore::{Purpose, restore_command};
pub(in crate::cli) use restore::{execute, extend, select};
