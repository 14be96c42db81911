//! Moves rows from one store to another, each exactly once, whatever tables and columns the store has.
//!
//! The sender notes a batch and its receiver before it sends it, and deletes the rows and the note together once the
//! receiver has them. The receiver stores the rows and the batch's id together, so it can be sent again at any time.

use std::path::Path;

use fed_core::ids::NodeId;
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, OpenFlags, OptionalExtension, TransactionBehavior, params_from_iter};
use serde::{Deserialize, Serialize};

use super::store::StoreResult;
use crate::service::sql::worker::value::identifier;

/// Most rows of one table in a batch.
const ROWS: i64 = 2_000;
/// A batch ends after so many bytes. A request between nodes may have 8 MiB.
const BYTES: usize = 1 << 20;

const BOOKKEEPING: &str = "CREATE TABLE IF NOT EXISTS handover_open (note TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS handover_received (batch TEXT PRIMARY KEY) WITHOUT ROWID";
/// `arrivals` only serves to label the records that this node's Asterisk reports.
const TABLES: &str = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name != 'arrivals' \
    AND name NOT GLOB 'sqlite_*' AND name NOT GLOB 'handover_*' ORDER BY name";
/// Without the row id, which the receiver assigns.
const COLUMNS: &str = "SELECT name FROM pragma_table_info(?1) WHERE NOT (pk = 1 AND upper(type) = 'INTEGER' \
    AND (SELECT max(pk) FROM pragma_table_info(?1)) = 1)";

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Cell {
    Null,
    Integer(i64),
    Real(f64),
    Text(String),
    Blob(Vec<u8>),
}

#[derive(Serialize, Deserialize)]
struct Rows {
    table: String,
    columns: Vec<String>,
    rows: Vec<Vec<Cell>>,
}

/// What is sent. Nodes of different versions exchange it.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Batch {
    id: String,
    tables: Vec<Rows>,
}

impl Batch {
    pub(super) fn rows(&self) -> usize {
        self.tables.iter().map(|table| table.rows.len()).sum()
    }
}

/// The batch that its receiver may or may not have.
#[derive(Serialize, Deserialize)]
struct Note {
    id: String,
    to: NodeId,
    rows: Vec<(String, Vec<i64>)>,
}

/// The highest row id of each table that has rows.
pub(super) type Marks = Vec<(String, i64)>;

pub(super) struct Transfer(Connection);

impl Transfer {
    /// Opens a store that exists.
    pub(super) fn open(path: &Path) -> StoreResult<Self> {
        let db = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
        // Each side acts on what the other has committed, so a power cut must not undo that.
        db.execute_batch("PRAGMA synchronous = FULL")?;
        Ok(Self(db))
    }

    /// Waits for a batch that is being received.
    pub(super) fn marks(&mut self) -> StoreResult<Marks> {
        let db = self.0.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let mut marks = Marks::new();
        for table in names(&db, TABLES, [])? {
            let highest = format!("SELECT max(rowid) FROM {}", identifier(&table));
            let mark: Option<i64> = db.query_row(&highest, [], |row| row.get(0))?;
            marks.extend(mark.map(|mark| (table, mark)));
        }
        Ok(marks)
    }

