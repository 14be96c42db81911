//! Devices, as clap types.

use clap::{Args, Subcommand};

use super::user::PasswordArgs;

/// `device ...`
#[derive(Debug, Subcommand)]
pub enum DeviceCommand {
    /// Add a device to a user
    Add(DeviceAddArgs),
    /// Change the given fields or the password of a device
    Set(DeviceSetArgs),
    /// Show a device and where it is registered
    Show {
        /// Device id
        id: String,
    },
    /// List devices
    List {
        /// List only this user's devices
        #[arg(long)]
        user: Option<String>,
    },
    /// Remove a device
    Remove {
        /// Device id
        id: String,
    },
}

/// `device add`
#[derive(Debug, Args)]
pub struct DeviceAddArgs {
    /// Device id: SIP user name, and the name of its endpoint in Asterisk
    pub id: String,
    /// User that owns the device
    #[arg(long)]
    pub user: String,
    /// The device's fields.
    #[command(flatten)]
    pub fields: DeviceFields,
    /// Where its password comes from.
    #[command(flatten)]
    pub password: PasswordArgs,
}

/// `device set`
#[derive(Debug, Args)]
pub struct DeviceSetArgs {
    /// Device id
    pub id: String,
    /// Move the device to this user
    #[arg(long)]
    pub user: Option<String>,
    /// What to change.
    #[command(flatten)]
    pub fields: DeviceFields,
    /// A new password.
    #[command(flatten)]
    pub password: PasswordArgs,
}

/// Fields of a device.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct DeviceFields {
    /// pjsip, sip (chan_sip) or iax2. For iax2 the password is stored, sealed
    #[arg(long)]
    pub technology: Option<String>,
    /// Codec, in order of preference; repeatable, replaces the list
    #[arg(long = "codec", alias = "codecs", value_name = "CODEC")]
    pub codecs: Vec<String>,
    /// any, udp, tcp, tls or webrtc; only webrtc changes the endpoint
    #[arg(long)]
    pub transport: Option<String>,
    /// Maximum number of registered contacts, 1 to 10
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub max_contacts: Option<u32>,
    /// Profile of PJSIP options (`fed-node profile`); empty clears, and the profile `default` applies
    #[arg(long, value_name = "NAME")]
    pub profile: Option<String>,
    /// Authentication name, if it differs from the device id; empty clears. Changing it needs the password
    #[arg(long, value_name = "NAME")]
    pub auth_name: Option<String>,
}
