//! The two clusters that are measured, and clients of them.

use std::error::Error;

use fed_chaos::load::{KEYS, Store};
use fed_chaos::process::{Access, Federation};

use super::side::Side;

/// Connections of more than one client, spread over the nodes evenly.
pub(super) const CONNECTIONS: usize = 6;
/// Writes in one call while the keys are made.
const FILL: u64 = 100;

/// Ours, and what is measured beside it.
pub(super) struct Sides<Theirs> {
    pub(super) fed: Federation,
    pub(super) theirs: Option<Theirs>,
}

impl<Theirs: Side> Sides<Theirs> {
    /// Makes every key on both sides.
    pub(super) async fn fill(&self) -> Result<(), Box<dyn Error>> {
        fill(&self.fed.clients(CONNECTIONS).await?).await?;
        if let Some(theirs) = &self.theirs {
            fill(&theirs.clients(CONNECTIONS).await?).await?;
        }
        Ok(())
    }
}

/// One address for each connection: the leader's first, then in turns.
pub(super) fn from_leader(nodes: &[Access], leader: usize, clients: usize) -> Vec<Access> {
    let ring = nodes.iter().cycle().skip(leader);
    ring.take(clients.min(CONNECTIONS)).cloned().collect()
}

async fn fill<S: Store>(stores: &[S]) -> Result<(), Box<dyn Error>> {
    let mut writers = tokio::task::JoinSet::new();
    for (place, store) in stores.iter().enumerate() {
        let (store, step, first) = (store.clone(), stores.len() as u64 * FILL, place as u64 * FILL);
        writers.spawn(async move {
            for first in (first..KEYS).step_by(usize::try_from(step).unwrap_or(usize::MAX)) {
                store.put_many(first, FILL.min(KEYS - first), first).await?;
            }
            Ok::<(), tonic::Status>(())
        });
    }
    while let Some(written) = writers.join_next().await {
        written??;
    }
    Ok(())
}
