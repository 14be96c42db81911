//! The tables, their columns and the roles that may read them.

use std::sync::{Arc, LazyLock};

use fed_ari::services::Services;
use fed_core::records::Role;
use futures::future::BoxFuture;
use serde_json::Value;

use super::protocol::{Fault, Row};
use super::replicated::Replicated;
use super::worker::value::identifier;
use super::{cdr, live, replicated};
use crate::service::auth::caller::denied;

/// A row from values of different types.
macro_rules! row {
    ($($value:expr),* $(,)?) => { vec![$(serde_json::Value::from($value)),*] };
}
pub(crate) use row;

/// A column. Booleans are integers; arrays and objects are JSON text.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Column {
    pub(super) name: &'static str,
    pub(super) is_text: bool,
    help: &'static str,
    /// An expression over the stored columns. Nodes are sent that, so it also works at older ones.
    pub(super) derived: Option<&'static str>,
    /// The expression that takes its place at a node of an earlier release.
    older: Option<&'static str>,
}

impl Column {
    pub(crate) const fn text(name: &'static str, help: &'static str) -> Self {
        Self {
            name,
            is_text: true,
            help,
            derived: None,
            older: None,
        }
    }

    pub(crate) const fn integer(name: &'static str, help: &'static str) -> Self {
        Self {
            name,
            is_text: false,
            help,
            derived: None,
            older: None,
        }
    }

    pub(super) const fn derived(self, expression: &'static str) -> Self {
        Self {
            derived: Some(expression),
            ..self
        }
    }

    pub(crate) const fn or_older(self, expression: &'static str) -> Self {
        Self {
            older: Some(expression),
            ..self
        }
    }

    /// How a statement for a node refers to it.
    pub(super) fn expression(&self) -> String {
        self.derived.map_or_else(|| identifier(self.name), str::to_owned)
    }

    pub(super) fn sql_type(&self) -> &'static str {
        if self.is_text { "TEXT" } else { "INTEGER" }
    }
}

/// Lists this node's rows. An error makes the result partial.
pub(crate) type Lister = fn(Arc<Services>) -> BoxFuture<'static, Result<Vec<Vec<Value>>, String>>;

/// A per-server table that is listed for each query. It is empty at a node without an Asterisk.
pub(crate) struct LiveTable {
    pub(crate) name: &'static str,
    pub(crate) help: &'static str,
    pub(crate) role: Role,
    /// The columns after `node`. The first must be unique at a node.
    pub(crate) columns: &'static [Column],
    pub(crate) rows: Lister,
}

/// The first column of each per-server table.
pub(super) const NODE: Column = Column::text("node", "Name of the server");

pub(super) enum Source {
    Replicated(Replicated),
    Live(Lister),
    CallRecords,
    View(&'static str),
    Catalog(fn(&Table) -> Vec<Row>),
}

pub(super) struct Table {
    pub(super) name: String,
    pub(super) help: &'static str,
    pub(super) role: Role,
    /// Fewer than 64, because sets of them are bit masks.
    pub(super) columns: Vec<Column>,
    /// How many leading columns identify a row.
    pub(super) key: usize,
    pub(super) source: Source,
}

impl Table {
    /// A table for readers, keyed by its first column.
    pub(super) fn new(name: &str, help: &'static str, columns: &[Column], source: Source) -> Self {
        Self {
            name: name.to_owned(),
            help,
            role: Role::Reader,
            columns: columns.to_vec(),
            key: 1,
            source,
        }
    }

    pub(super) fn is_per_server(&self) -> bool {
        matches!(self.source, Source::Live(_) | Source::CallRecords)
    }

    pub(super) fn authorize(&self, role: Role) -> Result<(), Fault> {
        let refusal = || Fault::Denied(denied(role, self.role, &format!("the table {}", self.name)).message);
        role.holds(self.role).then_some(()).ok_or_else(refusal)
    }

