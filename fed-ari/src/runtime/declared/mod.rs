//! Writes, verifies and repairs the PJSIP objects that features declare.
//!
//! ARI cannot list them, so a global variable holds a digest of each. It is lost with them when Asterisk restarts, and
//! lets a restarted fed-node leave a working registration alone.

mod plan;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use serde_json::json;
use tokio::time::sleep;

pub(crate) use self::plan::{Declaration, Item, Objects, Options, Part};
use self::plan::{Step, plan};
use crate::{
    client::{AriClient, AriError, Declared, Fields, ObjectType},
    digest::md5_hex,
};

const RETRY: Duration = Duration::from_secs(30);
const UNREGISTERING: Duration = Duration::from_millis(500);

/// The items that one reconciliation reads back. They take turns.
const VERIFIED_AT_ONCE: usize = 30;

/// A feature that has objects.
#[derive(Clone, Copy)]
pub(crate) struct Owner {
    /// The global variable.
    pub(crate) inventory: &'static str,
    /// An item's name in Asterisk.
    pub(crate) name: fn(&Item) -> String,
}

impl Owner {
    fn seals(self) -> String {
        format!("{}_READ", self.inventory)
    }
}

/// The digests of an item and of what Asterisk returns for it.
fn seal(item: &Item, objects: &[Option<Fields>]) -> [String; 2] {
    let fields = Vec::from_iter(objects.iter().flatten().flat_map(Fields::iter));
    let [item, fields] = [json!(item), json!(fields)].map(|value| md5_hex(&value.to_string()));
    [format!("&{}=", &item[..8]), fields[..8].to_owned()]
}

/// What a reconciliation has changed.
#[derive(Default)]
pub(crate) struct Changes {
    /// Each with the number of the fallback that Asterisk accepted; 0 for none.
    pub(crate) created: Vec<(Item, usize)>,
    pub(crate) deleted: Vec<Item>,
}

pub(crate) struct Reconciler {
    owner: Owner,
    written: Vec<Item>,
    /// What Asterisk returned for each intact item.
    read_back: BTreeMap<Item, Vec<Option<Fields>>>,
    /// The [`seal`] of each of those, as another global variable holds it for the next fed-node.
    seals: String,
    next_to_verify: usize,
    failed: BTreeMap<Item, (Instant, AriError)>,
}

pub(crate) fn item(part: Part, id: &str, content: &str) -> Item {
    (part, id.to_owned(), md5_hex(content)[..8].to_owned())
}

/// The types that a part can have, in the order of creation.
fn types(part: Part) -> &'static [Option<ObjectType>] {
    match part {
        Part::Endpoint => &[
            Some(ObjectType::Auth),
            Some(ObjectType::Aor),
            Some(ObjectType::Endpoint),
        ],
        Part::Registration => &[None],
        Part::Identify => &[Some(ObjectType::Identify)],
    }
}

fn is_declared(alternatives: &[Objects], kind: Option<ObjectType>) -> bool {
    alternatives
        .iter()
        .all(|objects| objects.iter().any(|(other, _)| *other == kind))
}

impl Reconciler {
    pub(crate) async fn open(ari: &AriClient, owner: Owner) -> Result<Self, AriError> {
        Ok(Self {
            owner,
            written: serde_json::from_str(&ari.get_global(owner.inventory).await?).unwrap_or_default(),
            read_back: BTreeMap::new(),
            seals: ari.get_global(&owner.seals()).await?,
            next_to_verify: 0,
            failed: BTreeMap::new(),
        })
    }

    pub(crate) fn written(&self) -> &[Item] {
        &self.written
    }

    /// The items that Asterisk has refused. They are tried again after [`RETRY`].
    pub(crate) fn failures(&self) -> impl DoubleEndedIterator<Item = (&Item, &AriError)> {
        self.failed.iter().map(|(item, (_, error))| (item, error))
    }

    /// For an owner that starts again after any failure.
    pub(crate) async fn require(&mut self, ari: &AriClient, wanted: &Declaration) -> Result<(), AriError> {
        self.reconcile(ari, wanted).await?;
        self.failures().next().map_or(Ok(()), |(_, error)| Err(error.clone()))
    }

