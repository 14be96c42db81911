//! The catalog's tables as SQLite virtual tables, through which the planner offers its filters and order.

#![allow(
    unsafe_code,
    reason = "rusqlite's virtual table traits require a promise about the struct layout"
)]

use std::borrow::Cow;
use std::ffi::{CStr, CString, c_int};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use parking_lot::Mutex;
use rusqlite::types::{Value, ValueRef};
use rusqlite::vtab::{
    Context, Filters, IndexConstraintOp, IndexInfo, Module, VTab, VTabConnection, VTabCursor, sqlite3_vtab,
    sqlite3_vtab_cursor,
};
use rusqlite::{Connection, Error, Result};

use super::rows::{Fetcher, Position};
use super::scan::{Filter, Plan};
use super::value::{identifier, to_sql};
use crate::service::sql::catalog::{Source, Table};
use crate::service::sql::protocol::Fault;

/// The planner's cost of asking the nodes, in rows.
const ROUND_TRIP: i64 = 1_000;

pub(super) fn register(db: &Connection, table: &'static Table, fetcher: Arc<Mutex<Fetcher>>) -> Result<()> {
    const MODULE: Module<VirtualTable> = Module::eponymous_only_module();
    db.create_module(
        table.name.as_str(),
        &MODULE,
        Some(AssertUnwindSafe(Shared { table, fetcher })),
    )
}

#[derive(Clone)]
struct Shared {
    table: &'static Table,
    fetcher: Arc<Mutex<Fetcher>>,
}

impl Shared {
    fn with<T>(&self, work: impl FnOnce(&mut Fetcher) -> Result<T, Fault>) -> Result<T> {
        let mut fetcher = self.fetcher.lock();
        work(&mut fetcher).map_err(|fault| Error::ModuleError(fetcher.fault.insert(fault).to_string()))
    }
}

#[repr(C)]
struct VirtualTable {
    base: sqlite3_vtab,
    shared: Shared,
}

// SAFETY: only SQLite uses the pointers in `base`, on the thread that uses the connection.
unsafe impl Send for VirtualTable {}

// SAFETY: the struct is `repr(C)` and begins with `sqlite3_vtab`.
unsafe impl VTab for VirtualTable {
    type Aux = AssertUnwindSafe<Shared>;
    type Cursor<'a> = Cursor<'a>;

    fn connect(
        _: &mut VTabConnection,
        aux: Option<&Self::Aux>,
        _: &str,
        _: &str,
        _: &str,
        _: &[&str],
    ) -> Result<(Cow<'static, CStr>, Self)> {
        let shared = aux.ok_or(Error::InvalidQuery)?.0.clone();
        shared.with(|fetcher| shared.table.authorize(fetcher.role))?;
        let columns = shared.table.columns.iter();
        let columns: Vec<_> = columns
            .map(|column| format!("{} {}", identifier(column.name), column.sql_type()))
            .collect();
        let schema = CString::new(format!("CREATE TABLE x ({})", columns.join(", ")))?;
        let base = sqlite3_vtab::default();
        Ok((schema.into(), Self { base, shared }))
    }

    fn best_index(&self, info: &mut IndexInfo) -> Result<bool> {
        let table = self.shared.table;
        let offered = info.constraints().enumerate().filter_map(|(index, constraint)| {
            let (column, operator) = (
                usize::try_from(constraint.column()).ok()?,
                operator(&constraint.operator())?,
            );
            let is_usable = constraint.is_usable() && info.collation(index).ok()?.eq_ignore_ascii_case("BINARY");
            is_usable.then_some((index, (column, operator)))
        });
        let (indexes, constraints): (Vec<_>, Vec<_>) = offered.unzip();
        for (argument, index) in (1..).zip(indexes) {
            info.constraint_usage(index).set_argv_index(argument);
        }
        let is_remote = self.shared.fetcher.lock().is_remote(table);
        let order = info
            .order_bys()
            .map(|by| Some((usize::try_from(by.column()).ok()?, by.is_order_by_desc())));
        let order = order
            .collect::<Option<Vec<_>>>()
            .filter(|_| is_remote)
            .unwrap_or_default();
        let rows = estimated_rows(table, &constraints);
        info.set_order_by_consumed(!order.is_empty());
        info.set_estimated_rows(rows);
        info.set_estimated_cost((rows + if is_remote { ROUND_TRIP } else { 0 }) as f64);
        let plan = Plan::new(table, info.col_used(), constraints, order);
        info.set_idx_num(self.shared.with(|fetcher| fetcher.add_plan(plan))? as c_int);
        Ok(true)
    }

