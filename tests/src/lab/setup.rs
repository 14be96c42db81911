//! How a host of the lab is set up.

use super::{Provisioning, Version};

/// How the other nodes reach a host's Asterisk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Reached {
    /// By its IPv4 address.
    #[default]
    V4,
    /// By its IPv6 address.
    V6,
    /// By a name, which is only in `/etc/hosts`.
    Name,
}

/// The set-up of one host. A [`Version`] converts into the default one.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    /// Its Asterisk.
    pub version: Version,
    /// The address that its node advertises for SIP.
    pub reached: Reached,
    /// The port of its own SIP transports.
    pub sip_port: u16,
    /// Whether Asterisk has phones and trunks outside the federation.
    pub own_phones: bool,
    /// Whether Asterisk writes CDRs.
    pub call_records: bool,
    /// Whether each stock prompt lasts 100 ms and carries its name, which the test phone reads.
    pub labelled_prompts: bool,
    /// Whether its node runs without certificates and tokens.
    pub clear: bool,
    /// Whether its node joins as an edge.
    pub edge: bool,
    /// Whether the dialplan asks for routes through Stasis instead of FastAGI.
    pub stasis: bool,
    /// Whether Asterisk raises only the events that fed-node uses. `FED_LAB_EVENTS=used` says so for all hosts.
    pub fewer_events: bool,
    /// How devices get into Asterisk, unless the product's default applies.
    pub provisioning: Option<Provisioning>,
    /// A value of `asterisk-config --drivers`. Without `pjsip`, Asterisk loads no module of PJSIP or ARI.
    pub drivers: Option<&'static str>,
}

impl Setup {
    /// A server with a typical site's configuration.
    pub const fn of(version: Version) -> Self {
        Self {
            version,
            reached: Reached::V4,
            sip_port: 5060,
            own_phones: true,
            call_records: false,
            labelled_prompts: false,
            clear: false,
            edge: false,
            stasis: false,
            fewer_events: false,
            provisioning: None,
            drivers: None,
        }
    }

    /// As [`Setup::of`], with labelled prompts.
    pub const fn labelled(version: Version) -> Self {
        Self {
            labelled_prompts: true,
            ..Self::of(version)
        }
    }

    /// An Asterisk as just installed, without a phone or a trunk of its own.
    pub const fn bare(version: Version) -> Self {
        Self {
            own_phones: false,
            ..Self::of(version)
        }
    }

    /// The arguments of the `asterisk-config` command that installs this set-up.
    pub(super) fn install_command(&self) -> Vec<String> {
        // Asterisk is not running yet, and is not in the PATH, so fed-node cannot find its version.
        let mut line = format!("asterisk-config --write --asterisk-version {}", self.version.release());
        line += if self.stasis { " --ask stasis" } else { " --ask fastagi" };
        let provisioning = self.provisioning.map(|mode| mode.name().to_owned());
        if let Some(mode) = provisioning.or_else(|| std::env::var("FED_LAB_PROVISIONING").ok()) {
            line += &format!(" --provisioning {mode}");
        }
        if self.fewer_events || std::env::var("FED_LAB_EVENTS").is_ok_and(|which| which == "used") {
            line += " --events used";
        }
        if let Some(drivers) = self.drivers {
            line += &format!(" --drivers {drivers}");
        }
        line.split(' ').map(str::to_owned).collect()
    }
}

impl From<Version> for Setup {
    fn from(version: Version) -> Self {
        Self::of(version)
    }
}
