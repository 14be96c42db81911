//! Decides what a node is asked for.
//!
//! SQLite checks every condition again, so a scan may return too many rows, but never too few.

use std::cmp::Ordering;

use rusqlite::types::ValueRef;
use serde_json::Value;

use super::value::{compare, to_json, to_sql};
use crate::service::sql::catalog::Table;

/// Longer operands are not sent to the node, whose async workers would have to parse them.
const MAX_OPERAND: usize = 1_024;

/// `column operator value`.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Filter {
    pub(super) column: usize,
    pub(super) operator: &'static str,
    pub(super) value: Value,
}

impl Filter {
    /// `None` if a node might evaluate it differently from the client's statement.
    pub(super) fn new(table: &Table, column: usize, operator: &'static str, operand: ValueRef<'_>) -> Option<Self> {
        let value = to_json(operand);
        // How text compares with a number depends on the affinity of the number's expression, which is unknown here.
        let is_mixed = table.columns[column].is_text && value.is_number();
        let is_safe = to_sql(&value) == operand && (!is_mixed || operator == "=" && value.is_i64());
        let is_short = value.as_str().is_none_or(|text| text.len() <= MAX_OPERAND);
        (is_safe && is_short).then_some(Self {
            column,
            operator,
            value,
        })
    }

    pub(super) fn matches_nothing(&self) -> bool {
        self.value.is_null() && !self.operator.starts_with("IS")
    }

    /// Whether it matches exactly the rows that have this JSON value.
    pub(super) fn is_lookup(&self, table: &Table) -> bool {
        let is_text = table.columns[self.column].is_text;
        self.operator == "="
            && if is_text {
                self.value.is_string()
            } else {
                self.value.is_i64()
            }
    }
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Scan {
    /// A bit for each column that the rows have.
    pub(super) columns: u64,
    pub(super) filters: Vec<Filter>,
    /// Columns, and whether they descend. It includes the key, so no two rows tie.
    pub(super) order: Vec<(usize, bool)>,
    /// Most rows from each node.
    pub(super) limit: usize,
}

impl Scan {
    pub(super) fn cell<'r>(&self, row: &'r [Value], column: usize) -> &'r Value {
        let bit = 1_u64 << column;
        let cell = row.get((self.columns & (bit - 1)).count_ones() as usize);
        cell.filter(|_| self.columns & bit != 0).unwrap_or(&Value::Null)
    }

    pub(super) fn compare(&self, a: &[Value], b: &[Value]) -> Ordering {
        let mut orderings = self.order.iter().map(|&(column, descends)| {
            let ordering = compare(self.cell(a, column), self.cell(b, column));
            if descends { ordering.reverse() } else { ordering }
        });
        orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
    }

    /// Whether this node can have matching rows of a per-server table.
    pub(super) fn includes(&self, node: &str) -> bool {
        self.filters
            .iter()
            .all(|filter| match (filter.column, filter.operator, filter.value.as_str()) {
                (0, "=", Some(name)) => name == node,
                (0, "!=", Some(name)) => name != node,
                _ => true,
            })
    }

    /// The statement for a node, with one parameter for each filter. An extra row shows that there are more.
    pub(super) fn sql(&self, table: &Table) -> String {
        let name = |column: usize| table.columns[column].expression();
        let columns = (0..table.columns.len()).filter(|column| self.columns & (1 << column) != 0);
        let mut sql = format!(
            "SELECT {} FROM {} WHERE 1",
            Vec::from_iter(columns.map(name)).join(", "),
            table.name
        );
        for filter in &self.filters {
            sql += &match table.columns[filter.column].is_text && filter.value.is_number() {
                true => format!(" AND CAST({} AS NUMERIC) = ?", name(filter.column)),
                false => format!(" AND {} {} ?", name(filter.column), filter.operator),
            };
        }
        // `node` is constant there, and would keep SQLite from using an index.
        let order = self.order.iter().filter(|(column, _)| *column != 0);
        let order = order.map(|&(column, descends)| name(column) + if descends { " DESC" } else { "" });
        format!(
            "{sql} ORDER BY {} LIMIT {}",
            Vec::from_iter(order).join(", "),
            self.limit + 1
        )
    }
}

/// One way to read a table, and its use so far. In a join, SQLite runs it once for each outer row.
#[derive(Default)]
pub(super) struct Plan {
    /// Without filters.
    pub(super) scan: Scan,
    /// The column and operator for each operand that SQLite supplies.
    pub(super) constraints: Vec<(usize, &'static str)>,
    /// The filters that were part of every run.
    pub(super) constant: Option<Vec<Filter>>,
    pub(super) runs: usize,
}

impl Plan {
    pub(super) fn new(
        table: &Table,
        used: u64,
        constraints: Vec<(usize, &'static str)>,
        mut order: Vec<(usize, bool)>,
    ) -> Self {
        let descends = order.last().is_some_and(|(_, descends)| *descends);
        for column in (1..table.key).chain([0]) {
            if order.iter().all(|(ordered, _)| *ordered != column) {
                order.push((column, descends));
            }
        }
        let columns = order.iter().fold(used, |mask, (column, _)| mask | (1 << column));
        Self {
            scan: Scan {
                columns,
                order,
                ..Scan::default()
            },
            constraints,
            ..Self::default()
        }
    }
}
