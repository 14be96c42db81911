//! Fetches, merges and caches the rows of one statement's tables.

use std::collections::HashMap;
use std::sync::Arc;

use fed_core::records::Role;
use parking_lot::Mutex;
use serde_json::Value;

use super::request;
use super::scan::{Filter, Plan, Scan};
use super::value::scalar;
use crate::service::sql::catalog::{Source, Table};
use crate::service::sql::cdr::history::ACCOUNTS;
use crate::service::sql::protocol::{Fault, Job, MAX_ROWS, Message, Part, Row, Scope, Statement};

/// Call records that each node sends at first. A statement with `LIMIT` rarely needs more.
const FIRST_ROWS: usize = 500;

/// Estimated bytes of an entry in an index, and of a cached scan, without their values.
const INDEX_ENTRY: usize = 128;
const CACHE_ENTRY: usize = 1_024;

pub(super) fn parse(part: &Part) -> Result<Vec<Row>, Fault> {
    let rows: Vec<Row> = serde_json::from_str(&part.rows).map_err(Fault::unavailable)?;
    Ok(rows
        .into_iter()
        .map(|row| row.into_iter().map(scalar).collect())
        .collect())
}

/// The positions of the rows with each value of a column.
type Index = HashMap<Value, Arc<Vec<usize>>>;

/// The result of a scan.
#[derive(Default)]
struct Rows {
    scan: Scan,
    rows: Vec<Row>,
    /// More rows follow in the scan's order.
    truncated: bool,
    indexes: Mutex<HashMap<usize, Index>>,
}

/// A position in the rows of a scan.
#[derive(Default)]
pub(super) struct Position {
    rows: Arc<Rows>,
    /// Restricts the rows to these.
    matches: Option<Arc<Vec<usize>>>,
    next: usize,
}

impl Position {
    /// `None` after the last row.
    pub(super) fn cell(&self, column: usize) -> Option<&Value> {
        let index = self
            .matches
            .as_ref()
            .map_or(Some(&self.next), |matches| matches.get(self.next))?;
        Some(self.rows.scan.cell(self.rows.rows.get(*index)?, column))
    }
}

pub(super) struct Fetcher {
    pub(super) role: Role,
    /// The failure that ended the statement.
    pub(super) fault: Option<Fault>,
    plans: Vec<Plan>,
    /// The nodes to ask; `None` if the per-server tables are this node's own.
    nodes: Option<Vec<String>>,
    cache: HashMap<(&'static str, Scan), Arc<Rows>>,
    free_bytes: usize,
}

impl Fetcher {
    pub(super) fn new(job: &Job) -> Self {
        Self {
            role: job.statement.role,
            fault: None,
            plans: Vec::new(),
            nodes: match &job.scope {
                Scope::Federation { nodes, .. } => Some(nodes.clone()),
                Scope::Node { .. } => None,
            },
            cache: HashMap::new(),
            free_bytes: (job.memory_mb as usize).saturating_mul(1 << 20),
        }
    }

    pub(super) fn is_remote(&self, table: &Table) -> bool {
        self.nodes.is_some() && table.is_per_server()
    }

    /// Returns the plan's number.
    pub(super) fn add_plan(&mut self, plan: Plan) -> Result<usize, Fault> {
        self.charge(CACHE_ENTRY + size_of_val(plan.constraints.as_slice()))?;
        self.plans.push(plan);
        Ok(self.plans.len() - 1)
    }

