//! A child process that is signalled by its own id and always reaped.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::{ProcessError, at};

/// How many bytes of a log an error carries.
const TAIL: usize = 2_000;

/// A started process. Dropping it kills and reaps the process.
#[derive(Debug)]
#[non_exhaustive]
pub struct Process {
    name: String,
    child: Child,
    log: Option<PathBuf>,
    /// Once the process is reaped, its id may belong to another one.
    is_reaped: bool,
}

impl Process {
    /// Starts `command` with the streams that it has configured. `name` identifies it in errors.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn spawn(name: &str, command: &mut Command) -> Result<Self, ProcessError> {
        let child = command.spawn().map_err(|source| not_started(command, source))?;
        Ok(Self {
            name: name.to_owned(),
            child,
            log: None,
            is_reaped: false,
        })
    }

    /// Starts `command` without input, and appends its stdout and stderr to `log`.
    ///
    /// # Errors
    /// If the log cannot be opened or the command cannot be started.
    pub fn spawn_logged(name: &str, command: &mut Command, log: &Path) -> Result<Self, ProcessError> {
        let open = || {
            fs::File::options()
                .create(true)
                .append(true)
                .open(log)
                .map_err(|e| at(log, e))
        };
        let mut process = Self::spawn(name, command.stdin(Stdio::null()).stdout(open()?).stderr(open()?))?;
        process.log = Some(log.to_owned());
        Ok(process)
    }

    /// The process id.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Succeeds while the process runs.
    ///
    /// # Errors
    /// [`ProcessError::Ended`], with the end of its log.
    pub fn check(&mut self) -> Result<(), ProcessError> {
        let Some(status) = self.try_wait()? else {
            return Ok(());
        };
        Err(ProcessError::Ended {
            what: self.name.clone(),
            status: status.to_string(),
            said: self.log.as_deref().map(tail).unwrap_or_default(),
        })
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// [`ProcessError::NotRunning`] if the process has been reaped.
    pub fn signal(&self, signal: Signal) -> Result<(), ProcessError> {
        if self.is_reaped {
            return Err(ProcessError::NotRunning(self.name.clone()));
        }
        kill_process(Pid::from_child(&self.child), signal).map_err(|error| self.failed(error.into()))
    }

    /// Waits for the process to exit.
    ///
    /// # Errors
    /// [`ProcessError::Late`] if it still runs after `within`. It is then killed.
    pub fn wait(&mut self, within: Duration) -> Result<ExitStatus, ProcessError> {
        let deadline = Instant::now() + within;
        loop {
            if let Some(status) = self.try_wait()? {
                return Ok(status);
            }
            if Instant::now() > deadline {
                self.kill();
                let what = format!("{} exits", self.name);
                return Err(ProcessError::Late { what, within });
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Sends SIGKILL and reaps the process. Does nothing if it has been reaped.
    pub fn kill(&mut self) {
        // Either call fails only if the process is already gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
        self.is_reaped = true;
    }

    fn try_wait(&mut self) -> Result<Option<ExitStatus>, ProcessError> {
        let status = self.child.try_wait().map_err(|source| self.failed(source))?;
        self.is_reaped = status.is_some();
        Ok(status)
    }

    fn failed(&self, source: std::io::Error) -> ProcessError {
        let what = self.name.clone();
        ProcessError::Signal { what, source }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Runs a command to its end without input, and returns its stdout. `name` identifies it in errors.
pub(super) fn finish(name: &str, command: &mut Command) -> Result<String, ProcessError> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(|source| not_started(command, source))?;
    if !output.status.success() {
        return Err(ProcessError::Ended {
            what: name.to_owned(),
            status: output.status.to_string(),
            said: String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        });
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(super) fn remove_fed_variables(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("FED_")) {
        command.env_remove(name);
    }
    command
}

fn not_started(command: &Command, source: std::io::Error) -> ProcessError {
    let program = command.get_program().to_string_lossy().into_owned();
    ProcessError::Start { program, source }
}

/// The end of a log file.
pub(super) fn tail(log: &Path) -> String {
    let text = fs::read(log).unwrap_or_default();
    let from = text.len().saturating_sub(TAIL);
    String::from_utf8_lossy(&text[from..]).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_misses_its_deadline_is_killed_and_never_signalled_again() {
        let mut process = Process::spawn("sleep", Command::new("sleep").arg("60")).unwrap();
        assert!(matches!(process.wait(Duration::ZERO), Err(ProcessError::Late { .. })));
        assert!(matches!(process.check(), Err(ProcessError::Ended { .. })));
        assert!(matches!(process.signal(Signal::CONT), Err(ProcessError::NotRunning(_))));
    }
}