    /// Makes Asterisk hold exactly `wanted`.
    pub(crate) async fn reconcile(&mut self, ari: &AriClient, wanted: &Declaration) -> Result<Changes, AriError> {
        self.failed
            .retain(|item, (at, _)| wanted.contains_key(item) && at.elapsed() < RETRY);
        self.verify(ari, wanted).await?;
        let mut changes = Changes::default();
        for step in plan(&self.written, wanted, self.owner.name) {
            match step {
                Step::AwaitUnregistration => sleep(UNREGISTERING).await,
                Step::Retire(item) if self.failed.keys().any(|failed| failed.1 == item.1) => continue,
                Step::Delete(item) | Step::Retire(item) => {
                    self.delete(ari, &item).await?;
                    self.forget(&item);
                    changes.deleted.push(item);
                }
                Step::Create(item) if self.failed.contains_key(&item) => continue,
                Step::Create(item) => match self.create(ari, &item, &wanted[&item]).await {
                    Ok(fallback) => {
                        self.written.push(item.clone());
                        if let Some(objects) = self.read(ari, &item).await? {
                            self.read_back.insert(item.clone(), objects);
                        }
                        changes.created.push((item, fallback));
                    }
                    Err(error @ AriError::Unreachable { .. }) => return Err(error),
                    Err(error) => drop(self.failed.insert(item, (Instant::now(), error))),
                },
            }
            self.save_inventory(ari).await?;
        }
        // A reload with `clearglobalvars` removes both variables, but no object.
        let is_cleared = !self.written.is_empty() && ari.get_global(self.owner.inventory).await?.is_empty();
        if is_cleared {
            self.save_inventory(ari).await?;
        }
        let seals = String::from_iter(self.read_back.iter().flat_map(|(item, objects)| seal(item, objects)));
        if is_cleared || seals != self.seals {
            ari.set_global(&self.owner.seals(), &seals).await?;
            self.seals = seals;
        }
        ari.set_declared(self.owner.inventory, self.expected(wanted));
        Ok(changes)
    }

    async fn save_inventory(&self, ari: &AriClient) -> Result<(), AriError> {
        ari.set_global(self.owner.inventory, &json!(self.written).to_string())
            .await
    }

    /// What the drift check compares. The state of a registration is its trunk's.
    fn expected(&self, wanted: &Declaration) -> Vec<Declared> {
        let mut all = Vec::new();
        for (item, alternatives) in wanted {
            for (index, kind) in types(item.0).iter().enumerate() {
                let read_back = self.read_back.get(item).and_then(|objects| objects[index].clone());
                let kind = kind.filter(|_| is_declared(alternatives, *kind));
                all.extend(kind.map(|kind| (kind, (self.owner.name)(item), read_back)));
            }
        }
        all
    }

    fn forget(&mut self, item: &Item) {
        self.written.retain(|other| other != item);
        self.read_back.remove(item);
    }

    /// Forgets the items that have been changed or deleted in Asterisk, which reports neither.
    async fn verify(&mut self, ari: &AriClient, wanted: &Declaration) -> Result<(), AriError> {
        let items = Vec::from_iter(self.written.iter().filter(|item| wanted.contains_key(*item)).cloned());
        let turn = items.iter().cycle().skip(self.next_to_verify % items.len().max(1));
        self.next_to_verify = self.next_to_verify.wrapping_add(VERIFIED_AT_ONCE);
        // All at first, while the seals are still those of the previous fed-node.
        let most = if self.read_back.is_empty() {
            usize::MAX
        } else {
            VERIFIED_AT_ONCE
        };
        for item in turn.take(most.min(items.len())) {
            let Some(found) = self.read(ari, item).await? else {
                continue;
            };
            let is_missing = types(item.0)
                .iter()
                .zip(&found)
                .any(|(kind, found)| found.is_none() && is_declared(&wanted[item], *kind));
            let [key, digest] = seal(item, &found);
            let is_changed = self
                .seals
                .split_once(&key)
                .is_some_and(|(_, rest)| !rest.starts_with(&digest));
            self.read_back.insert(item.clone(), found);
            if is_missing || is_changed {
                let name = (self.owner.name)(item);
                tracing::warn!("reverting a change made directly in Asterisk: {:?} {name}", item.0);
                self.forget(item);
            }
        }
        Ok(())
    }

    /// One entry for each of the part's types. `None` if Asterisk cannot return one of the objects.
    async fn read(&self, ari: &AriClient, item: &Item) -> Result<Option<Vec<Option<Fields>>>, AriError> {
        let (name, mut objects) = ((self.owner.name)(item), Vec::new());
        for kind in types(item.0) {
            let object = match kind {
                Some(kind) => ari.get_object(*kind, &name).await,
                None => ari.get_registration(&name).await,
            };
            match object {
                Err(error) if error.concerns_one_object() => return Ok(None),
                object => objects.push(object?),
            }
        }
        Ok(Some(objects))
    }

    async fn delete(&self, ari: &AriClient, item: &Item) -> Result<(), AriError> {
        let name = (self.owner.name)(item);
        for kind in types(item.0).iter().rev() {
            match kind {
                Some(kind) => drop(ari.delete_object(*kind, &name).await?),
                None => ari.delete_registration(&name).await?,
            }
        }
        Ok(())
    }

    /// Returns which of the alternatives Asterisk has accepted.
    async fn create(&self, ari: &AriClient, item: &Item, alternatives: &[Objects]) -> Result<usize, AriError> {
        let (name, mut result) = ((self.owner.name)(item), Ok(0));
        for (number, objects) in alternatives.iter().enumerate() {
            // An interrupted attempt may have left something.
            self.delete(ari, item).await?;
            let write = async {
                for (kind, options) in objects {
                    match kind {
                        Some(kind) => drop(ari.put_object(*kind, &name, options).await?),
                        None => ari.put_registration(&name, options).await?,
                    }
                }
                Ok(number)
            };
            result = write.await;
            if !matches!(result, Err(AriError::Refused { status: 400, .. })) {
                break;
            }
        }
        result
    }
}