    fn open(&self) -> Result<Cursor<'_>> {
        Ok(Cursor {
            base: sqlite3_vtab_cursor::default(),
            shared: &self.shared,
            position: Position::default(),
        })
    }
}

/// SQLite supplies NULL as the operand of `IS NULL` and `IS NOT NULL`.
fn operator(operator: &IndexConstraintOp) -> Option<&'static str> {
    use IndexConstraintOp::*;
    Some(match operator {
        SQLITE_INDEX_CONSTRAINT_EQ => "=",
        SQLITE_INDEX_CONSTRAINT_NE => "!=",
        SQLITE_INDEX_CONSTRAINT_LT => "<",
        SQLITE_INDEX_CONSTRAINT_LE => "<=",
        SQLITE_INDEX_CONSTRAINT_GT => ">",
        SQLITE_INDEX_CONSTRAINT_GE => ">=",
        SQLITE_INDEX_CONSTRAINT_LIKE => "LIKE",
        SQLITE_INDEX_CONSTRAINT_GLOB => "GLOB",
        SQLITE_INDEX_CONSTRAINT_IS | SQLITE_INDEX_CONSTRAINT_ISNULL => "IS",
        SQLITE_INDEX_CONSTRAINT_ISNOT | SQLITE_INDEX_CONSTRAINT_ISNOTNULL => "IS NOT",
        _ => return None,
    })
}

/// A guess that makes the planner look up the map by key, and avoid reading all call records.
fn estimated_rows(table: &Table, constraints: &[(usize, &str)]) -> i64 {
    let all: i64 = match table.source {
        Source::CallRecords => 1_000_000,
        Source::Replicated(_) => 10_000,
        _ => 200,
    };
    let rows = constraints.iter().fold(all, |rows, constraint| match constraint {
        (0, "=") if !table.is_per_server() => 1,
        (1.., "=") => (rows / 10).min(100),
        _ => rows / 4,
    });
    rows.max(1)
}

#[repr(C)]
struct Cursor<'a> {
    base: sqlite3_vtab_cursor,
    shared: &'a Shared,
    position: Position,
}

// SAFETY: the struct is `repr(C)` and begins with `sqlite3_vtab_cursor`.
unsafe impl VTabCursor for Cursor<'_> {
    fn filter(&mut self, plan: c_int, _: Option<&CStr>, operands: &Filters<'_>) -> Result<()> {
        let (table, plan) = (self.shared.table, plan as usize);
        self.position = self.shared.with(|fetcher| {
            let filters = fetcher
                .constraints(plan)
                .iter()
                .enumerate()
                .filter_map(|(index, &(column, operator))| {
                    let operand: Value = operands.get(index).ok()?;
                    Filter::new(table, column, operator, ValueRef::from(&operand))
                });
            let filters = filters.collect();
            fetcher.open(table, plan, filters)
        })?;
        Ok(())
    }

    fn next(&mut self) -> Result<()> {
        self.shared
            .with(|fetcher| fetcher.advance(self.shared.table, &mut self.position))
    }

    fn eof(&self) -> bool {
        self.position.cell(0).is_none()
    }

    fn column(&self, context: &mut Context, column: c_int) -> Result<()> {
        context.set_result(self.position.cell(column as usize).map(to_sql))
    }

    /// SQLite compares these across scans, for `OR` and `RIGHT JOIN`, so they derive from the key.
    fn rowid(&self) -> Result<i64> {
        let mut hasher = DefaultHasher::new();
        (0..self.shared.table.key).for_each(|column| self.position.cell(column).hash(&mut hasher));
        Ok(hasher.finish().cast_signed())
    }
}
