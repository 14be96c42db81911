//! Call counts and round-robin positions for the router.

use std::{collections::HashMap, sync::Arc, time::Duration};

use fed_core::{ids::UserId, presence::CallState};
use parking_lot::Mutex;

use crate::{
    router::{LiveState, Recent},
    services::Services,
};

const SERVICE: &str = "group-turn";
const TIMEOUT: Duration = Duration::from_secs(2);

/// Longer than a call takes to ring through a group.
const RINGING: Duration = Duration::from_secs(1_800);

pub(super) struct Federation {
    services: Arc<Services>,
    /// The next turn of each group. Nodes announce it without waiting; a lost message only repeats a member.
    next: Mutex<HashMap<String, usize>>,
    /// By channel and group, because a call is planned again after each stage.
    taken: Recent<(String, String), usize>,
}

impl Federation {
    pub(super) fn serve(services: Arc<Services>) -> Arc<dyn LiveState> {
        let state = Arc::new(Self {
            services,
            next: Mutex::default(),
            taken: Recent::new(RINGING),
        });
        let receiver = Arc::clone(&state);
        state
            .services
            .peers
            .serve_json(SERVICE, move |_, (group, next): (String, usize)| {
                receiver.next.lock().insert(group, next);
                std::future::ready(Ok(()))
            });
        state
    }

    fn announce(&self, group: &str, next: usize) {
        let here = self.services.port.here();
        for node in self.services.live_nodes().into_iter().filter(|node| *node != here) {
            let (services, message) = (Arc::clone(&self.services), (group.to_owned(), next));
            tokio::spawn(async move {
                if let Err(error) = services
                    .peers
                    .request_json::<_, ()>(node, SERVICE, &message, TIMEOUT)
                    .await
                {
                    tracing::debug!(%node, %error, "failed to announce a round-robin position");
                }
            });
        }
    }
}

impl LiveState for Federation {
    fn calls(&self, user: &UserId, channel: &str) -> usize {
        let (calls, here) = (self.services.calls_of_user(user), self.services.port.here());
        let others = calls.iter().filter(|call| call.node != here || call.channel != channel);
        others.filter(|call| call.state != CallState::Ringing).count()
    }

    fn turn(&self, group: &str, channel: &str) -> usize {
        let key = (channel.to_owned(), group.to_owned());
        if let Some(turn) = self.taken.get(&key) {
            return turn;
        }
        let mut positions = self.next.lock();
        let next = positions.entry(group.to_owned()).or_default();
        let turn = *next;
        if !channel.is_empty() {
            *next = turn.wrapping_add(1);
            self.taken.insert(key, turn);
            self.announce(group, *next);
        }
        turn
    }
}
