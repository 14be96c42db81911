//! Whether a node runs, is stopping or has stopped, and why.

use std::io::Write;
use std::sync::{Arc, OnceLock};

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::config::OnFailure;
use super::error::StartError;
use super::hook::Hook;

/// Receives the reason just before a fatal error ends the process.
pub type BeforeExit = Arc<dyn Fn(&str) + Send + Sync>;

/// Running, stopping, stopped.
#[derive(Clone, Default)]
pub(crate) struct Life {
    /// No more proposals.
    pub(crate) closing: CancellationToken,
    /// All tasks end.
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    why: Arc<OnceLock<String>>,
    pub(crate) before_exit: Arc<Hook<BeforeExit>>,
}

impl Life {
    /// Ends everything, with the reason that calls are told. The first reason stays.
    pub(crate) fn end(&self, why: &str) {
        // Only the first one is kept.
        drop(self.why.set(why.to_owned()));
        self.closing.cancel();
        self.stop.cancel();
    }

    /// A failure after which nothing may be acknowledged.
    pub(crate) fn fail(&self, why: &str, then: OnFailure) {
        self.fail_with(why, then, OnFailure::STATUS);
    }

    /// What is on the disk is damaged, and will be at the next start.
    pub(crate) fn fail_damaged(&self, damage: &StartError, then: OnFailure) {
        self.fail_with(&damage.to_string(), then, OnFailure::STATUS_DAMAGED);
    }

    /// A failure that a restart does not fix.
    pub(crate) fn fail_for_good(&self, why: &str, then: OnFailure) {
        self.fail_with(why, then, OnFailure::STATUS_DAMAGED);
    }

    fn fail_with(&self, why: &str, then: OnFailure, status: i32) {
        tracing::error!(why, "fatal error: this node is stopping");
        self.end(why);
        if then == OnFailure::ExitProcess {
            match self.before_exit.get() {
                Some(hook) => hook(why),
                // Not `eprintln!`, which panics on a closed pipe.
                None => drop(writeln!(std::io::stderr(), "fed-raft: fatal error: {why}")),
            }
            std::process::exit(status);
        }
    }

    pub(crate) fn why(&self) -> Option<String> {
        self.why.get().cloned()
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.is_cancelled()
    }

    /// What a call is told that comes too late.
    pub(crate) fn reason(&self) -> String {
        self.why().unwrap_or_else(|| "it is stopping".to_owned())
    }
}
