//! Switches a host between the provisioning modes. `FED_LAB_PROVISIONING=realtime` starts all hosts in realtime mode.

use anyhow::Result;

use super::{BOOT, Host, Lab};

/// How devices get into a host's Asterisk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Provisioning {
    /// All of them, over ARI.
    Push,
    /// On demand, from SQLite.
    Realtime,
}

impl Provisioning {
    /// The value for `asterisk-config --provisioning`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Push => "push",
            Self::Realtime => "realtime",
        }
    }
}

impl Host {
    /// Installs the stanzas of a mode, which take effect when Asterisk restarts.
    ///
    /// # Errors
    /// If the command fails.
    pub fn install_provisioning(&self, mode: Provisioning) -> Result<String> {
        self.node()?
            .run(&["asterisk-config", "--write", "--provisioning", mode.name()])
    }
}

impl Lab {
    /// Switches a host to a mode, restarts its Asterisk and waits until all nodes are up.
    ///
    /// # Errors
    /// If the host does not come up again.
    pub fn set_provisioning(&mut self, host: usize, mode: Provisioning) -> Result<()> {
        let host = &mut self.hosts[host];
        host.install_provisioning(mode)?;
        host.asterisk.kill()?;
        host.restart_asterisk()?;
        self.wait_healthy(BOOT)
    }
}
