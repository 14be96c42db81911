//! Phones that each register at the next node, so that every write supersedes a binding.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fed_chaos::load::Store;
use fed_chaos::load::etcd::EtcdStore;
use fed_chaos::load::fed::FedStore;
use tokio::task::JoinSet;
use tonic::Status;

const PHONES: u64 = 10_000;
/// Requests in flight while the phones are added.
const FILLING: usize = 64;

/// A client that records registrations at its own node.
pub(super) trait Registrar: Store {
    fn add_phone(&self, key: u64) -> impl Future<Output = Result<(), Status>> + Send;

    fn move_here(&self, key: u64, seed: u64) -> impl Future<Output = Result<(), Status>> + Send;
}

impl Registrar for FedStore {
    async fn add_phone(&self, key: u64) -> Result<(), Status> {
        self.put_device(key).await?;
        self.bind(key).await.map(drop)
    }

    async fn move_here(&self, key: u64, _: u64) -> Result<(), Status> {
        match self.bind(key).await?.superseded.len() {
            1 => Ok(()),
            _ => Err(Status::data_loss("a move did not supersede one binding")),
        }
    }
}

impl Registrar for EtcdStore {
    async fn add_phone(&self, key: u64) -> Result<(), Status> {
        self.put(key, key).await
    }

    async fn move_here(&self, key: u64, seed: u64) -> Result<(), Status> {
        self.put(key, seed).await
    }
}

pub(super) struct Phones<R> {
    /// Neighbours are connected to different nodes.
    connections: Vec<R>,
    /// Counts the registrations, which take the phones in turn.
    turn: AtomicU64,
}

impl<R: Registrar> Phones<R> {
    pub(super) async fn register(connections: Vec<R>) -> Result<Arc<Self>, Status> {
        let phones = Arc::new(Self {
            connections,
            turn: AtomicU64::new(PHONES),
        });
        let mut writers = JoinSet::new();
        for first in 0..FILLING as u64 {
            let phones = phones.clone();
            writers.spawn(async move {
                for key in (first..PHONES).step_by(FILLING) {
                    phones.connection(key).add_phone(key).await?;
                }
                Ok(())
            });
        }
        writers.join_all().await.into_iter().collect::<Result<(), Status>>()?;
        Ok(phones)
    }

    pub(super) async fn move_next(self: Arc<Self>) -> Result<(), Status> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        self.connection(turn).move_here(turn % PHONES, turn).await
    }

    fn connection(&self, turn: u64) -> &R {
        &self.connections[(turn % PHONES + turn / PHONES) as usize % self.connections.len()]
    }
}
