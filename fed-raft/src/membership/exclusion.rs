//! A node that was removed while nobody could tell it, or whose folder is an older copy, learns it here: the others do not speak to it any more,
//! and say why to whoever asks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fed_machine::machine::Machine;

use crate::client::ask::{AskError, Requests};
use crate::consensus::Engine;

/// Pause between two rounds of questions.
const EVERY: Duration = Duration::from_secs(2);
/// Longest wait for one answer.
const WITHIN: Duration = Duration::from_secs(1);

/// Ends the node when a member says that it speaks to it no more. Asks only while there is no quorum here.
pub(crate) async fn run<M: Machine>(engine: Arc<Engine<M>>, requests: Arc<Requests<M>>) {
    let told = async {
        loop {
            tokio::time::sleep(EVERY).await;
            if let Some(why) = told(&engine, &requests).await {
                return why;
            }
        }
    };
    tokio::select! {
        why = told => {
            tracing::error!(why, "this node is no longer a member");
            engine.life.end(&why);
        }
        () = engine.life.closing.cancelled() => {}
    }
}

async fn told<M: Machine>(engine: &Engine<M>, requests: &Requests<M>) -> Option<String> {
    if !engine.is_cut_off() {
        return None;
    }
    for member in engine.members().iter().filter(|member| member.id != engine.id()) {
        // Whatever else is answered, it is one that speaks to this node.
        if let Err(shut_out @ (AskError::Removed(_) | AskError::Lost(_))) =
            requests.ask(member.id, Bytes::new(), WITHIN).await
        {
            return Some(shut_out.to_string());
        }
    }
    None
}
