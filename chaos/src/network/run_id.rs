//! Which run a namespace or folder belongs to, and the removal of what dead runs left behind.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::process::{Pid, Signal, kill_process};

use super::NetworkError;
use super::command::run;

const CHAOS: Runs = Runs::new("fedchaos-");

/// One run: the process that made it, when that process started (so that a reused process id is no mistake), and a number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunId(String);

impl RunId {
    /// The id of this process's next run.
    ///
    /// # Errors
    /// When `/proc` cannot be read.
    pub fn new() -> Result<Self, NetworkError> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        CHAOS.id(NEXT.fetch_add(1, Ordering::Relaxed))
    }

    /// The name of a thing of this run.
    pub fn name(&self, part: &str) -> String {
        format!("{}-{part}", self.0)
    }

    /// The folder of this run.
    pub fn folder(&self) -> PathBuf {
        std::env::temp_dir().join(&self.0)
    }
}

/// The runs of one harness. Their namespaces and folders are named `<prefix><pid>.<start time>.<number>`.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Runs {
    prefix: &'static str,
}

impl Runs {
    /// The runs whose names start with `prefix`.
    pub const fn new(prefix: &'static str) -> Self {
        Self { prefix }
    }

    /// The id of this process's run `number`.
    ///
    /// # Errors
    /// If `/proc` cannot be read.
    pub fn id(self, number: u32) -> Result<RunId, NetworkError> {
        let pid = std::process::id();
        let started = started(pid)
            .ok_or_else(|| NetworkError::io("the start time of this process", std::io::ErrorKind::NotFound))?;
        Ok(RunId(format!("{}{pid}.{started}.{number}", self.prefix)))
    }

    /// Whether `name` belongs to a run of this process.
    pub fn is_own(self, name: &str) -> bool {
        self.owner(name).is_some_and(|(pid, _)| pid == std::process::id()) && !self.is_abandoned(name)
    }

    /// Whether `name` belongs to a run whose process has exited.
    pub fn is_abandoned(self, name: &str) -> bool {
        self.owner(name)
            .is_some_and(|(pid, time)| started(pid).as_deref() != Some(time))
    }

    /// The process id and start time in `name`.
    fn owner(self, name: &str) -> Option<(u32, &str)> {
        let mut parts = name.strip_prefix(self.prefix)?.split(['.', '-']);
        Some((parts.next()?.parse().ok()?, parts.next()?))
    }
}

/// Removes the namespaces, with the processes in them, of runs whose own process is gone. Their folders stay: they tell why.
///
/// # Errors
/// When `ip` cannot be run.
pub fn sweep() -> Result<(), NetworkError> {
    remove_namespaces(|name| CHAOS.is_abandoned(name))
}

/// Removes each namespace whose name is selected, and kills the processes in it.
///
/// # Errors
/// If `ip` cannot be run.
pub fn remove_namespaces(is_selected: impl Fn(&str) -> bool) -> Result<(), NetworkError> {
    for line in run("ip", &["netns", "list"])?.lines() {
        let name = line.split_whitespace().next().unwrap_or_default();
        if !is_selected(name) {
            continue;
        }
        let inside = run("ip", &["netns", "pids", name]).unwrap_or_default();
        for pid in inside
            .lines()
            .filter_map(|line| Pid::from_raw(line.trim().parse().ok()?))
        {
            // Gone already is as good.
            let _ = kill_process(pid, Signal::KILL);
        }
        let _ = run("ip", &["netns", "del", name]);
    }
    Ok(())
}

/// When a process started, in clock ticks since boot (field 22 of its stat file).
fn started(pid: u32) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(')')?.1.split_whitespace().nth(19).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_alive_while_its_process_is_and_a_reused_process_id_does_not_count() {
        let run = RunId::new().expect("an id");
        assert!(!CHAOS.is_abandoned(&run.name("n1")) && CHAOS.is_own(&run.name("n1")));
        let other_start = format!("fedchaos-{}.1.0-n1", std::process::id());
        assert!(CHAOS.is_abandoned(&other_start) && !CHAOS.is_own(&other_start));
        for foreign in ["fedchaos-of-something-else", "fedlab-1.1.0-n1"] {
            assert!(!CHAOS.is_abandoned(foreign) && !CHAOS.is_own(foreign), "{foreign}");
        }
    }
}
