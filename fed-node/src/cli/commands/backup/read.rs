//! `backup verify` and `backup inspect`.

use std::path::Path;

use fed_node_base::config::Secret;
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_node_daemon::backup::file::{Opened, at_path, head_of};
use fed_node_daemon::backup::head::{Head, grouped};
use serde::Serialize;

use crate::cli::{Output, Show, print};

#[derive(Debug, Serialize)]
struct Verified {
    file: String,
    verified: bool,
    #[serde(flatten)]
    head: Head,
}

impl Show for Verified {
    fn text(&self) -> String {
        let state = if self.verified {
            "verified to"
        } else {
            "readable, but incomplete, at"
        };
        format!("{}: {state} {}", self.file, self.head.summary())
    }
}

/// Warns if a backup lacks the audio of these messages or sounds.
pub(super) fn warn_of_missing(missing: &[String]) {
    if let Some(first) = missing.first() {
        talk!(
            "warning: the backup lacks the audio of {} voicemail message(s) or sound(s), such as {first}: no \
             reachable node had it when the backup was created",
            missing.len()
        );
    }
}

/// Reads all of the file, opens the state in it, and compares its hash and counts with what the file says of itself.
///
/// # Errors
/// What is wrong with it, and the remedy.
pub fn verify(path: &Path, key: &Secret, output: Output) -> Outcome {
    let opened = Opened::unpack(at_path(path)?, path, key, &std::env::temp_dir())?;
    opened.verify(path)?;
    let file = path.display().to_string();
    let head = opened.head.clone();
    warn_of_missing(&opened.audio.missing);
    let verified = opened.audio.missing.is_empty();
    print(output, &Verified { file, verified, head })?;
    if verified {
        Ok(())
    } else {
        Err(Failure::new(Exit::Warned, ""))
    }
}

/// Shows what the file says that is in it. Only its head is read.
///
/// # Errors
/// When that cannot be read.
pub fn inspect(path: &Path, key: &Secret, output: Output) -> Outcome {
    let head = head_of(path, key)?;
    print(output, &head)?;
    talk!(
        "only the header was read; `fed-node backup verify {}` checks the contents",
        path.display()
    );
    Ok(())
}

impl Show for Head {
    fn text(&self) -> String {
        let key = if self.cluster_key { "included" } else { "none" };
        let complete = if self.complete {
            "yes"
        } else {
            "no: the node had no quorum, the last changes may be missing"
        };
        crate::cli::fields(&[
            ("federation", self.federation.clone()),
            ("created at", self.made_at.clone()),
            (
                "by",
                format!("node {} (id {}), fed-node {}", self.node_name, self.node, self.program),
            ),
            ("revision", self.revision.to_string()),
            ("state hash", self.state_hash.clone()),
            ("complete", complete.to_owned()),
            ("users", grouped(self.users)),
            ("devices", grouped(self.devices)),
            ("settings", grouped(self.settings)),
            (
                "not restored",
                format!(
                    "{} nodes, {} bindings, their sessions",
                    self.nodes,
                    grouped(self.bindings)
                ),
            ),
            ("cluster key", key.to_owned()),
            ("bytes", grouped(self.bytes)),
        ])
    }
}
