//! Stops the node when its engine fails or its data is damaged.

use std::path::Path;
use std::sync::Arc;

use fed_machine::machine::Machine;
use openraft::async_runtime::watch::WatchReceiver;

use super::Engine;
use crate::base::error::StartError;
use crate::platform::tasks;

/// What is said of an engine that ended without saying why.
const ENDED: &str = "the consensus engine panicked (see the log); restart the node";

/// The engine's words without what it says first: "when Apply Log(LogId { .. }): ", of which nobody but its makers has anything.
pub(crate) fn cause(failure: &str) -> &str {
    let Some(rest) = failure.strip_prefix("when ") else {
        return failure;
    };
    let mut depth = 0_u32;
    for (at, sign) in rest.char_indices() {
        match sign {
            '(' | '{' | '[' => depth += 1,
            ')' | '}' | ']' => depth = depth.saturating_sub(1),
            ':' if depth == 0 => return rest[at + 1..].trim_start(),
            _ => {}
        }
    }
    failure
}

impl<M: Machine> Engine<M> {
    /// Stops the node if the engine has failed, or has `ended` without a reason, or if the snapshot is damaged. Returns
    /// whether it did.
    pub(crate) fn stop_if_failed(&self, ended: bool) -> bool {
        let failure = self.raft.metrics().borrow_watched().running_state.clone().err();
        if let Some(failure) = failure {
            self.engine_failed(&failure.to_string());
        } else if ended {
            self.life.fail(ENDED, self.config.on_failure);
        } else if let Some(damage) = self.state.last_snapshot().and_then(|snapshot| snapshot.damage()) {
            self.life.fail_damaged(&damage, self.config.on_failure);
        } else {
            return false;
        }
        true
    }

    fn engine_failed(&self, failure: &str) {
        let (failure, then) = (cause(failure), self.config.on_failure);
        match damage(failure, &self.config.data_dir) {
            Some(damage) => self.life.fail_damaged(&damage, then),
            None => self.life.fail(failure, then),
        }
    }
}

/// The engine's failure as what it is where it read something damaged, which RocksDB says with this word.
pub(crate) fn damage(failure: &str, data_dir: &Path) -> Option<StartError> {
    failure.contains("Corruption: ").then(|| StartError::Damaged {
        path: data_dir.to_owned(),
        what: failure.to_owned(),
    })
}

/// Reads the log, the snapshot and the state that were there at the start, beside everything else, and ends the node when they are damaged: another node
/// needs the first two, perhaps months later, and of the state there are parts that nobody asks for in months.
pub(crate) async fn check_what_is_there<M: Machine>(node: Arc<Engine<M>>) {
    let (state, log) = (node.state.clone(), node.log.clone());
    let (life, then, path) = (
        node.life.clone(),
        node.config.on_failure,
        node.config.data_dir.join("log"),
    );
    drop(node);
    let closing = life.closing.clone();
    let found = tasks::blocking(move || {
        let snapshot = state.last_snapshot().filter(|snapshot| !snapshot.check());
        let damage = snapshot.and_then(|snapshot| snapshot.damage());
        let over = || closing.is_cancelled();
        let of_log = || log.check(&over).map(|what| StartError::Damaged { path, what });
        Ok(damage.or_else(of_log).or_else(|| state.check(&over)))
    });
    // A thread that could not be started says nothing of what is there.
    if let Ok(Some(damage)) = found.await
        && !life.is_closing()
    {
        life.fail_damaged(&damage, then);
    }
}

/// Ends the engine with the node: a failed leader must not keep the others from electing. Also ends the node with its
/// runtime, which drops this task.
pub(super) fn end_with<M: Machine>(engine: Arc<Engine<M>>) -> impl Future<Output = ()> {
    struct Guard<M: Machine>(Arc<Engine<M>>);
    impl<M: Machine> Drop for Guard<M> {
        fn drop(&mut self) {
            self.0.life.end("its tokio runtime was shut down");
            self.0.state.hub.close();
        }
    }
    let guard = Guard(engine);
    async move {
        let engine = guard.0.clone();
        engine.life.stop.cancelled().await;
        drop(guard);
        if let Err(error) = engine.raft.shutdown().await {
            tracing::debug!(%error, "the consensus core had already failed");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_that_is_read_while_the_node_runs_is_told_with_the_two_ways_out() {
        let read = "applying log entry 197: the store failed: Corruption: block checksum mismatch in 000015.sst";
        let text = damage(read, Path::new("/data")).expect("damage").to_string();
        assert!(text.starts_with("/data: ") && text.contains(read), "{text}");
        assert!(text.contains("join again") && text.contains("backup"), "{text}");
        assert!(damage("a panic", Path::new("/data")).is_none());
        let engine =
            "when Apply Log(LogId { leader_id: LeaderId { term: 1, node_id: 2 }, index: 9 }): entry 9: no space";
        assert_eq!(cause(engine), "entry 9: no space");
    }
}
