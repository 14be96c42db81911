//! The periodic work of a node, in one task.

use std::sync::Arc;
use std::time::Duration;

use fed_machine::machine::Machine;

use crate::consensus::{Engine, Leader};
use crate::membership::{Led, Members};

const EVERY: Duration = Duration::from_millis(250);

/// Runs until the node stops.
pub(super) async fn run<M: Machine>(engine: Arc<Engine<M>>, members: Arc<Members<M>>) {
    let mut logged = engine.logged_at_start();
    let mut led = Led::default();
    let (mut entered, mut addresses_of) = (None, None);
    // Closed when the engine ends, even by a panic.
    let mut changes = engine.changes.clone();
    let ended = async move { while changes.changed().await.is_ok() {} };
    tokio::pin!(ended);
    loop {
        let ended = tokio::select! {
            biased;
            () = engine.life.closing.cancelled() => return,
            () = &mut ended => true,
            () = tokio::time::sleep(EVERY) => false,
        };
        // A runtime that shuts down cancels the engine's task, and accepts no new one. That is no failure.
        if ended && tokio::spawn(async {}).await.is_err() {
            return;
        }
        if engine.stop_if_failed(ended) {
            return;
        }
        members.learn_addresses(&mut addresses_of);
        engine.keep_log_short(&mut logged).await;
        members.get_in(&mut entered).await;
        if engine.leader() == Leader::Here {
            members.look_after_members(&mut led).await;
        } else {
            led = Led::default();
        }
    }
}
