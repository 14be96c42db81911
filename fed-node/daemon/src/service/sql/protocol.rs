//! The messages between a node and its workers, and between nodes.
//!
//! A message is one line: JSON, a tab, and any rows as more JSON. Nodes pass rows on without parsing them.

use std::ffi::OsString;

use fed_core::records::Role;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Most rows in a result, and from one node.
pub(super) const MAX_ROWS: usize = 100_000;
/// Most bytes of such rows. gRPC clients accept 4 MiB by default.
pub(super) const MAX_BYTES: usize = 4_000_000;

pub(crate) type Row = Vec<Value>;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Statement {
    pub(super) sql: String,
    /// An array, an object or null.
    pub(super) parameters: Value,
    pub(super) role: Role,
    pub(super) max_rows: usize,
}

/// Whose rows the per-server tables hold.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Scope {
    /// Those of all these nodes. `map` fills the table `results`.
    Federation { nodes: Vec<String>, map: Option<String> },
    /// This node's. `cdr` is its call record store, if it has one that the caller may read.
    Node { name: String, cdr: Option<OsString> },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) statement: Statement,
    pub(super) scope: Scope,
    pub(super) memory_mb: u32,
}

/// A result, or a page of a table.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Part {
    /// Set by the coordinator.
    pub(super) node: String,
    pub(super) columns: Vec<String>,
    pub(super) truncated: bool,
    /// A JSON array of [`Row`]s.
    #[serde(skip)]
    pub(super) rows: String,
}

impl Part {
    pub(super) fn of(rows: Vec<Row>) -> Self {
        Self {
            rows: Value::from(rows).to_string(),
            ..Self::default()
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize, thiserror::Error)]
pub(super) enum Fault {
    /// An error in the statement.
    #[error("{0}")]
    Invalid(String),
    /// A table above the caller's role.
    #[error("{0}")]
    Denied(String),
    /// Too much time, memory or data.
    #[error("{0}")]
    Limit(String),
    #[error("too many SQL queries are running; retry later")]
    Busy,
    /// The node cannot provide its rows.
    #[error("{0}")]
    Unavailable(String),
}

impl Fault {
    pub(super) fn unavailable(why: impl ToString) -> Self {
        Self::Unavailable(why.to_string())
    }

    pub(super) fn unexpected() -> Self {
        Self::unavailable("unexpected SQL message")
    }

    pub(super) fn out_of_memory() -> Self {
        let setting = fed_node_base::records::sql_settings::MEMORY_MB.key;
        Self::Limit(format!(
            "the query exceeded its memory limit: read fewer rows, or raise the setting {setting}"
        ))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// To a worker, which ends it with `Rows` or `Failed`.
    Run(Job),
    /// From a worker: this node's rows of a table, or at least those whose first column is `key`.
    Load {
        table: String,
        key: Option<String>,
    },
    /// From a worker: run a statement at these nodes. Unless it `is_map`, the worker generated it.
    Gather {
        statement: Statement,
        nodes: Vec<String>,
        is_map: bool,
    },
    Rows(Part),
    /// Follows the last `Rows` in reply to `Load` and `Gather`.
    End,
    Failed(Fault),
}

impl Message {
    pub(super) fn encode(&self) -> String {
        let head = serde_json::to_string(self).expect("every message is representable in JSON");
        let rows = if let Self::Rows(part) = self {
            part.rows.as_str()
        } else {
            ""
        };
        format!("{head}\t{rows}\n")
    }

    pub(super) fn decode(line: &str) -> Result<Self, Fault> {
        let halves = line.strip_suffix('\n').and_then(|line| line.split_once('\t'));
        let (head, rows) = halves
            .filter(|(_, rows)| !rows.contains('\n'))
            .ok_or_else(Fault::unexpected)?;
        let mut message = serde_json::from_str(head).map_err(Fault::unavailable)?;
        if let Self::Rows(part) = &mut message {
            rows.clone_into(&mut part.rows);
        }
        Ok(message)
    }

    pub(super) fn from_result(result: Result<Part, Fault>) -> Self {
        result.map_or_else(Self::Failed, Self::Rows)
    }

    pub(super) fn into_result(self) -> Result<Part, Fault> {
        match self {
            Self::Rows(part) => Ok(part),
            Self::Failed(fault) => Err(fault),
            _ => Err(Fault::unexpected()),
        }
    }
}

#[cfg(test)]
mod fuzz {
    use super::Message;

    #[test]
    fn a_reply_from_a_peer_stays_one_line() {
        let corpus = [
            "{\"Rows\":{\"columns\":[\"a\\tb\"],\"truncated\":true}}\t[[\"\\n\"],[1]]\n",
            "{\"Failed\":{\"Limit\":\"why\"}}\t\n",
        ];
        crate::fuzzing::fuzz("SQL messages", &corpus.map(Vec::from), &["\n", "\t", "\\n"], |bytes| {
            let decoded = Message::decode(&String::from_utf8_lossy(bytes));
            decoded
                .inspect(|message| assert_eq!(message.encode().matches('\n').count(), 1))
                .is_ok()
        });
    }
}
