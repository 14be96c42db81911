//! A background process of the lab: a [`Process`] in a process group of its own.

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use fed_chaos::process::Process;
use rustix::process::Signal;

/// A running process. Dropping it kills the process.
#[derive(Debug)]
pub struct Daemon {
    pub(super) process: Process,
    log: PathBuf,
}

impl Daemon {
    /// Starts a command with both outputs appended to `log`. Ctrl-C does not reach it.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start(name: &str, command: &mut Command, log: &Path) -> Result<Self> {
        let _permit = super::run_id::creation_permit();
        let process = Process::spawn_logged(name, command.process_group(0), log);
        Ok(Self {
            process: process.with_context(|| format!("starting {name}"))?,
            log: log.to_owned(),
        })
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Succeeds while the process runs.
    ///
    /// # Errors
    /// If it has exited. The error holds the end of its log.
    pub fn check(&mut self) -> Result<()> {
        self.process.check().with_context(|| self.log.display().to_string())
    }

    /// Sends SIGKILL and waits for the exit.
    ///
    /// # Errors
    /// Never.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill();
        Ok(())
    }

    /// Sends SIGTERM, and returns how long the exit took.
    ///
    /// # Errors
    /// If it still runs after `timeout`. It is then killed.
    pub fn stop(&mut self, timeout: Duration) -> Result<Duration> {
        self.end_by(Signal::TERM, timeout)
    }

    pub(super) fn end_by(&mut self, signal: Signal, timeout: Duration) -> Result<Duration> {
        let started = Instant::now();
        self.process.signal(signal)?;
        self.process
            .wait(timeout)
            .with_context(|| format!("after {signal:?}"))?;
        Ok(started.elapsed())
    }

    /// Sends SIGSTOP.
    ///
    /// # Errors
    /// If it has exited.
    pub fn pause(&self) -> Result<()> {
        Ok(self.process.signal(Signal::STOP)?)
    }

    /// Sends SIGCONT.
    ///
    /// # Errors
    /// If it has exited.
    pub fn resume(&self) -> Result<()> {
        Ok(self.process.signal(Signal::CONT)?)
    }
}