    /// Notes the oldest rows up to `marks` as a batch for a node, and returns whether there were any. A batch covers
    /// the same time in each table, which keeps the rows of a call together.
    pub(super) fn begin(&mut self, marks: &Marks, to: NodeId) -> StoreResult<bool> {
        let db = self.0.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let mut oldest = Vec::<(Option<i64>, usize, i64, u32)>::new();
        for (at, (table, mark)) in marks.iter().enumerate() {
            let columns = names(&db, COLUMNS, [table])?;
            let order = if columns.iter().any(|name| name == "started") {
                "started"
            } else {
                "rowid"
            };
            let sizes = columns
                .iter()
                .map(|name| format!("+ coalesce(length({}), 0) + 4", identifier(name)));
            let mut select = db.prepare(&format!(
                "SELECT {order}, rowid, 0 {} FROM {} WHERE +rowid <= ? ORDER BY {order}, rowid LIMIT {ROWS}",
                String::from_iter(sizes),
                identifier(table)
            ))?;
            for row in select.query_map([mark], |row| Ok((row.get(0)?, at, row.get(1)?, row.get(2)?)))? {
                oldest.push(row?);
            }
        }
        oldest.sort_unstable();
        let (mut rows, mut bytes) = (
            Vec::from_iter(marks.iter().map(|(table, _)| (table.clone(), Vec::new()))),
            0,
        );
        for &(_, at, id, size) in &oldest {
            rows[at].1.push(id);
            bytes += size as usize;
            if bytes >= BYTES || rows[at].1.len() as i64 == ROWS {
                break;
            }
        }
        if oldest.is_empty() {
            return Ok(false);
        }
        rows.retain(|(_, ids)| !ids.is_empty());
        let id = format!("{:032x}", rand::random::<u128>());
        db.execute_batch(BOOKKEEPING)?;
        db.execute(
            "INSERT INTO handover_open VALUES (?)",
            [serde_json::to_string(&Note { id, to, rows })?],
        )?;
        db.commit()?;
        Ok(true)
    }

    /// The noted batch and its receiver.
    pub(super) fn noted(&self) -> StoreResult<Option<(NodeId, Batch)>> {
        let Some(Note { id, to, rows: noted }) = note(&self.0)? else {
            return Ok(None);
        };
        let mut tables = Vec::new();
        for (table, ids) in noted {
            let columns = names(&self.0, COLUMNS, [&table])?;
            let select = format!("SELECT {} FROM {} ORDER BY rowid", list(&columns), among(&table));
            let mut select = self.0.prepare(&select)?;
            let cells = |row: &rusqlite::Row<'_>| (0..columns.len()).map(|at| row.get_ref(at).map(cell)).collect();
            let rows = select.query_map([serde_json::to_string(&ids)?], cells)?;
            let rows = rows.collect::<Result<_, _>>()?;
            tables.push(Rows { table, columns, rows });
        }
        Ok(Some((to, Batch { id, tables })))
    }

    /// Removes the note, and with it its rows if the receiver has them.
    pub(super) fn end(&mut self, is_received: bool) -> StoreResult<()> {
        let db = self.0.transaction_with_behavior(TransactionBehavior::Immediate)?;
        for (table, ids) in note(&db)?
            .filter(|_| is_received)
            .into_iter()
            .flat_map(|note| note.rows)
        {
            db.execute(
                &format!("DELETE FROM {}", among(&table)),
                [serde_json::to_string(&ids)?],
            )?;
        }
        db.execute("DELETE FROM handover_open", [])?;
        Ok(db.commit()?)
    }

    /// Stores a batch unless it is stored, and if `admit` agrees. The inner error says why the store certainly lacks
    /// it; after the outer one that is unknown.
    pub(super) fn receive<T>(
        &mut self,
        batch: &Batch,
        admit: impl FnOnce() -> StoreResult<T>,
    ) -> StoreResult<Result<(), String>> {
        let db = self.0.transaction_with_behavior(TransactionBehavior::Immediate)?;
        db.execute_batch(BOOKKEEPING)?;
        let is_new = db.execute("INSERT OR IGNORE INTO handover_received VALUES (?)", [&batch.id])? > 0;
        if !is_new {
            return Ok(Ok(()));
        }
        let _admitted = match admit().and_then(|admitted| insert(&db, batch).map(|()| admitted)) {
            Ok(admitted) => admitted,
            Err(why) => return Ok(Err(why.to_string())),
        };
        // An empty batch asks whether the node accepts any.
        if !batch.tables.is_empty() {
            db.commit()?;
        }
        Ok(Ok(()))
    }
}

