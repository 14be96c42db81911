//! Carries out the mishaps of a plan. What does not heal is recorded as broken.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::client::{Seen, connect, perform};
use super::director::Director;
use super::done::{Done, names};
use super::{RunFailure, at};
use crate::operation::Call;
use crate::plan::{Mishap, Selector};

const PATIENCE: Duration = Duration::from_secs(30);
/// Beyond the ports that a node has at its start.
const PORT_STEP: u16 = 100;
/// `EX_DATAERR`, which systemd does not retry.
const DIVERGED: &str = "exit status: 65";

impl Director<'_> {
    pub(super) fn suffer(&mut self, mishap: Mishap) -> Result<(), RunFailure> {
        let words = match mishap {
            Mishap::Move { who, .. } => self.move_nodes(who)?,
            Mishap::Clone { who, .. } => self.clone_node(who)?,
            Mishap::Rollback {} => self.roll_back()?,
        };
        self.record(Done::of(words));
        Ok(())
    }

    fn move_nodes(&mut self, who: Selector) -> Result<String, RunFailure> {
        let (nodes, members) = (self.hit(who, &self.roles())?, self.arena.members());
        for node in &nodes {
            self.arena.kill(*node);
            self.shift_port(*node, u16::wrapping_add);
        }
        if nodes.len() == members.len() {
            let others = nodes[1..].iter().map(|node| self.peer_address(*node).to_string());
            self.arena.nodes[nodes[0]].process.set_addresses(others)?;
        }
        self.start_and_write(&nodes, "after a move")?;
        Ok(format!("{} moved to other addresses", names(&nodes)))
    }

    fn clone_node(&mut self, who: Selector) -> Result<String, RunFailure> {
        let node = self.hit_one(who, &self.roles())?;
        let original = self.stop_and_copy(node)?;
        self.shift_port(node, u16::wrapping_add);
        self.start_and_write(&[node], "as a clone")?;
        self.stop_and_restore(node, &original)?;
        self.shift_port(node, u16::wrapping_sub);
        self.start_and_write(&[node], "after its clone")?;
        Ok(format!(
            "a clone ran in place of {}, and the original returned",
            names(&[node])
        ))
    }

    fn roll_back(&mut self) -> Result<String, RunFailure> {
        let members = self.arena.members();
        let (keeper, others) = (members[0], &members[1..]);
        let (absent, rolled_back) = others.split_at(others.len() / 2);
        absent.iter().for_each(|node| self.arena.kill(*node));
        let copies: Result<Vec<_>, _> = rolled_back.iter().map(|node| self.stop_and_copy(*node)).collect();
        let copies = copies?;
        self.start_and_write(&[&[keeper], rolled_back].concat(), "before the rollback")?;
        self.arena.kill(keeper);
        for (node, copy) in rolled_back.iter().zip(&copies) {
            self.stop_and_restore(*node, copy)?;
        }
        self.start_and_write(others, "after the rollback")?;

        self.arena.start_node(keeper)?;
        self.arena.nodes[keeper].wanted = false;
        let mut ended = String::new();
        self.within_patience(|director| {
            let running = director.arena.nodes[keeper].process.process().check();
            running.inspect_err(|why| ended = why.to_string()).is_err()
        })?;
        if !(ended.contains(DIVERGED) && ended.contains("has diverged")) {
            self.broken(format!("{} did not stop as diverged: {ended}", names(&[keeper])));
        }
        self.start_and_write(others, "beside a diverged node")?;
        Ok(format!(
            "{} rolled back, and {} had the lost writes",
            names(rolled_back),
            names(&[keeper])
        ))
    }

    fn peer_address(&self, node: usize) -> SocketAddr {
        let port = self.arena.nodes[node].process.addresses().peer.port();
        SocketAddr::new(self.arena.network.place(node).advertised.ip(), port)
    }

    fn shift_port(&mut self, node: usize, shift: fn(u16, u16) -> u16) {
        let mut address = self.peer_address(node);
        address.set_port(shift(address.port(), PORT_STEP));
        self.arena.nodes[node].process.set_peer_address(address);
    }

    fn stop_and_copy(&mut self, node: usize) -> Result<PathBuf, RunFailure> {
        self.arena.kill(node);
        let data = self.arena.nodes[node].process.data_dir();
        let copy = data.with_extension("copy");
        match Command::new("cp").arg("-a").args([&data, &copy]).status() {
            Ok(status) if status.success() => Ok(copy),
            other => Err(RunFailure::Broken(format!("cp {}: {other:?}", data.display()))),
        }
    }

    fn stop_and_restore(&mut self, node: usize, copy: &Path) -> Result<(), RunFailure> {
        self.arena.kill(node);
        let data = self.arena.nodes[node].process.data_dir();
        let restored = std::fs::remove_dir_all(&data).and_then(|()| std::fs::rename(copy, &data));
        restored.map_err(|error| at(&data, error))
    }

    /// Starts these nodes, and requires that each has a write acknowledged.
    fn start_and_write(&mut self, nodes: &[usize], when: &str) -> Result<(), RunFailure> {
        nodes.iter().try_for_each(|node| self.arena.start_node(*node))?;
        for node in nodes {
            let access = self.arena.nodes[*node].process.access();
            let put = Call::Put { value: when.to_owned() };
            let write = async || {
                perform(&mut connect(&access).await?, "mishap", &put, &Seen(None))
                    .await
                    .revision
            };
            if !self.within_patience(|director| director.runtime.block_on(write()).is_some())? {
                self.broken(format!("{} takes no writes {when}", names(&[*node])));
            }
        }
        Ok(())
    }

    fn within_patience(&mut self, mut holds: impl FnMut(&mut Self) -> bool) -> Result<bool, RunFailure> {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            if holds(self) {
                return Ok(true);
            }
            self.wait_until(Instant::now() + Duration::from_millis(100))?;
        }
        Ok(false)
    }
}
