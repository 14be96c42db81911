//! Users, as clap types.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::device::DeviceFields;

/// `user ...`
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Add a user and, by default, a device with the same id
    Add(UserAddArgs),
    /// Change the given fields of a user
    Set(UserSetArgs),
    /// Show a user with its devices and registrations
    Show {
        /// User id
        id: String,
    },
    /// List all users
    List,
    /// Remove a user with its devices
    Remove {
        /// User id
        id: String,
    },
    /// Import users from a spreadsheet or another PBX; checks the whole file before the first write
    Import(ImportArgs),
    /// Export all users, by default as CSV for `import`, with digests instead of passwords
    Export,
}

/// `user add`
#[derive(Debug, Args)]
pub struct UserAddArgs {
    /// User id
    pub id: String,
    /// The user's fields.
    #[command(flatten)]
    pub fields: UserFields,
    /// Id of the device to add with it [default: the user's id]
    #[arg(long, value_name = "DEVICE", conflicts_with = "no_device")]
    pub device: Option<String>,
    /// Add no device
    #[arg(long)]
    pub no_device: bool,
    /// The device's fields.
    #[command(flatten)]
    pub device_fields: DeviceFields,
    /// Where the device's password comes from.
    #[command(flatten)]
    pub password: PasswordArgs,
}

/// `user set`
#[derive(Debug, Args)]
pub struct UserSetArgs {
    /// User id
    pub id: String,
    /// What to change.
    #[command(flatten)]
    pub fields: UserFields,
}

/// Fields of a user. An empty text clears an optional one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct UserFields {
    /// Display name
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Number or alias; repeatable, replaces the list; empty clears
    #[arg(long = "number", alias = "numbers", value_name = "NUMBER")]
    pub numbers: Vec<String>,
    /// Ring strategy: all or sequential
    #[arg(long)]
    pub ring: Option<String>,
    /// Ring timeout, 1 to 300
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    pub ring_timeout: Option<u32>,
    /// Forward all calls; empty clears
    #[arg(long, value_name = "NUMBER")]
    pub forward_always: Option<String>,
    /// Forward when busy; empty clears
    #[arg(long, value_name = "NUMBER")]
    pub forward_busy: Option<String>,
    /// Forward on no answer; empty clears
    #[arg(long, value_name = "NUMBER")]
    pub forward_no_answer: Option<String>,
    /// Forward when no device is registered; empty clears
    #[arg(long, value_name = "NUMBER")]
    pub forward_offline: Option<String>,
    /// Refuse calls as busy
    #[arg(long, value_name = "true|false", value_parser = super::boolean, num_args = 0..=1, default_missing_value = "true")]
    pub do_not_disturb: Option<bool>,
    /// Any name enables voicemail; box@context is in app_voicemail; empty clears
    #[arg(long)]
    pub mailbox: Option<String>,
    /// Service class (see `fed-node class`); empty clears
    #[arg(long, value_name = "CLASS")]
    pub service_class: Option<String>,
    /// Node whose devices ring first with --ring sequential; repeatable; empty clears
    #[arg(long = "preferred-node", value_name = "NODE")]
    pub preferred_nodes: Vec<String>,
}

/// Where a password comes from; never from an argument, which every user of the machine can read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct PasswordArgs {
    /// Read the device's password from the first line of stdin
    #[arg(long, conflicts_with = "password_file")]
    pub password_stdin: bool,
    /// Read the device's password from a private file
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
}

/// `user import`
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// CSV, .xlsx, JSON or Asterisk .conf file, or - for stdin; passwords are hashed locally
    pub file: PathBuf,
    /// Also write all errors, with line numbers, to this CSV file
    #[arg(long, value_name = "FILE")]
    pub errors: Option<PathBuf>,
    /// Skip users with invalid lines instead of aborting
    #[arg(long)]
    pub keep_going: bool,
}
