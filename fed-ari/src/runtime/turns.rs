//! The positions of round-robin groups. Nodes announce them without waiting; a lost message only repeats a member.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;

use super::{Recent, Services};

const SERVICE: PeerRequest<(String, usize), ()> = PeerRequest::new("group-turn", Senders::AllNodes);
const TIMEOUT: Duration = Duration::from_secs(2);

/// Longer than a call takes to ring through a group.
const RINGING: Duration = Duration::from_secs(1_800);

pub(crate) struct Turns {
    next: Mutex<HashMap<String, usize>>,
    /// By channel and group, because a call is planned again after each stage.
    taken: Recent<(String, String), usize>,
}

impl Default for Turns {
    fn default() -> Self {
        Self {
            next: Mutex::default(),
            taken: Recent::new(RINGING),
        }
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services
        .peers
        .handle(SERVICE, move |_, (group, next): (String, usize)| {
            shared.turns.next.lock().insert(group, next);
            std::future::ready(Ok(()))
        });
}

impl Services {
    /// The turn of this channel's call to a group. Without a channel, no turn is taken.
    pub(crate) fn take_turn(self: &Arc<Self>, group: &str, channel: &str) -> usize {
        let key = (channel.to_owned(), group.to_owned());
        if let Some(turn) = self.turns.taken.get(&key) {
            return turn;
        }
        let mut positions = self.turns.next.lock();
        let next = positions.entry(group.to_owned()).or_default();
        let turn = *next;
        if channel.is_empty() {
            return turn;
        }
        *next = turn.wrapping_add(1);
        self.turns.taken.insert(key, turn);
        for node in self.live_nodes().into_iter().filter(|node| *node != self.port.here()) {
            let (services, message) = (Arc::clone(self), (group.to_owned(), *next));
            tokio::spawn(async move {
                if let Err(error) = services.peers.ask(node, SERVICE, &message, TIMEOUT).await {
                    tracing::debug!(%node, %error, "failed to announce a round-robin position");
                }
            });
        }
        turn
    }
}
