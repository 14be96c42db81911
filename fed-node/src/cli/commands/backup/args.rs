//! Arguments of `backup`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use fed_node_base::config::ConfigFlags;

/// `backup ...`
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "there is one, parsed once")]
pub enum BackupCommand {
    /// Save the map of a running node to FILE and verify it
    Create(BackupArgs),
    /// Check the contents of a backup against its hash and counts
    Verify(BackupArgs),
    /// Show the header of a backup
    Inspect(BackupArgs),
    /// Create a new federation from a backup, in an empty data folder
    #[command(
        long_about = "Create a new federation from a backup, in this node's empty data folder.\n\n\
            Restores users, devices and settings, but not nodes, sessions, registrations or tokens.\n\
            Node ids are not reused, and the old and new federations cannot communicate."
    )]
    Restore(RestoreArgs),
}

/// `backup create|verify|inspect`
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// Backup file
    pub file: PathBuf,
    /// File with the key on its first line [default: backup.key_file, or a prompt]
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
}

/// `backup restore`
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Backup file
    pub file: PathBuf,
    /// File with the key on its first line [default: backup.key_file, or a prompt]
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// The configuration.
    #[command(flatten)]
    pub flags: ConfigFlags,
}
