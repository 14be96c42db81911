//! Integrations that write and read through the client API of every node, with TLS and a token.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use fed_chaos::load::fed::FedStore;
use fed_chaos::load::fed_stream::FedStream;
use fed_chaos::load::{Effort, Freshness, Store, drive};
use fed_chaos::process::{Access, Bearer};
use fed_chaos::seeded::Seeded;
use fed_tests::lab::{Host, Lab};
use tokio::runtime::Builder;

const USERS: u64 = 2_000;
const BATCH: u64 = 20;
const EACH: Duration = Duration::from_secs(4);

pub(crate) fn run(lab: &Lab) -> Result<()> {
    for host in &lab.hosts {
        host.namespace
            .enter(|| Builder::new_current_thread().enable_all().build()?.block_on(at(host)))??;
    }
    Ok(())
}

/// The client API of a host's node, from within its namespace.
pub(crate) fn access(host: &Host) -> Result<Access> {
    let node = host.node()?;
    let access = Access {
        address: SocketAddr::from((Ipv4Addr::LOCALHOST, node.client_port())),
        authority: Some(node.data_dir().join("security/ca.crt")),
    };
    Bearer::remember(access.address, node.data_dir());
    Ok(access)
}

pub(crate) fn effort(clients: usize) -> Effort {
    Effort {
        clients,
        warm_up: Duration::ZERO,
        measured: EACH,
        seed: clients as u64,
    }
}

async fn at(host: &Host) -> Result<()> {
    let access = access(host)?;
    let unary = FedStore::connect(&access).await?;
    for first in (0..USERS / BATCH).map(|batch| batch * BATCH) {
        unary.put_many(first, BATCH, first).await?;
    }
    mix(unary.clone(), 1).await?;
    mix(unary, 24).await?;
    mix(FedStream::connect(&access).await?, 24).await
}

async fn mix<S: Store>(store: S, clients: usize) -> Result<()> {
    let request = |store: S, mut random: Seeded| async move {
        let (user, value) = (random.below(USERS - BATCH), random.bits() >> 1);
        match random.below(100) {
            0..2 => store.put_many(user, BATCH, value).await,
            2..50 => store.put(user, value).await,
            50..80 => store.get(user, Freshness::Linearizable).await,
            _ => store.get(user, Freshness::Local).await,
        }
    };
    drive(&[store], effort(clients), request).await?;
    Ok(())
}
