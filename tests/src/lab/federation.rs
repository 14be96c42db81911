//! The lab's hosts as one federation: founded, joined, installed and populated as the README tells an administrator to.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::node::REDIRECT_PORT;
use super::{FedNode, Host, Lab, password_of};
use crate::eventually;
use crate::phone::{Phone, Registered, Transport};

/// How long a fed-node may take to answer after its start.
const READY: Duration = Duration::from_secs(30);

/// How long a registration may take to be accepted and known everywhere, where that is not what is tested.
const SETTLED: Duration = Duration::from_secs(15);

impl Host {
    /// Its fed-node.
    ///
    /// # Errors
    /// When the lab is not federated.
    pub fn node(&self) -> Result<&FedNode> {
        self.node
            .as_ref()
            .with_context(|| format!("{} has no fed-node", self.name))
    }

    /// As [`Host::node`], to start and stop it.
    ///
    /// # Errors
    /// When the lab is not federated.
    pub fn node_mut(&mut self) -> Result<&mut FedNode> {
        self.node
            .as_mut()
            .with_context(|| format!("{} has no fed-node", self.name))
    }

    /// The process ids of its Asterisk and its fed-node.
    ///
    /// # Errors
    /// If either does not run.
    pub fn pids(&mut self) -> Result<[u32; 2]> {
        Ok([self.asterisk.process()?.pid(), self.node_mut()?.process()?.pid()])
    }

    /// One more fed-node on this host, configured but not started: all its ports are `shift` higher, its Asterisk is the same.
    ///
    /// # Errors
    /// When its folder cannot be made.
    pub fn prepare_node(&self, name: &str, shift: u16) -> Result<FedNode> {
        FedNode::prepare(name, self, shift)
    }

    /// Where its redirect server listens for other SIP software.
    pub fn redirect(&self) -> SocketAddr {
        SocketAddr::new(self.ip, REDIRECT_PORT)
    }

    /// Waits until the dialplan has no context `fed-lookup`, which fed-node removes after adding its extensions.
    ///
    /// # Errors
    /// If the context remains.
    pub fn wait_short_path(&self, timeout: Duration) -> Result<()> {
        eventually(timeout, || {
            let shown = self.asterisk.cli("dialplan show fed-lookup")?;
            ensure!(shown.contains("no existence of"), "at {}: {shown}", self.name);
            Ok(())
        })
    }

    /// Waits until the short-lived AMI connections have closed, and Asterisk has exactly one session.
    ///
    /// # Errors
    /// If it keeps more, or none.
    pub fn wait_one_ami_session(&self, timeout: Duration) -> Result<()> {
        eventually(timeout, || {
            let sessions = self.asterisk.cli("manager show connected")?;
            ensure!(sessions.contains("\n1 users connected"), "{}: {sessions}", self.name);
            Ok(())
        })
    }

    /// Waits until this host's node reports `other` as down.
    ///
    /// # Errors
    /// If it does not.
    pub fn wait_peer_down(&self, other: &Self, timeout: Duration) -> Result<()> {
        eventually(timeout, || {
            let nodes = self.node()?.json(&["node", "list"])?;
            let is_down = |node: &&serde_json::Value| node["name"] == other.name && node["state"] == "down";
            ensure!(
                all_objects(&nodes).iter().any(is_down),
                "{} is not down: {nodes}",
                other.name
            );
            Ok(())
        })
    }

    /// Waits until an edge's Asterisk has a lease for lookups, or none.
    ///
    /// # Errors
    /// If it does not come to that.
    pub fn wait_lease(&self, held: bool, timeout: Duration) -> Result<()> {
        eventually(timeout, || {
            let (_, body) = self.asterisk.ari("GET", "/asterisk/variable?variable=FED_EDGE_UNTIL")?;
            let until: u64 = String::from_iter(body.matches(char::is_numeric))
                .parse()
                .context(body)?;
            let is_held = std::time::UNIX_EPOCH.elapsed()?.as_secs() < until;
            ensure!(is_held == held, "the lease ends at {until}");
            Ok(())
        })
    }