    fn describe(&self) -> Vec<Row> {
        let scope = match self.source {
            Source::Replicated(_) => "replicated",
            Source::Live(_) | Source::CallRecords => "server",
            Source::View(_) => "view",
            Source::Catalog(_) => "catalog",
        };
        vec![row![self.name.as_str(), scope, self.role.name(), self.help]]
    }

    fn describe_columns(&self) -> Vec<Row> {
        let describe = |column: &Column| row![self.name.as_str(), column.name, column.sql_type(), column.help];
        self.columns.iter().map(describe).collect()
    }
}

/// A generated statement without the columns that earlier releases lack. `None` if it has none.
pub(super) fn for_older_node(sql: &str) -> Option<String> {
    let table = TABLES
        .iter()
        .find(|table| sql.contains(&format!(" FROM {} WHERE 1", table.name)))?;
    // An earlier release has no accounts, and its call records stand in.
    if table.name == cdr::history::ACCOUNTS {
        return Some("SELECT 1 WHERE 0".to_owned());
    }
    let replace = |sql: String, column: &Column| match column.older {
        Some(older) => sql.replace(&column.expression(), older),
        None => sql,
    };
    Some(table.columns.iter().fold(sql.to_owned(), replace)).filter(|older| older != sql)
}

const TABLE_COLUMNS: &[Column] = &[
    Column::text("name", "Name of the table"),
    Column::text("scope", "replicated, server, view or catalog"),
    Column::text("role", "The least role that may read it"),
    Column::text("help", "What its rows are"),
];

const COLUMN_COLUMNS: &[Column] = &[
    Column::text("table_name", "Name of the table"),
    Column::text("name", "Name of the column"),
    Column::text("type", "TEXT or INTEGER"),
    Column::text("help", "What it means"),
];

/// In the order of `calls.sql`.
const CALL_COLUMNS: &[Column] = &[
    Column::text("call_id", "The same at every server"),
    Column::text("state", "ringing or up"),
    Column::integer("started", "Seconds since 1970"),
    Column::integer("duration", "Seconds since it started"),
    Column::text("dialled", "What the caller dialled"),
    Column::text("caller_number", "Caller ID number"),
    Column::text("caller_name", "Caller ID name"),
    Column::text("caller_device", "The calling device"),
    Column::text("caller_node", "The caller's server"),
    Column::text("callee_number", "Number of the party that answered or rings"),
    Column::text("callee_name", "Name of that party"),
    Column::text("callee_device", "Device of that party"),
    Column::text("callee_node", "Server of that party, or of a remote queue or room"),
    Column::text("channel", "Name of the caller's channel"),
    Column::text("channel_id", "Unique id of the caller's channel"),
    Column::text("nodes", "JSON array of the servers that carry the call"),
    Column::integer("legs", "Number of channels"),
];

pub(super) static TABLES: LazyLock<Vec<Table>> = LazyLock::new(|| {
    let mut tables = vec![Table::new(
        "calls",
        "Calls in progress",
        CALL_COLUMNS,
        Source::View(include_str!("calls.sql")),
    )];
    let of_features = crate::features::ALL.iter().flat_map(|feature| feature.tables);
    tables.extend(live::TABLES.iter().chain(of_features).map(|live| {
        let columns = [&[NODE], live.columns].concat();
        Table {
            role: live.role,
            key: 2,
            ..Table::new(live.name, live.help, &columns, Source::Live(live.rows))
        }
    }));
    tables.extend(cdr::tables().chain(cdr::history::views()));
    tables.extend(replicated::tables());
    let (of_tables, of_columns) = (
        Source::Catalog(Table::describe),
        Source::Catalog(Table::describe_columns),
    );
    tables.push(Table::new(
        "tables",
        "The tables that you may read",
        TABLE_COLUMNS,
        of_tables,
    ));
    tables.push(Table {
        key: 2,
        ..Table::new("columns", "Their columns", COLUMN_COLUMNS, of_columns)
    });
    tables
});
