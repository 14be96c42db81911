//! The program, and what it says when it is run to its end.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use fed_chaos::process::launcher::{Launcher, output_with, unconfigured};
use serde_json::Value;

use super::terminal::on_a_terminal;

/// What one command said.
#[derive(Debug)]
pub(crate) struct Said {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Said {
    pub(crate) fn of(output: Output) -> Self {
        Self {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Fails the test unless the command did what it was asked.
    pub(crate) fn ok(self) -> Self {
        assert_eq!(self.code, 0, "{self:?}");
        self
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// A fed-node to run; by default the one built with these tests, or the one that `FED_NODE_BINARY` names.
#[derive(Debug, Clone)]
pub(crate) struct Program(pub(crate) PathBuf);

impl Default for Program {
    fn default() -> Self {
        let path = std::env::var_os("FED_NODE_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_fed-node").into());
        Self(path.into())
    }
}

impl Program {
    /// Whether it is the one built with these tests.
    pub(super) fn is_own(&self) -> bool {
        self.0 == Self::default().0
    }

    /// With nothing of this process's environment that could be configuration.
    pub(crate) fn command(&self) -> Command {
        unconfigured(Command::new(&self.0))
    }
}

/// The program with nothing of this process's environment that could be configuration.
pub(crate) fn fed_node() -> Command {
    Program::default().command()
}

/// Runs a command to its end, with something on stdin.
pub(super) fn heard(mut command: Command, stdin: &[u8]) -> Said {
    Said::of(output_with(&mut command, stdin).unwrap())
}

/// Runs the program to its end.
pub(crate) fn says(args: &[&str]) -> Said {
    Said::of(fed_node().args(args).stdin(Stdio::null()).output().unwrap())
}

/// A program, and how it finds a node.
#[derive(Debug, Clone)]
pub(crate) struct Way {
    pub(super) launcher: Launcher,
    /// The file of the token that is shown instead of the node's own.
    pub(crate) token: Option<PathBuf>,
}

impl Way {
    /// A command to that node, its words still to be added.
    pub(crate) fn command(&self) -> Command {
        let mut launcher = self.launcher.clone();
        launcher.token.clone_from(&self.token);
        launcher.client(&[])
    }

    pub(crate) fn asks(&self, args: &[&str]) -> Said {
        Said::of(self.command().args(args).stdin(Stdio::null()).output().unwrap())
    }

    /// The same with a terminal as stdin, stdout and stderr; what appears on it is the output.
    pub(crate) fn asks_on_a_terminal(&self, args: &[&str]) -> Said {
        Said::of(on_a_terminal(self.command().args(args)).output().unwrap())
    }
}