    /// Starts fed-node again after a kill and waits until it answers.
    ///
    /// # Errors
    /// When it does not.
    pub fn restart_node(&mut self) -> Result<()> {
        let node = self.node_mut()?;
        node.start()?;
        node.wait_ready(READY)
    }

    /// Stops fed-node with the signal that systemd sends for a restart.
    ///
    /// # Errors
    /// If it does not stop.
    pub fn stop_node_for_restart(&mut self) -> Result<()> {
        let process = self.node_mut()?.process()?;
        process.end_by(rustix::process::Signal::USR2, READY).map(drop)
    }

    /// Cuts this host's fed-node off from the others, until [`super::Namespace::accept_incoming`]. SIP and RTP still pass.
    ///
    /// # Errors
    /// If nft fails.
    pub fn isolate_node(&self) -> Result<()> {
        let port = super::node::PEER_PORT;
        let rules = format!("tcp dport {port} drop; tcp sport {port}");
        self.namespace.drop_incoming(&rules)
    }

    /// Starts Asterisk again after a kill and waits until it has booted.
    ///
    /// # Errors
    /// When it does not.
    pub fn restart_asterisk(&mut self) -> Result<()> {
        self.asterisk.start()?;
        self.asterisk.wait_ready(super::BOOT)
    }
}

impl Lab {
    /// Founds the federation at the first host, joins the others, and installs the stanzas, in the tutorial's order.
    /// An Asterisk that runs already needs a restart.
    ///
    /// # Errors
    /// If one of these steps fails.
    pub fn federate(&mut self, program: &Path) -> Result<()> {
        for number in 0..self.hosts.len() {
            let invitation = (number > 0).then(|| self.hosts[0].node()?.invitation());
            let host = &mut self.hosts[number];
            let mut node = host.prepare_node(&host.name, 0)?;
            node.set_program(program)?;
            match invitation.transpose()? {
                None => node.run(&["init"]).context("init")?,
                // Refused until the new federation has raised its feature level.
                Some(token) if host.setup.edge => eventually(READY, || node.run(&["join", "--edge", &token]))?,
                Some(token) => node.run(&["join", &token]).context("join")?,
            };
            let install = host.setup.install_command();
            node.run(&Vec::from_iter(install.iter().map(String::as_str)))?;
            node.start()?;
            if !host.setup.edge {
                node.wait_ready(READY)?;
            }
            host.node = Some(node);
        }

        Ok(())
    }

