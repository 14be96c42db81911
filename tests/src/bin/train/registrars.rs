//! External registrars, such as Kamailio, which report their phones' registrations to nodes without an Asterisk.

use anyhow::Result;
use fed_chaos::load::fed::FedStore;
use fed_chaos::load::{Store, drive};
use fed_chaos::seeded::Seeded;
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use tokio::runtime::Builder;

use crate::DEADLINE;
use crate::api::{access, effort};

const PHONES: u64 = 1_000;
/// Of each registrar's REGISTERs, in turn: a quiet hour, and the return of a site.
const CONCURRENT: [usize; 2] = [2, 48];

/// Restarts every node without its Asterisk, so this stage comes last.
pub(crate) fn run(lab: &mut Lab) -> Result<()> {
    for host in &mut lab.hosts {
        let node = host.node_mut()?;
        node.process()?.stop(DEADLINE)?;
        node.start_with(&["--asterisk-enabled=false"])?;
        node.wait_ready(DEADLINE)?;
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let connect = |host: &Host| -> Result<FedStore> {
        let access = access(host)?;
        Ok(host
            .namespace
            .enter(|| runtime.block_on(FedStore::connect(&access)))??)
    };
    let first = connect(&lab.hosts[0])?;
    for phone in 0..PHONES {
        runtime.block_on(first.put(phone, phone))?;
        runtime.block_on(first.put_device(phone))?;
    }
    let mut registrars = Vec::new();
    for host in &lab.hosts {
        // A node closes a connection that sends no request within ten seconds, and a client would reconnect outside
        // the namespace. So each is used at once.
        let registrar = connect(host)?;
        // A node accepts bindings once it has opened its session.
        eventually(DEADLINE, || Ok(runtime.block_on(registrar.bind(0))?))?;
        registrars.push(registrar);
    }
    // A refresh if the phone was last at the same registrar, and otherwise a move.
    let register =
        |registrar: FedStore, mut random: Seeded| async move { registrar.bind(random.below(PHONES)).await.map(drop) };
    for clients in CONCURRENT {
        runtime.block_on(drive(&registrars, effort(clients * registrars.len()), register))?;
    }
    Ok(())
}
