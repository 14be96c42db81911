//! Asks other nodes how long ago phones registered there.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use fed_core::ids::NodeId;
use futures::future::join_all;

use super::state::{Age, Ages, Rival};
use crate::port::{MapPort, Registration};

/// How long a node is retried: connections take a moment to return after a partition heals.
const DEADLINE: Duration = Duration::from_secs(3);
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Sends one request per node. Omits rivals whose node is unreachable or does not know their age.
pub(super) async fn ages(port: &dyn MapPort, rivals: Vec<Rival>) -> Ages {
    let mut by_node: BTreeMap<NodeId, Vec<Registration>> = BTreeMap::new();
    for (node, registration) in rivals {
        by_node.entry(node).or_default().push(registration);
    }
    let requests = by_node
        .into_iter()
        .map(|(node, registrations)| ask(port, node, registrations));
    join_all(requests).await.into_iter().flatten().collect()
}

async fn ask(port: &dyn MapPort, node: NodeId, registrations: Vec<Registration>) -> Ages {
    let deadline = Instant::now() + DEADLINE;
    while Instant::now() < deadline {
        let asked = Instant::now();
        if let Some(ages) = port.heard(node, &registrations, ATTEMPT_TIMEOUT).await {
            let round_trip = asked.elapsed();
            let answers = registrations.into_iter().zip(ages);
            return answers
                .filter_map(|(registration, age)| age.map(|age| ((node, registration), Age { asked, round_trip, age })))
                .collect();
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Ages::new()
}