    pub(super) fn constraints(&self, plan: usize) -> &[(usize, &'static str)] {
        &self.plans[plan].constraints
    }

    /// Runs a plan. After a few runs, a join reads the table once and continues as a hash join.
    pub(super) fn open(&mut self, table: &'static Table, plan: usize, filters: Vec<Filter>) -> Result<Position, Fault> {
        if filters.iter().any(Filter::matches_nothing) {
            return Ok(Position::default());
        }
        let (is_remote, plan) = (self.is_remote(table), &mut self.plans[plan]);
        let (separate_runs, limit) = match table.source {
            Source::CallRecords => (32, FIRST_ROWS),
            Source::Replicated(_) => (256, MAX_ROWS),
            _ => (1, MAX_ROWS),
        };
        plan.runs += 1;
        let constant = plan.constant.get_or_insert_with(|| filters.clone());
        constant.retain(|filter| filters.contains(filter));
        // A filter that selects a node stays, or the result could be partial for a node that it excludes.
        let stays =
            |filter: &Filter| constant.contains(filter) || is_remote && filter.column == 0 && filter.operator == "=";
        let lookup = filters
            .iter()
            .find(|filter| !stays(filter) && filter.is_lookup(table))
            .cloned();
        let narrow = Scan {
            filters,
            limit,
            ..plan.scan.clone()
        };
        let mut whole = None;
        if plan.runs > separate_runs {
            let mut wide = Scan {
                limit: MAX_ROWS,
                ..narrow.clone()
            };
            wide.filters.retain(stays);
            whole = Some(self.fetch(table, wide)?).filter(|rows| !rows.truncated);
        }
        let rows = whole.map_or_else(|| self.fetch(table, narrow), Ok)?;
        let matches = lookup
            .filter(|_| !rows.truncated)
            .map(|filter| self.look_up(&rows, &filter))
            .transpose()?;
        Ok(Position { rows, matches, next: 0 })
    }

    /// Moves to the next row, and fetches more if the nodes have more.
    pub(super) fn advance(&mut self, table: &'static Table, position: &mut Position) -> Result<(), Fault> {
        position.next += 1;
        while position.rows.truncated && position.cell(0).is_none() {
            let read = position.rows.clone();
            let last = read
                .rows
                .last()
                .filter(|_| read.scan.limit < MAX_ROWS)
                .ok_or_else(|| too_many(table))?;
            position.rows = self.fetch(
                table,
                Scan {
                    limit: MAX_ROWS,
                    ..read.scan.clone()
                },
            )?;
            position.next = position
                .rows
                .rows
                .partition_point(|row| read.scan.compare(row, last).is_le());
        }
        Ok(())
    }

    fn look_up(&mut self, rows: &Rows, filter: &Filter) -> Result<Arc<Vec<usize>>, Fault> {
        let mut indexes = rows.indexes.lock();
        let index = indexes.entry(filter.column).or_default();
        if index.is_empty() {
            self.charge(rows.rows.len() * INDEX_ENTRY)?;
            for (position, row) in rows.rows.iter().enumerate() {
                Arc::make_mut(index.entry(rows.scan.cell(row, filter.column).clone()).or_default()).push(position);
            }
        }
        Ok(index.get(&filter.value).cloned().unwrap_or_default())
    }

    fn fetch(&mut self, table: &'static Table, mut scan: Scan) -> Result<Arc<Rows>, Fault> {
        if !self.is_remote(table) {
            // This node sends whole rows, and filters only the map, by its keys.
            let mut filters = scan.filters;
            let has_keys = matches!(table.source, Source::Replicated(_));
            filters.retain(|filter| has_keys && filter.column == 0 && filter.is_lookup(table));
            scan = Scan {
                columns: u64::MAX,
                filters,
                ..Scan::default()
            };
        }
        let key = (table.name.as_str(), scan);
        if let Some(rows) = self.cache.get(&key) {
            return Ok(rows.clone());
        }
        let operands: usize = key
            .1
            .filters
            .iter()
            .map(|filter| INDEX_ENTRY + filter.value.as_str().map_or(0, str::len))
            .sum();
        self.charge(CACHE_ENTRY + 3 * operands)?;
        let mut parts = request(&self.message(table, &key.1))?;
        // Accounts are larger than call records, and must not lower the number of calls that one query can read.
        if table.name == ACCOUNTS && key.1.limit == MAX_ROWS && key.1.order.starts_with(&[(1, false), (2, false)]) {
            parts = self.complete(table, &key.1, parts)?;
        }
        let rows = Arc::new(self.merge(table, key.1.clone(), parts)?);
        self.cache.insert(key, rows.clone());
        Ok(rows)
    }

    /// Fetches the further pages of the nodes that have more rows. The scan is in the order of `started` and `id`.
    fn complete(&mut self, table: &Table, scan: &Scan, mut rest: Vec<Part>) -> Result<Vec<Part>, Fault> {
        let (mut pages, mut bytes) = (Vec::new(), 0);
        while let Some(mut page) = rest.pop() {
            if std::mem::take(&mut page.truncated) {
                // The next page begins with the whole of this one's last second.
                let mut rows = parse(&page)?;
                let last = rows.last().map(|row| scan.cell(row, 1).clone()).unwrap_or_default();
                rows.retain(|row| *scan.cell(row, 1) != last);
                bytes += page.rows.len();
                if rows.is_empty() || bytes > self.free_bytes {
                    return Err(too_many(table));
                }
                let (mut next, node) = (scan.clone(), Value::from(page.node));
                let filter = |(column, operator, value)| Filter {
                    column,
                    operator,
                    value,
                };
                next.filters.extend([(0, "=", node), (1, ">=", last)].map(filter));
                rest.extend(request(&self.message(table, &next))?);
                page = Part::of(rows);
            }
            pages.push(page);
        }
        Ok(pages)
    }

    fn message(&self, table: &Table, scan: &Scan) -> Message {
        let mut operands = scan.filters.iter().map(|filter| &filter.value);
        match self.nodes.as_ref().filter(|_| table.is_per_server()) {
            None => Message::Load {
                table: table.name.clone(),
                key: operands.next().and_then(Value::as_str).map(str::to_owned),
            },
            Some(nodes) => Message::Gather {
                statement: Statement {
                    sql: scan.sql(table),
                    parameters: operands.cloned().collect(),
                    role: self.role,
                    max_rows: scan.limit,
                },
                nodes: nodes.iter().filter(|node| scan.includes(node)).cloned().collect(),
                is_map: false,
            },
        }
    }

    /// Sorts the parts together, up to the first row after which a node has left something out.
    fn merge(&mut self, table: &Table, scan: Scan, parts: Vec<Part>) -> Result<Rows, Fault> {
        let (mut rows, mut ends) = (Vec::new(), Vec::new());
        for part in parts {
            let parsed = parse(&part)?;
            let cells: usize = parsed.iter().map(|row| row.capacity() + 1).sum();
            self.charge(part.rows.len() + cells * size_of::<Value>())?;
            if part.truncated {
                ends.push(parsed.last().ok_or_else(|| too_many(table))?.clone());
            }
            rows.extend(parsed);
        }
        rows.sort_by(|a, b| scan.compare(a, b));
        for end in &ends {
            rows.truncate(rows.partition_point(|row| scan.compare(row, end).is_le()));
        }
        Ok(Rows {
            scan,
            rows,
            truncated: !ends.is_empty(),
            indexes: Mutex::default(),
        })
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Fault> {
        self.free_bytes = self.free_bytes.checked_sub(bytes).ok_or_else(Fault::out_of_memory)?;
        Ok(())
    }
}

fn too_many(table: &Table) -> Fault {
    Fault::Limit(format!(
        "the query needs too many rows of {} from one node: add a filter or LIMIT, or aggregate at the nodes with \
         --map and --reduce",
        table.name
    ))
}
