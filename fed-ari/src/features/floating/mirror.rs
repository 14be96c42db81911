//! A table that a holder copies to its fellow candidates, outside the Raft log, so that its heir has it.
//!
//! The entries hold dialog ids, which are enough to take a call over. They go only to the candidates of their address,
//! and have no `Debug`, so that no log shows them.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use fed_core::ids::NodeId;
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use crate::runtime::{Services, floating::Address, peers::PeerRequest};

/// An empty update follows after this time.
const REFRESH: Duration = Duration::from_secs(1);
/// The table of a silent node is outdated after this time, although its Asterisk may have lived on.
const VALID: Duration = Duration::from_secs(15);
/// Entries in one update.
const PAGE: usize = 500;
/// From one node.
const MOST: usize = 200_000;

pub(crate) trait Entry: Clone + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The reply says whether the receiver has the earlier updates.
    const REQUEST: PeerRequest<Update<Self>, bool>;

    fn address(&self) -> IpAddr;
}

pub(crate) type Table<T> = BTreeMap<String, T>;

/// Nodes of different versions exchange it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Update<T> {
    is_first: bool,
    /// `None` removes an entry.
    entries: Vec<(String, Option<T>)>,
}

impl<T: Entry> Update<T> {
    fn between(sent: Option<&Table<T>>, now: &Table<T>, is_due: impl Fn(&T) -> bool) -> Self {
        let gone = sent.into_iter().flat_map(Table::keys);
        let gone = gone.filter(|key| !now.contains_key(*key)).map(|key| (key, None));
        let is_new =
            |(key, entry): &(&String, &T)| is_due(entry) && sent.and_then(|sent| sent.get(*key)) != Some(entry);
        let new = now.iter().filter(is_new).map(|(key, entry)| (key, Some(entry)));
        let entries = gone.chain(new).take(PAGE);
        Self {
            is_first: sent.is_none(),
            entries: entries.map(|(key, entry)| (key.clone(), entry.cloned())).collect(),
        }
    }

    fn apply(self, table: &mut Table<T>) {
        if self.is_first {
            table.clear();
        }
        for (key, entry) in self.entries {
            match entry.filter(|_| table.len() < MOST) {
                Some(entry) => table.insert(key, entry),
                None => table.remove(&key),
            };
        }
    }
}

pub(crate) struct Mirror<T> {
    /// `None` until it has been read from Asterisk.
    pub(crate) own: watch::Sender<Option<Table<T>>>,
    /// Each with the time of its last update.
    theirs: Mutex<BTreeMap<NodeId, (Instant, Table<T>)>>,
    pub(super) updated: watch::Sender<()>,
}

impl<T> Default for Mirror<T> {
    fn default() -> Self {
        Self {
            own: watch::Sender::new(None),
            theirs: Mutex::default(),
            updated: watch::Sender::default(),
        }
    }
}

impl<T: Entry> Mirror<T> {
    pub(super) fn serve(services: &Arc<Services>) {
        let shared = Arc::clone(services);
        services.peers.handle(T::REQUEST, move |from, mut update: Update<T>| {
            let addresses = shared.floating.own.borrow();
            let is_shared = |ip| addresses.iter().any(|of| of.ip == ip && of.candidates.contains(&from));
            let sent = update.entries.len();
            (update.entries).retain(|(_, entry)| entry.as_ref().is_none_or(|entry| is_shared(entry.address())));
            // This replica may lack a new record.
            let is_whole = update.entries.len() == sent;
            ready(Ok(shared.state::<Self>().receive(from, update) && is_whole))
        });
    }

    fn receive(&self, from: NodeId, update: Update<T>) -> bool {
        let mut all = self.theirs.lock();
        all.retain(|_, (at, _)| at.elapsed() < VALID);
        let known = all.remove(&from).map(|(_, table)| table);
        let Some(mut table) = known.or_else(|| update.is_first.then(Table::new)) else {
            return false;
        };
        if !update.entries.is_empty() {
            self.updated.send_replace(());
        }
        update.apply(&mut table);
        all.insert(from, (Instant::now(), table));
        true
    }