    /// Waits until every member sees every node up with its Asterisk, and every edge has its lease.
    ///
    /// # Errors
    /// When it does not come to that.
    pub fn wait_healthy(&self, patience: Duration) -> Result<()> {
        for host in &self.hosts {
            if host.setup.edge {
                host.wait_lease(true, patience)?;
                continue;
            }
            eventually(patience, || {
                let nodes = host.node()?.json(&["node", "list"])?;
                let up = all_objects(&nodes)
                    .into_iter()
                    .filter(|n| n["state"].as_str().is_some_and(|s| s.eq_ignore_ascii_case("up")))
                    .count();
                ensure!(
                    up == self.hosts.len(),
                    "{} of {} nodes are up at {}: {nodes}",
                    up,
                    self.hosts.len(),
                    host.name
                );
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Adds a user with a device of the same name and the password [`password_of`] it, at that host. The current
    /// case owns the user.
    ///
    /// # Errors
    /// When the command refuses.
    pub fn add_user(&self, host: usize, id: &str, more: &[&str]) -> Result<()> {
        self.own(id);
        let mut args = vec!["user", "add", id, "--password-stdin"];
        args.extend(more);
        self.hosts[host]
            .node()?
            .run_with_input(&args, &password_of(id))
            .map(drop)
    }

    /// Imports users at the first host, each with a device of the same name and the password [`password_of`] it.
    ///
    /// # Errors
    /// If the import fails.
    pub fn import_users(&self, ids: &[String]) -> Result<()> {
        self.import_csv(
            "user,device,password",
            ids.iter().map(|id| format!("{id},{id},{}", password_of(id))),
        )
    }

    /// Runs `user import` at the first host, on a file with this header and these rows.
    ///
    /// # Errors
    /// If the import fails.
    pub fn import_csv(&self, header: &str, rows: impl Iterator<Item = String>) -> Result<()> {
        let file = self.folder().join("users.csv");
        crate::write_private(&file, &rows.fold(format!("{header}\n"), |text, row| text + &row + "\n"))?;
        self.hosts[0]
            .node()?
            .run(&["user", "import", &file.to_string_lossy()])
            .map(drop)
    }

    /// Adds one more device to a user.
    ///
    /// # Errors
    /// When the command refuses.
    pub fn add_device(&self, host: usize, id: &str, user: &str) -> Result<()> {
        self.own(id);
        let args = ["device", "add", id, "--user", user, "--password-stdin"];
        self.hosts[host]
            .node()?
            .run_with_input(&args, &password_of(id))
            .map(drop)
    }

    /// A phone for a device added with [`Lab::add_user`] or [`Lab::add_device`].
    ///
    /// # Errors
    /// When its sockets cannot be opened.
    pub fn phone_of(&self, device: &str, transport: Transport) -> Result<Phone> {
        self.phone(device, &password_of(device), transport)
    }

    /// A phone that is registered at a host, and known everywhere to be.
    ///
    /// # Errors
    /// When it goes on being refused (its objects may still be on their way), or is not routable then.
    pub fn registered(&self, device: &str, transport: Transport, host: usize) -> Result<Phone> {
        let phone = self.phone_of(device, transport)?;
        self.register(&phone, host)?;
        Ok(phone)
    }

    /// Registers a phone at a host and waits until every node whose fed-node runs sends calls there.
    ///
    /// # Errors
    /// As [`Lab::registered`].
    pub fn register(&self, phone: &Phone, host: usize) -> Result<Registered> {
        let at = &self.hosts[host];
        let when = eventually(SETTLED, || phone.register(at.sip()))?;
        for asker in &self.hosts {
            eventually(SETTLED, || asker.expect_located(phone.id(), at))?;
        }
        Ok(when)
    }

    /// Runs `fed-node drift` on every node that runs and fails with what it found, or when it was not exactly `nodes` that
    /// were compared: a node that nobody asked agrees with everything.
    ///
    /// # Errors
    /// When map and Asterisks differ, or somebody was not compared.
    pub fn expect_no_drift(&mut self, nodes: usize) -> Result<()> {
        let mut compared = 0;
        for host in &mut self.hosts {
            if !host.node_mut()?.is_running() {
                continue;
            }
            let output = host.node()?.try_run(&["-o", "json", "drift", "--here"])?;
            if !output.status.success() {
                let text = [output.stdout, output.stderr].concat();
                bail!("drift at {}: {}", host.name, String::from_utf8_lossy(&text).trim());
            }
            let report: serde_json::Value = serde_json::from_slice(&output.stdout)?;
            let here = report["nodes"].as_array().into_iter().flatten();
            compared += here
                .filter(|node| node["skipped"].is_null() && node["compared"].as_u64() > Some(0))
                .count();
        }
        ensure!(compared == nodes, "{compared} nodes were compared, not {nodes}");
        Ok(())
    }
}

/// Which of these hosts' fed-nodes leads, as it says itself.
///
/// # Errors
/// When none says so in time.
pub fn leader(hosts: &[Host], patience: Duration) -> Result<usize> {
    eventually(patience, || {
        let leads = |host: &Host| Ok::<bool, anyhow::Error>(host.node()?.json(&["status"])?["role"] == "leader");
        hosts
            .iter()
            .position(|host| leads(host).unwrap_or(false))
            .context("nobody leads")
    })
}

/// The objects of a JSON list, whether it stands alone or as the only list of an object.
pub fn all_objects(json: &serde_json::Value) -> Vec<&serde_json::Value> {
    match json {
        serde_json::Value::Array(list) => list.iter().collect(),
        serde_json::Value::Object(fields) => fields
            .values()
            .find_map(|v| v.as_array())
            .map(|l| l.iter().collect())
            .unwrap_or_default(),
        _ => Vec::new(),
    }
}