fn insert(db: &Connection, batch: &Batch) -> StoreResult<()> {
    let known = names(db, TABLES, [])?;
    for Rows { table, columns, rows } in &batch.tables {
        if !known.contains(table) {
            return Err(format!("its version has no table {table:.60}").into());
        }
        // This node will not see the end of a call that is in progress at the sender.
        let marks = Vec::from_iter(
            columns
                .iter()
                .map(|name| if name == "is_open" { "? AND 0" } else { "?" }),
        )
        .join(", ");
        // A wait in a queue is sent again once its call has ended.
        let mut insert = db.prepare(&format!(
            "INSERT OR REPLACE INTO {} ({}) VALUES ({marks})",
            identifier(table),
            list(columns)
        ))?;
        for row in rows {
            insert.execute(params_from_iter(row.iter().map(value)))?;
        }
    }
    Ok(())
}

fn note(db: &Connection) -> StoreResult<Option<Note>> {
    if names(db, COLUMNS, ["handover_open"])?.is_empty() {
        return Ok(None);
    }
    let text: Option<String> = db
        .query_row("SELECT note FROM handover_open", [], |row| row.get(0))
        .optional()?;
    Ok(text.as_deref().map(serde_json::from_str).transpose()?)
}

fn names(db: &Connection, select: &str, parameters: impl rusqlite::Params) -> rusqlite::Result<Vec<String>> {
    db.prepare(select)?.query_map(parameters, |row| row.get(0))?.collect()
}

fn list(columns: &[String]) -> String {
    Vec::from_iter(columns.iter().map(|name| identifier(name))).join(", ")
}

/// The rows of a table whose ids are in a JSON array.
fn among(table: &str) -> String {
    format!("{} WHERE rowid IN (SELECT value FROM json_each(?))", identifier(table))
}

fn cell(value: ValueRef<'_>) -> Cell {
    match value {
        ValueRef::Null => Cell::Null,
        ValueRef::Integer(integer) => Cell::Integer(integer),
        ValueRef::Real(real) => Cell::Real(real),
        ValueRef::Text(text) => Cell::Text(String::from_utf8_lossy(text).into()),
        ValueRef::Blob(bytes) => Cell::Blob(bytes.to_vec()),
    }
}

