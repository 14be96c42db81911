//! Where a part of the lab runs: in a network namespace of the lab, or in the caller's own.

use std::process::Command;

use anyhow::{Context, Result};
use fed_chaos::network;

/// A network namespace. One that the lab made is removed with its last clone.
#[derive(Debug, Clone)]
pub struct Namespace(Option<network::Namespace>);

impl Namespace {
    /// Makes a namespace with its loopback up.
    pub(super) fn make(name: String) -> Result<Self> {
        let _permit = super::run_id::creation_permit();
        Ok(Self(Some(network::Namespace::make(name)?)))
    }

    /// The namespace of the thread that uses it. Phones in it need neither root nor a lab.
    pub fn here() -> Self {
        Self(None)
    }

    /// Its name in `ip netns`; empty for [`Namespace::here`].
    pub fn name(&self) -> &str {
        self.0.as_ref().map_or("", network::Namespace::name)
    }

    /// Runs `ip` inside.
    pub(super) fn ip(&self, args: &[&str]) -> Result<String> {
        Ok(self.0.as_ref().context("not a namespace of the lab")?.ip(args)?)
    }

    /// The words before a command that make it run inside.
    pub(super) fn through(&self) -> Vec<String> {
        self.0.as_ref().map(network::Namespace::through).unwrap_or_default()
    }

    /// A command that will run inside.
    pub fn command(&self, program: &str) -> Command {
        let mut words = self.through();
        words.push(program.to_owned());
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        command
    }

    /// Runs `what` on a thread inside the namespace. The sockets and threads that it creates stay inside.
    ///
    /// # Errors
    /// If the namespace is gone, or this is not root.
    pub fn enter<T: Send>(&self, what: impl FnOnce() -> T + Send) -> Result<T> {
        match &self.0 {
            Some(namespace) => Ok(namespace.enter(|| Ok(what()))?),
            None => Ok(what()),
        }
    }

    /// Drops the incoming packets that an nftables expression such as `udp dport 5060` matches.
    ///
    /// # Errors
    /// If nft fails.
    pub fn drop_incoming(&self, expression: &str) -> Result<()> {
        let chain = format!("type filter hook input priority 0; {expression} drop;");
        let script = format!("table ip fedlab {{ chain input {{ {chain} }}; }}");
        super::command::finish(self.command("nft").arg(script)).map(drop)
    }

    /// Undoes [`Namespace::drop_incoming`].
    ///
    /// # Errors
    /// If nft fails.
    pub fn accept_incoming(&self) -> Result<()> {
        super::command::finish(self.command("nft").arg("add table ip fedlab; delete table ip fedlab")).map(drop)
    }
}
