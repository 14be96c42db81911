//! What is done to the processes of nodes: killed, started again, paused.

use std::path::Path;
use std::time::{Duration, Instant};

use super::RunFailure;
use super::director::Director;
use super::done::{Done, lost, names};
use super::roles::Roles;
use crate::plan::{Cover, Selector};

/// A node that lacks this many entries needs a snapshot: the plans build one at least every 300, and keep 100 more.
const LACKING: u64 = 450;
/// How long it may take until a node that was started is sent a snapshot.
const SNAPSHOT: Duration = Duration::from_secs(20);
/// How often it is looked whether a part of it has come.
const LOOK: Duration = Duration::from_millis(5);

impl Director<'_> {
    pub(super) fn kill(&mut self, who: Selector, roles: &Roles, window: f64) -> Result<Done, RunFailure> {
        let nodes = self.hit(who, roles)?;
        let at_ns = self.journal.now_ns();
        for node in &nodes {
            self.arena.kill(*node);
        }
        let mut done = Done::of(format!("kill -9 {}", names(&nodes)));
        done.at_ns = Some(at_ns);
        self.note_leader(&nodes, roles, window, Cover::LeaderKilled, &mut done);
        Ok(done)
    }

    pub(super) fn restart_loop(&mut self, who: Selector, times: u32, gap_ms: u64) -> Result<Done, RunFailure> {
        let mut all = Vec::new();
        for _ in 0..times {
            let roles = self.roles();
            let nodes = self.hit(who, &roles)?;
            for node in &nodes {
                self.arena.kill(*node);
                self.arena.start_node(*node)?;
            }
            all.extend(nodes);
            self.wait_until(Instant::now() + Duration::from_millis(gap_ms))?;
        }
        Ok(Done::of(format!(
            "kill -9 and start, one after the other: {}",
            names(&all)
        )))
    }

    pub(super) fn pause(&mut self, who: Selector, ms: u64, roles: &Roles) -> Result<Done, RunFailure> {
        let nodes = self.hit(who, roles)?;
        let at_ns = self.journal.now_ns();
        for node in &nodes {
            self.arena.pause(*node)?;
            self.resumes.push((Instant::now() + Duration::from_millis(ms), *node));
        }
        let mut done = Done::of(format!("pause {} for {ms} ms", names(&nodes)));
        done.at_ns = Some(at_ns);
        self.note_leader(&nodes, roles, ms as f64 / 1_000.0, Cover::LeaderPaused, &mut done);
        Ok(done)
    }

    /// By what has come, not by the clock: how long a snapshot takes is not known.
    pub(super) fn interrupted_snapshot(&mut self, who: Selector, roles: &Roles) -> Result<Done, RunFailure> {
        let node = self.hit_one(who, roles)?;
        let at_ns = self.journal.now_ns();
        let incoming = self.arena.nodes[node].process.data_dir().join("cluster/incoming");
        // One that lacks little gets that, and no snapshot; how long it takes to lack enough is the machine's affair.
        let deadline = Instant::now() + SNAPSHOT;
        while self.lacks(node) < LACKING && Instant::now() < deadline {
            self.wait_until(Instant::now() + LOOK)?;
        }
        // What an earlier one left is no part of this.
        let before = bytes_in(&incoming);
        self.arena.start_node(node)?;
        let deadline = Instant::now() + SNAPSHOT;
        let mut there = before;
        while (there == 0 || there == before) && Instant::now() < deadline {
            self.wait_until(Instant::now() + LOOK)?;
            there = bytes_in(&incoming);
        }
        self.arena.kill(node);
        let mut done = Done::of(format!(
            "n{} was started, and killed with {there} bytes of a snapshot on its disk ({before} before)",
            node + 1
        ));
        done.at_ns = Some(at_ns);
        Ok(done)
    }

    /// So many entries of the log that others have applied this node had not when it was heard of last.
    fn lacks(&self, node: usize) -> u64 {
        let recent = self.journal.recent(i64::MAX);
        let own = recent
            .iter()
            .find(|sample| sample.node == node + 1)
            .map_or(0, |sample| sample.applied);
        let newest = recent.iter().map(|sample| sample.applied).max().unwrap_or(0);
        newest.saturating_sub(own)
    }

    /// Notes that these nodes, which the leader may be among, are out of service.
    pub(super) fn note_leader(&self, out: &[usize], roles: &Roles, seconds: f64, cover: Cover, done: &mut Done) {
        let Some((leader, term)) = roles.leader.filter(|(leader, _)| out.contains(leader)) else {
            return;
        };
        done.cover.push(cover);
        let serving = |node: &&usize| {
            let node = &self.arena.nodes[**node];
            node.process.is_running() && !node.paused
        };
        if roles.members.iter().filter(serving).count() >= roles.majority() {
            done.lost_leader = Some(lost(leader, term, seconds));
        }
    }
}

/// Bytes in the files of a folder; 0 when it is not there.
fn bytes_in(folder: &Path) -> u64 {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let lengths = files.filter_map(|file| file.metadata().ok());
    lengths.filter(std::fs::Metadata::is_file).map(|file| file.len()).sum()
}