fn value(cell: &Cell) -> Value {
    match cell {
        Cell::Null => Value::Null,
        Cell::Integer(integer) => Value::Integer(*integer),
        Cell::Real(real) => Value::Real(*real),
        Cell::Text(text) => Value::Text(text.clone()),
        Cell::Blob(bytes) => Value::Blob(bytes.clone()),
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::super::store::Store;
    use super::*;

    const LATER: &str = "CREATE TABLE later (name TEXT, share REAL, data BLOB)";
    const CONTENT: &str = "SELECT concat_ws(' ', count(*), count(DISTINCT call_id), sum(started)) FROM cdr \
        UNION ALL SELECT concat_ws(' ', count(*), sum(at_ms)) FROM call_events \
        UNION ALL SELECT concat_ws(' ', name, share, typeof(share), hex(data)) FROM later";

    fn store(folder: &tempfile::TempDir, name: &str, rows: u32) -> Transfer {
        let path = folder.path().join(name);
        Store::open(&path).unwrap();
        let store = Transfer::open(&path).unwrap();
        let fill = format!(
            "PRAGMA synchronous = OFF; {LATER}; INSERT INTO later SELECT 'a', 2.0, x'00ff' WHERE {rows};
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows})
            INSERT INTO cdr (started, call_id) SELECT i % 7, 'c' || i FROM n;
            INSERT INTO call_events (started, call_id, at_ms, event) SELECT started, 'same', 1, 'key' FROM cdr"
        );
        store.0.execute_batch(&fill).unwrap();
        store
    }

    fn wire(batch: &Batch) -> Batch {
        serde_json::from_slice(&serde_json::to_vec(batch).unwrap()).unwrap()
    }

    #[test]
    fn every_row_arrives_once_whichever_step_is_interrupted() {
        for seed in 0..4 {
            let (folder, random) = (tempfile::tempdir().unwrap(), &mut StdRng::seed_from_u64(seed));
            let (mut from, mut to) = (store(&folder, "a.db", 5_000), store(&folder, "b.db", 0));
            let (before, marks) = (names(&from.0, CONTENT, []).unwrap(), from.marks().unwrap());
            while from.noted().unwrap().is_some() || from.begin(&marks, NodeId(2)).unwrap() {
                let batch = wire(&from.noted().unwrap().unwrap().1);
                let is_full = random.random_bool(0.3);
                let reply = to.receive(&batch, || if is_full { Err("full".into()) } else { Ok(()) });
                // Otherwise the reply is lost.
                if random.random_bool(0.5) {
                    from.end(reply.unwrap().is_ok()).unwrap();
                }
            }
            assert_eq!(names(&to.0, CONTENT, []).unwrap(), before, "seed {seed}");
            assert_eq!(from.marks().unwrap(), []);
        }
    }

    #[test]
    fn a_call_that_is_in_progress_at_the_sender_neither_stays_so_nor_blocks_the_next_batch() {
        let folder = tempfile::tempdir().unwrap();
        let (mut from, mut to) = (store(&folder, "a.db", 0), store(&folder, "b.db", 0));
        for talk in ["NULL", "60"] {
            let rows = format!(
                "INSERT INTO queue_calls (started, call_id, channel_id, queue, outcome, talk) \
                 VALUES (1, 'c', '1.1', 'q', 'answered', {talk});
                 INSERT INTO cdr_accounts (started, call_id, is_open, is_whole, part) VALUES (1, 'c', 1, 0, '{{}}')"
            );
            from.0.execute_batch(&rows).unwrap();
            let marks = from.marks().unwrap();
            from.begin(&marks, NodeId(2)).unwrap();
            assert_eq!(
                to.receive(&from.noted().unwrap().unwrap().1, || Ok(())).unwrap(),
                Ok(())
            );
            from.end(true).unwrap();
        }
        let stored =
            "SELECT concat_ws(' ', group_concat(talk), (SELECT max(is_open) FROM cdr_accounts)) FROM queue_calls";
        assert_eq!(names(&to.0, stored, []).unwrap(), ["60 0"]);
    }

    #[test]
    fn a_store_that_lacks_a_table_or_a_column_takes_nothing() {
        for older in ["DROP TABLE later", "ALTER TABLE later DROP COLUMN data"] {
            let folder = tempfile::tempdir().unwrap();
            let (mut from, mut to) = (store(&folder, "a.db", 3), store(&folder, "b.db", 0));
            to.0.execute_batch(older).unwrap();
            let marks = from.marks().unwrap();
            from.begin(&marks, NodeId(2)).unwrap();
            assert!(
                to.receive(&from.noted().unwrap().unwrap().1, || Ok(()))
                    .unwrap()
                    .is_err()
            );
            assert_eq!(to.marks().unwrap(), []);
        }
    }

    mod fuzz {
        use super::*;

        #[test]
        fn a_damaged_batch_is_stored_or_refused() {
            let folder = tempfile::tempdir().unwrap();
            let (mut from, mut to) = (store(&folder, "a.db", 1), store(&folder, "b.db", 0));
            let marks = from.marks().unwrap();
            from.begin(&marks, NodeId(2)).unwrap();
            let corpus = [serde_json::to_vec(&from.noted().unwrap().unwrap().1).unwrap()];
            crate::fuzzing::fuzz("batch of call records", &corpus, &["\\\"", "null,", "[]"], |bytes| {
                serde_json::from_slice(bytes).is_ok_and(|mut batch: Batch| {
                    batch.id = rand::random::<u128>().to_string();
                    to.receive(&batch, || Ok(())).unwrap().is_ok()
                })
            });
        }
    }
}
