//! Floating addresses under real keepalived, set up as the manual describes.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{Daemon, Host, Lab};
use crate::eventually;

const DEADLINE: Duration = Duration::from_secs(20);

/// A host's keepalived, and the addresses that it may hold.
#[derive(Debug, Default)]
pub(super) struct Keepalived {
    process: Option<Daemon>,
    addresses: Vec<IpAddr>,
}

impl Lab {
    /// Adds floating addresses with their candidates. The first candidate of each then holds it.
    ///
    /// # Errors
    /// If a command fails, or an address does not arrive.
    pub fn float(&mut self, addresses: &[(SocketAddr, &[usize])]) -> Result<()> {
        for (address, candidates) in addresses {
            let names = String::from_iter(candidates.iter().map(|host| format!(" {}", self.hosts[*host].name)));
            let (ip, port) = (address.ip(), address.port());
            let add = format!("floating-address add {ip} --port {port} --candidate{names}");
            self.hosts[0].node()?.run(&Vec::from_iter(add.split(' ')))?;
            (candidates.iter()).for_each(|host| self.hosts[*host].keepalived.addresses.push(ip));
        }
        let of_rank = |rank| {
            addresses
                .iter()
                .filter_map(move |(_, candidates)| candidates.get(rank).copied())
        };
        for index in (0..self.hosts.len()).flat_map(of_rank) {
            let host = &mut self.hosts[index];
            if host.keepalived.process.is_none() {
                let etc = host.etc().display().to_string();
                (host.node()?).run(&["floating-address", "install", "--no-start", "--etc", &etc])?;
                host.start_keepalived()?;
                let preferred = addresses.iter().filter(|(_, candidates)| candidates[0] == index);
                for (address, _) in preferred {
                    eventually(DEADLINE, || self.holder_of(address.ip()))?;
                }
            }
        }
        (addresses.iter()).try_for_each(|(address, candidates)| self.move_address(address.ip(), candidates[0]))
    }

    /// Hands an address to its other candidate by a rehearsal, unless that host has it.
    ///
    /// # Errors
    /// If it does not arrive, or leaves something behind.
    pub fn move_address(&self, address: IpAddr, host: usize) -> Result<()> {
        let node = self.hosts[host].node()?;
        // Until all candidates report one holder, and that they could take over.
        let ready = format!("SELECT sum(holders = 1 AND ready) FROM floating_holders WHERE address = '{address}'");
        eventually(DEADLINE, || {
            let found = node.json(&["sql", &ready])?;
            ensure!(
                found["rows"][0][0]
                    == self
                        .hosts
                        .iter()
                        .filter(|host| host.keepalived.addresses.contains(&address))
                        .count(),
                "the candidates of {address} are not ready: {found}"
            );
            Ok(())
        })?;
        if self.holder_of(address)? != host {
            node.run(&["floating-address", "rehearse", &address.to_string()])?;
        }
        self.wait_holders(address, &[host])
    }

    fn holders(&self, address: IpAddr) -> Result<Vec<usize>> {
        let has = self.hosts.iter().map(|host| host.holds(address));
        let has = has.collect::<Result<Vec<_>>>()?;
        Ok(Vec::from_iter((0..has.len()).filter(|host| has[*host])))
    }

    fn holder_of(&self, address: IpAddr) -> Result<usize> {
        let holders = self.holders(address)?;
        let only = holders.first().copied().filter(|_| holders.len() == 1);
        only.with_context(|| format!("{address} is at {holders:?}"))
    }

    /// Waits until exactly these hosts have an address.
    ///
    /// # Errors
    /// If they do not in time.
    pub fn wait_holders(&self, address: IpAddr, expected: &[usize]) -> Result<()> {
        eventually(DEADLINE, || {
            let holders = self.holders(address)?;
            ensure!(holders == expected, "{address} is at {holders:?}");
            Ok(())
        })
    }

    /// As a power cut: the cable, every process and the floating addresses go.
    ///
    /// # Errors
    /// If a process cannot be killed.
    pub fn kill_host(&mut self, host: usize) -> Result<()> {
        let host = &mut self.hosts[host];
        self.network.plug(&host.name, false)?;
        host.node_mut()?.kill()?;
        host.asterisk.kill()?;
        if let Some(mut keepalived) = host.keepalived.process.take() {
            keepalived.kill()?;
        }
        for address in &host.keepalived.addresses {
            if host.holds(*address)? {
                (host.namespace).ip(&["addr", "del", &format!("{address}/32"), "dev", "eth0"])?;
            }
        }
        Ok(())
    }
}

impl Host {
    fn etc(&self) -> PathBuf {
        self.folder.join("host-etc")
    }

    /// Whether the host has an address now.
    ///
    /// # Errors
    /// If `ip` fails.
    pub fn holds(&self, address: IpAddr) -> Result<bool> {
        Ok(self.namespace.ip(&["-o", "addr"])?.contains(&format!(" {address}/")))
    }

    /// Starts keepalived if the host is a candidate, and it does not run.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start_keepalived(&mut self) -> Result<()> {
        if self.keepalived.process.is_some() || self.keepalived.addresses.is_empty() {
            return Ok(());
        }
        let (folder, mut command) = (self.etc().join("keepalived"), self.namespace.command("unshare"));
        // Its own process ids, so that killing it ends its VRRP child too.
        command.args(["--pid", "--fork", "--kill-child", "keepalived"]);
        command.args(["--dont-fork", "--log-console", "--log-detail", "--vrrp"]);
        command.arg("--use-file").arg(folder.join("keepalived.conf"));
        for (flag, name) in [("--pid", "pid"), ("--vrrp_pid", "vrrp.pid")] {
            let _ = std::fs::remove_file(folder.join(name));
            command.arg(flag).arg(folder.join(name));
        }
        let log = self.folder.join("keepalived.log");
        self.keepalived.process = Some(Daemon::start("keepalived", &mut command, &log)?);
        Ok(())
    }
}