    pub(super) fn publish(&self, table: Table<T>) {
        (self.own).send_if_modified(|own| {
            own.as_ref() != Some(&table) && {
                *own = Some(table);
                true
            }
        });
    }

    /// The other nodes' entries on the addresses that this node holds.
    pub(super) fn heritable(&self, services: &Services) -> BTreeMap<NodeId, Table<T>> {
        let (holdings, mut all) = (services.floating.current(), self.theirs.lock());
        all.retain(|_, (at, _)| at.elapsed() < VALID);
        let held = |table: &Table<T>| {
            let entries = table.iter().filter(|(_, entry)| holdings.holds(entry.address()));
            Table::from_iter(entries.map(|(key, entry)| (key.clone(), entry.clone())))
        };
        let tables = all.iter().map(|(node, (_, table))| (*node, held(table)));
        tables.filter(|(_, table)| !table.is_empty()).collect()
    }

    /// Keeps the fellow candidates informed while `collect` publishes. When that ends, as with Asterisk, their copies stay.
    pub(super) async fn share<R>(&self, services: &Services, own: &[Address], collect: impl Future<Output = R>) -> R {
        self.own.send_replace(None);
        let mut fellows = BTreeSet::from_iter(own.iter().flat_map(|address| address.candidates.iter().copied()));
        fellows.remove(&services.port.here());
        let send = async {
            join_all(fellows.into_iter().map(|node| self.send(services, own, node))).await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            result = collect => result,
            never = send => never,
        }
    }

    async fn send(&self, services: &Services, addresses: &[Address], node: NodeId) {
        let is_due = |entry: &T| (addresses.iter()).any(|of| of.ip == entry.address() && of.candidates.contains(&node));
        let (mut own, mut sent) = (self.own.subscribe(), None::<Table<T>>);
        loop {
            let update = (own.borrow_and_update().as_ref()).map(|now| Update::between(sent.as_ref(), now, is_due));
            if let Some(update) = update {
                let limit = REFRESH + services.port.round_trip(node);
                let has_more = update.entries.len() == PAGE;
                if services.peers.ask(node, T::REQUEST, &update, limit).await != Ok(true) {
                    sent = None;
                    sleep(REFRESH / 4).await;
                    continue;
                }
                update.apply(sent.get_or_insert_default());
                if has_more {
                    continue;
                }
            }
            let _ = timeout(REFRESH, own.changed()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::peers::Senders;

    impl Entry for u16 {
        const REQUEST: PeerRequest<Update<Self>, bool> = PeerRequest::new("numbers", Senders::Members);

        fn address(&self) -> IpAddr {
            [192, 0, 2, 1].into()
        }
    }

    fn table(numbers: impl Iterator<Item = u16>) -> Table<u16> {
        numbers.map(|number| (number.to_string(), number)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_copy_follows_in_pages_and_starts_again_after_a_silence() {
        let (mirror, from, mut sent) = (Mirror::<u16>::default(), NodeId(2), None::<Table<u16>>);
        let is_even = |number: &u16| number.is_multiple_of(2);
        for now in [table(0..1_500), table(1_000..3_000)] {
            for _ in 0..3 {
                let update = || Update::between(sent.as_ref(), &now, is_even);
                let (theirs, ours) = (update(), update());
                assert!(theirs.entries.len() <= PAGE && mirror.receive(from, theirs));
                ours.apply(sent.get_or_insert_default());
            }
            assert_eq!(mirror.theirs.lock()[&from].1, table(now.into_values().filter(is_even)));
        }
        tokio::time::advance(VALID).await;
        assert!(!mirror.receive(from, Update::between(sent.as_ref(), &table(0..1), is_even)));
    }
}
