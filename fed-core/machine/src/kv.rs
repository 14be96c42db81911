//! The store under the map: ordered tables of bytes, and a buffer of changes over one.
//!
//! The applier and the views see only these traits, so the same code runs over memory in tests and over
//! RocksDB on a node. [`Overlay`] gives all-or-nothing: changes gather in it, are visible to its own reads,
//! and reach the store below only when somebody takes them out and writes them.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use crate::codec::CodecError;

mod overlay;

pub use overlay::Overlay;

/// A table id. Ids from 16 belong to the state machine; 0 to 15 are reserved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Table(pub u8);

/// A failed store operation. The caller must not continue with a partial result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store itself failed (a disk, a closed database).
    #[error("the store failed: {0}")]
    Backend(String),
    /// A stored value cannot be decoded.
    #[error(
        "the value under {key} in table {table} is damaged: {source}; restore this node from the others (leave, then join again)"
    )]
    Damaged {
        /// The table.
        table: u8,
        /// The key, escaped.
        key: String,
        /// What is wrong with it.
        source: CodecError,
    },
    /// Two records disagree (an index points at nothing).
    #[error("the store is inconsistent: {0}; restore this node from the others (leave, then join again)")]
    Inconsistent(String),
    /// A value could not be written.
    #[error("a value could not be encoded: {0}")]
    Encode(CodecError),
    /// A stored secret cannot be decrypted on this node.
    #[error("the secret of {what} cannot be opened: {why}")]
    Sealed {
        /// What it belongs to.
        what: String,
        /// Why not, and what to do.
        why: SealError,
    },
    /// The state machine wrote to a reserved table.
    #[error("the machine wrote to table {table}, which is reserved")]
    Reserved {
        /// The table.
        table: u8,
    },
}

/// Why a sealed text does not open.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// There is no key here.
    #[error("it is sealed with key {0}, and this node has no key: copy security/cluster.key from another node")]
    NoKey(String),
    /// Another key than the one here.
    #[error(
        "it is sealed with key {sealed}, and this node has key {here}: copy security/cluster.key from another node"
    )]
    OtherKey {
        /// The id of the key it was sealed with.
        sealed: String,
        /// The id of the key here.
        here: String,
    },
    /// It was changed, cut, or belongs elsewhere.
    #[error("it was modified, or sealed for another record: set it again")]
    Damaged,
}

/// What [`ReadStore::scan`] calls with each key and value.
pub type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// An ordered store that does not change while it is read.
pub trait ReadStore: Send + Sync {
    /// The value under `key`, if there is one.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Like [`ReadStore::get`], for immutable rows that are read once and in key order. The store may read ahead.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    fn get_in_turn(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.get(table, key)
    }

    /// Visits the keys of `table` between `start` and `end` in byte order, until `visit` breaks. An empty or
    /// inverted range visits nothing.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails; what was visited before is then not the whole.
    fn scan(&self, table: Table, start: Bound<&[u8]>, end: Bound<&[u8]>, visit: Visit<'_>) -> Result<(), StoreError>;
}

/// A store that buffers changes in memory. Reads see them immediately.
pub trait WriteStore: ReadStore {
    /// Puts `value` under `key`, in place of what was there.
    fn put(&mut self, table: Table, key: Vec<u8>, value: Vec<u8>);

    /// Like `put`, but faster. The caller guarantees that the key is absent.
    fn insert(&mut self, table: Table, key: Vec<u8>, value: Vec<u8>) {
        self.put(table, key, value);
    }

    /// Removes what is under `key`, if anything.
    fn delete(&mut self, table: Table, key: Vec<u8>);

    /// Like `delete`, but faster. The caller guarantees that the current value is `was`.
    fn discard(&mut self, table: Table, key: Vec<u8>, was: Vec<u8>) {
        drop(was);
        self.delete(table, key);
    }

    /// Makes one change.
    fn change(&mut self, change: Change) {
        let Change {
            table,
            key,
            value,
            before,
        } = change;
        match (value, before) {
            (Some(value), Before::Nothing) => self.insert(table, key, value),
            (Some(value), Before::Unknown | Before::Was(_)) => self.put(table, key, value),
            (None, Before::Was(was)) => self.discard(table, key, was),
            (None, Before::Unknown | Before::Nothing) => self.delete(table, key),
        }
    }
}

/// One change to a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The table.
    pub table: Table,
    /// The key.
    pub key: Vec<u8>,
    /// The new value; `None` removes the key.
    pub value: Option<Vec<u8>>,
    /// What was under the key before.
    pub before: Before,
}

/// What the writer knows about a row's previous value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Before {
    /// The store must read it.
    Unknown,
    /// There was nothing: see [`WriteStore::insert`].
    Nothing,
    /// This: see [`WriteStore::discard`].
    Was(Vec<u8>),
}

/// Visits all keys of `table` that begin with `prefix`.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn scan_prefix(store: &dyn ReadStore, table: Table, prefix: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
    let end = after_prefix(prefix);
    let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    store.scan(table, Bound::Included(prefix), end, visit)
}

/// The first key after all that begin with `prefix`, if there is one.
fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|&byte| byte != u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

/// A store in memory: for tests, tools and small embeddings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemStore {
    tables: BTreeMap<Table, BTreeMap<Vec<u8>, Vec<u8>>>,
}

impl MemStore {
    /// An empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

impl ReadStore for MemStore {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.tables.get(&table).and_then(|rows| rows.get(key)).cloned())
    }

    fn scan(&self, table: Table, start: Bound<&[u8]>, end: Bound<&[u8]>, visit: Visit<'_>) -> Result<(), StoreError> {
        if is_empty_range(start, end) {
            return Ok(());
        }
        for (key, value) in self
            .tables
            .get(&table)
            .into_iter()
            .flat_map(|t| t.range::<[u8], _>((start, end)))
        {
            if visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl WriteStore for MemStore {
    fn put(&mut self, table: Table, key: Vec<u8>, value: Vec<u8>) {
        self.tables.entry(table).or_default().insert(key, value);
    }

    fn delete(&mut self, table: Table, key: Vec<u8>) {
        if let Some(rows) = self.tables.get_mut(&table) {
            rows.remove(&key);
            if rows.is_empty() {
                self.tables.remove(&table);
            }
        }
    }
}

/// `BTreeMap::range` panics on a range that is inverted or excludes its one key on both sides.
fn is_empty_range(start: Bound<&[u8]>, end: Bound<&[u8]>) -> bool {
    match (start, end) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(a), Bound::Included(b)) => a > b,
        (Bound::Included(a) | Bound::Excluded(a), Bound::Included(b) | Bound::Excluded(b)) => a >= b,
    }
}
