//! A node that was removed while nobody could tell it, or whose folder is an older copy, learns it here: the others do not speak to it any more,
//! and say why to whoever asks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fed_core::machine::Machine;

use crate::ask::AskError;
use crate::node::Node;

/// Pause between two rounds of questions.
const EVERY: Duration = Duration::from_secs(2);
/// Longest wait for one answer.
const WITHIN: Duration = Duration::from_secs(1);

/// Ends the node when a member says that it speaks to it no more. Asks only while there is no quorum here.
pub(crate) async fn run<M: Machine>(node: Arc<Node<M>>) {
    let told = async {
        loop {
            tokio::time::sleep(EVERY).await;
            if let Some(why) = told(&node).await {
                return why;
            }
        }
    };
    tokio::select! {
        why = told => {
            tracing::error!(why, "this node is no longer a member");
            node.life.end(&why);
        }
        () = node.life.closing.cancelled() => {}
    }
}

async fn told<M: Machine>(node: &Node<M>) -> Option<String> {
    let status = node.status();
    if status.quorum {
        return None;
    }
    for member in status.members.iter().filter(|member| member.id != status.node) {
        // Whatever else is answered, it is one that speaks to this node.
        if let Err(shut_out @ (AskError::Removed(_) | AskError::Lost(_))) =
            node.ask(member.id, Bytes::new(), WITHIN).await
        {
            return Some(shut_out.to_string());
        }
    }
    None
}
