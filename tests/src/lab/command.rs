//! Running the small system commands (ip, nft, mount) that make up a lab.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use fed_chaos::network::run_command;
use fed_chaos::process::Process;

/// Runs a command to its end and gives what it printed.
///
/// # Errors
/// When it cannot be started or fails; the text holds the command and what it complained about.
pub fn run(program: &str, args: &[&str]) -> Result<String> {
    finish(Command::new(program).args(args))
}

/// As [`run`], for a prepared command.
///
/// # Errors
/// As [`run`].
pub fn finish(command: &mut Command) -> Result<String> {
    Ok(run_command(command, "")?)
}

/// Runs a command to its end, whatever that is.
///
/// # Errors
/// When it cannot be started.
pub fn capture(command: &mut Command) -> Result<Output> {
    command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("starting {command:?}"))
}

/// A command that goes on, and what it prints meanwhile. It ends with this value.
#[derive(Debug)]
pub struct Following {
    _process: Process,
    lines: Receiver<(Instant, String)>,
}

impl Following {
    pub(super) fn start(command: &mut Command) -> Result<Self> {
        let (output, writer) = std::io::pipe()?;
        let process = Process::spawn("a followed command", command.stdin(Stdio::null()).stdout(writer));
        // Closes this process's end of the pipe, so that the reader sees the command exit.
        command.stdout(Stdio::null());
        let (tell, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                if tell.send((Instant::now(), line)).is_err() {
                    return;
                }
            }
        });
        Ok(Self {
            _process: process?,
            lines,
        })
    }

    /// The next line, and when it was there.
    ///
    /// # Errors
    /// When none comes within `patience`, or the command ended.
    pub fn next(&self, patience: Duration) -> Result<(Instant, String)> {
        let line = self.lines.recv_timeout(patience);
        line.with_context(|| format!("no line within {patience:?}"))
    }
}
