//! The call record store: one SQLite file, which this process writes and the workers read.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use fed_ari::services::Fact;
use rusqlite::{Connection, OptionalExtension, TransactionBehavior, params_from_iter};

use crate::service::sql::catalog::row;
use crate::service::sql::protocol::Row;
use crate::service::sql::worker::value::to_sql;

pub(super) type StoreResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub(super) enum Entry {
    /// A call from another server brought its id.
    Arrival { local_id: String, call_id: String },
    /// A call record, with the local call ids of its channel and of the oldest channel linked to that.
    Record {
        own_id: String,
        linked_id: String,
        started: i64,
        /// Whether another record of this server covers the same time of the call.
        is_repeat: bool,
        details: Row,
    },
    /// A row of another table, which begins with the same columns. The ids are as in a record.
    Detail {
        insert: &'static str,
        ids: [String; 2],
        started: u64,
        details: Row,
    },
    /// A row whose call id is final.
    Event { insert: &'static str, row: Row },
    /// What this node's parts of accounts gain.
    Facts(Vec<Arc<Fact>>),
}

pub(super) struct Store(Connection);

impl Store {
    /// Opens the store, or creates it.
    pub(super) fn open(path: &Path) -> StoreResult<Self> {
        if !path.try_exists()? {
            // Renamed when complete, so that a query never finds a file without tables.
            let staged = path.with_extension("new");
            OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&staged)?;
            Connection::open(&staged)?
                .execute_batch(concat!(include_str!("schema.sql"), include_str!("details.sql")))?;
            std::fs::rename(staged, path)?;
        }
        let db = Connection::open(path)?;
        let format: i64 = db.query_row("PRAGMA user_version", [], |row| row.get(0))?;
        if format != 1 {
            return Err(format!("unknown format {format}: upgrade fed-node, or move the file away").into());
        }
        // Readers never block the writer, and commits do not compete with the Raft log for fsync.
        db.query_row("PRAGMA journal_mode = WAL", [], |_| Ok(()))?;
        db.execute_batch("PRAGMA synchronous = NORMAL")?;
        db.execute_batch(include_str!("details.sql"))?;
        Ok(Self(db))
    }

    /// Stores all entries or none.
    pub(super) fn write(&mut self, entries: &[Entry]) -> StoreResult<()> {
        let db = self.0.transaction_with_behavior(TransactionBehavior::Immediate)?;
        for entry in entries {
            match entry {
                Entry::Arrival { local_id, call_id } => {
                    db.prepare_cached("INSERT OR IGNORE INTO arrivals VALUES (?1, ?2, unixepoch())")?
                        .execute((local_id, call_id))?;
                    // The record of a very short call can overtake its arrival.
                    db.prepare_cached("UPDATE cdr SET call_id = ?2, is_origin = 0 WHERE call_id = ?1")?
                        .execute((local_id, call_id))?;
                }
                Entry::Facts(facts) => super::history::store(&db, facts.iter().map(|fact| &**fact))?,
                Entry::Event { insert, row } => {
                    db.prepare_cached(insert)?
                        .execute(params_from_iter(row.iter().map(to_sql)))?;
                }
                Entry::Detail {
                    insert,
                    ids: [own_id, linked_id],
                    started,
                    details,
                } => {
                    let leading = row![
                        *started,
                        brought_id(&db, own_id, linked_id)?.as_deref().unwrap_or(linked_id)
                    ];
                    db.prepare_cached(insert)?
                        .execute(params_from_iter(leading.iter().chain(details).map(to_sql)))?;
                }
                Entry::Record {
                    own_id,
                    linked_id,
                    started,
                    is_repeat,
                    details,
                } => {
                    let brought = brought_id(&db, own_id, linked_id)?;
                    let leading = row![
                        *started,
                        brought.as_deref().unwrap_or(linked_id),
                        brought.is_none() && !is_repeat
                    ];
                    // A record arrives twice: as an event, and from AstDB.
                    let insert = format!(
                        "INSERT INTO cdr SELECT ?, NULL, ?, ?{} WHERE NOT EXISTS (SELECT 1 FROM cdr WHERE started = ?1 \
                         AND (ended, disposition, application, callee_channel, channel_id) IS (?5, ?8, ?16, ?18, ?19))",
                        ", ?".repeat(details.len())
                    );
                    db.prepare_cached(&insert)?
                        .execute(params_from_iter(leading.iter().chain(details).map(to_sql)))?;
                }
            }
        }
        Ok(db.commit()?)
    }

    /// Deletes a batch of the records that started before `cutoff`, and the arrivals before `arrivals_cutoff`. Returns
    /// whether there were any records.
    pub(super) fn prune(&mut self, cutoff: i64, arrivals_cutoff: i64) -> StoreResult<bool> {
        self.0
            .execute("DELETE FROM arrivals WHERE arrived < ?", (arrivals_cutoff,))?;
        let mut deleted = 0;
        for table in super::tables().map(|table| table.name) {
            let old = format!("SELECT id FROM {table} WHERE started < ? LIMIT 2000");
            deleted += self
                .0
                .execute(&format!("DELETE FROM {table} WHERE id IN ({old})"), (cutoff,))?;
        }
        Ok(deleted > 0)
    }
}

/// The id with which a call came from another server.
fn brought_id(db: &Connection, own_id: &str, linked_id: &str) -> rusqlite::Result<Option<String>> {
    db.prepare_cached("SELECT call_id FROM arrivals WHERE local_id IN (?1, ?2) ORDER BY local_id = ?2")?
        .query_row((own_id, linked_id), |row| row.get(0))
        .optional()
}
