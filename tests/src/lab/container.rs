//! A Debian server that boots its own systemd, in a network namespace of the lab. Its changes stay in memory.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{Daemon, Lab, Namespace, Version, command};
use crate::eventually;

/// The hierarchies in which systemd keeps its own tree, with cgroup v1 and with v2.
const HIERARCHIES: [&str; 3] = ["/sys/fs/cgroup/systemd", "/sys/fs/cgroup/unified", "/sys/fs/cgroup"];

/// A running container. Dropping it kills all of its processes.
#[derive(Debug)]
pub struct Container {
    /// Its address.
    pub ip: IpAddr,
    /// Its network.
    pub namespace: Namespace,
    nspawn: Daemon,
    init: String,
    cgroups: Vec<PathBuf>,
}

impl Container {
    /// Boots it with the host name `name` at 10.77.0.`last`, and waits until its Asterisk runs.
    ///
    /// # Errors
    /// If there is no root folder with systemd, or it does not boot.
    pub fn boot(lab: &Lab, version: Version, name: &str, last: u8) -> Result<Self> {
        let (root, (namespace, ip)) = (version.bootable_root()?, lab.extra_place(name, last)?);
        namespace.ip(&["route", "add", "default", "via", "10.77.0.1"])?;
        let hierarchies = HIERARCHIES
            .iter()
            .map(Path::new)
            .filter(|at| at.join("cgroup.procs").exists());
        let cgroups = Vec::from_iter(hierarchies.map(|at| at.join(namespace.name())));
        let enter = r#"for group in $GROUPS_OF; do mkdir -p $group; echo $$ >$group/cgroup.procs; done; exec "$@""#;
        let mut nspawn = Command::new("unshare");
        nspawn
            .args([
                "--mount",
                "sh",
                "-ec",
                enter,
                "sh",
                "systemd-nspawn",
                "--quiet",
                "--boot",
                "--register=no",
                "--keep-unit",
            ])
            .args([
                "--volatile=overlay",
                "--capability=CAP_NET_ADMIN",
                "--console=pipe",
                "--resolv-conf=off",
                "--link-journal=no",
                "--timezone=off",
            ])
            .arg(format!("--network-namespace-path=/run/netns/{}", namespace.name()))
            .args([
                format!("--machine={}", namespace.name()),
                format!("--hostname={name}"),
                format!("--directory={}", root.display()),
            ])
            .env(
                "GROUPS_OF",
                Vec::from_iter(cgroups.iter().map(|group| group.display().to_string())).join(" "),
            )
            .envs([("SYSTEMD_NSPAWN_UNIFIED_HIERARCHY", "1"), ("SYSTEMD_NSPAWN_LOCK", "0")])
            // The settings of its own network namespace.
            .env("SYSTEMD_NSPAWN_API_VFS_WRITABLE", "network")
            .stdin(std::process::Stdio::null());
        let mut nspawn = Daemon::start(name, &mut nspawn, &lab.logs().join(format!("{name}.log")))?;
        let init = eventually(super::BOOT, || {
            nspawn.check()?;
            let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", nspawn.pid()))?;
            let is_init =
                |pid: &&str| fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "systemd\n");
            children
                .split_whitespace()
                .find(is_init)
                .map(str::to_owned)
                .context("systemd has not started")
        })?;
        let this = Self {
            ip,
            namespace,
            nspawn,
            init,
            cgroups,
        };
        eventually(super::BOOT, || {
            let said = this.sh("asterisk -rx 'core waitfullybooted'")?;
            ensure!(said.contains("fully booted"), "{said}");
            Ok(())
        })?;
        // As Debian's installer writes them.
        this.sh(&format!(
            "hostname {name}; printf '127.0.0.1 localhost\\n127.0.1.1 {name}\\n' >/etc/hosts"
        ))?;
        Ok(this)
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("nsenter");
        command
            .args(["--all", "--target", &self.init, "--", "/bin/sh", "-ec", script])
            .env_clear();
        command.env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
        command
    }

    /// Runs a shell script as root, and returns its output.
    ///
    /// # Errors
    /// If it fails.
    pub fn sh(&self, script: &str) -> Result<String> {
        command::finish(&mut self.shell(script))
    }

    /// As [`Container::sh`], whatever the exit code.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn try_sh(&self, script: &str) -> Result<Output> {
        command::capture(&mut self.shell(script))
    }

    /// One of its files, as this process can open it.
    pub fn file(&self, path: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{path}", self.init))
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let _ = command::run("kill", &["-KILL", &self.init]);
        let _ = self.nspawn.stop(Duration::from_secs(10));
        for group in &self.cgroups {
            let _ = command::run("find", &[&group.to_string_lossy(), "-depth", "-type", "d", "-delete"]);
        }
    }
}
