//! Runs one job in a new SQLite connection that can only read the catalog's tables.

use std::sync::Arc;

use fed_node_base::text::fold;
use parking_lot::Mutex;
use rusqlite::config::DbConfig;
use rusqlite::functions::FunctionFlags;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::{Connection, Error, ErrorCode, OpenFlags, params_from_iter};
use serde_json::Value;

use super::rows::{Fetcher, parse};
use super::value::{identifier, to_json, to_sql};
use super::{request, vtab};
use crate::service::sql::catalog::{Source, TABLES};
use crate::service::sql::cdr::history;
use crate::service::sql::protocol::{Fault, Job, MAX_BYTES, MAX_ROWS, Message, Part, Scope, Statement};

const READ_ONLY: &str = "only SELECT is allowed, over the tables that `SELECT * FROM tables` lists";

pub(super) fn run(job: &Job) -> Result<Part, Fault> {
    let fetcher = Arc::new(Mutex::new(Fetcher::new(job)));
    let result = connect(job, &fetcher).and_then(|mut db| {
        if let Scope::Federation { nodes, map: Some(sql) } = &job.scope {
            let map = Statement {
                sql: sql.clone(),
                max_rows: MAX_ROWS,
                ..job.statement.clone()
            };
            fill_results(&mut db, map, nodes)?;
        }
        select(&mut db, &job.statement)
    });
    // SQLite keeps only the text of a virtual table's error.
    result.map_err(|fault| fetcher.lock().fault.take().unwrap_or(fault))
}

fn connect(job: &Job, fetcher: &Arc<Mutex<Fetcher>>) -> Result<Connection, Fault> {
    let store = match &job.scope {
        Scope::Node { name, cdr } => cdr.as_ref().map(|path| (name, path)),
        Scope::Federation { .. } => None,
    };
    let db = match store {
        Some((_, path)) => {
            Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX)?
        }
        None => Connection::open_in_memory()?,
    };
    db.query_row(
        &format!("PRAGMA hard_heap_limit = {}", u64::from(job.memory_mb) << 20),
        [],
        |_| Ok(()),
    )?;
    // Temporary files could fill the disk of the Raft log.
    db.execute_batch("PRAGMA temp_store = MEMORY")?;
    db.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0)?;
    db.set_limit(Limit::SQLITE_LIMIT_LENGTH, MAX_BYTES as i32)?;
    // Otherwise a misspelt "column" is a string.
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
    let pure = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    db.create_scalar_function("fold", 1, pure, |call| Ok(call.get_raw(0).as_str().ok().map(fold)))?;
    history::register(&db)?;
    for table in TABLES.iter() {
        let view = match (&table.source, store) {
            (Source::View(select), _) => (*select).to_owned(),
            // A store of an earlier release gets its new tables when this node first writes to it.
            (Source::CallRecords, Some((node, _))) if db.table_exists(Some("main"), table.name.as_str())? => {
                let derived = table
                    .columns
                    .iter()
                    .filter_map(|column| Some(format!(", {}", column.derived?)));
                format!(
                    "SELECT '{}', *{} FROM main.{}",
                    node.replace('\'', "''"),
                    String::from_iter(derived),
                    table.name
                )
            }
            _ => {
                vtab::register(&db, table, fetcher.clone())?;
                continue;
            }
        };
        let columns: Vec<_> = table.columns.iter().map(|column| identifier(column.name)).collect();
        db.execute_batch(&format!(
            "CREATE TEMP VIEW {} ({}) AS {view}",
            table.name,
            columns.join(", ")
        ))?;
    }
    Ok(db)
}

fn authorize(context: AuthContext<'_>) -> Authorization {
    let allowed = match context.action {
        AuthAction::Select | AuthAction::Recursive => true,
        AuthAction::Function { function_name } => !["load_extension", "fts3_tokenizer"].contains(&function_name),
        AuthAction::Read { table_name, .. } => {
            let name = table_name.to_ascii_lowercase();
            !["sqlite_", "pragma_", "dbstat"]
                .iter()
                .any(|prefix| name.starts_with(prefix))
        }
        _ => false,
    };
    if allowed {
        Authorization::Allow
    } else {
        Authorization::Deny
    }
}

/// Compiles a client's statement and binds its parameters.
fn prepare<'db>(db: &'db mut Connection, statement: &Statement) -> Result<rusqlite::Statement<'db>, Fault> {
    db.authorizer(Some(authorize))?;
    let mut prepared = db.prepare(&statement.sql)?;
    // The authorizer is not asked about VACUUM.
    if !prepared.readonly() || prepared.column_count() == 0 {
        return Err(Fault::Invalid(READ_ONLY.to_owned()));
    }
    for index in 1..=prepared.parameter_count() {
        let name = prepared
            .parameter_name(index)
            .map_or_else(|| format!("?{index}"), str::to_owned);
        let value = statement
            .parameters
            .get(index - 1)
            .or_else(|| statement.parameters.get(&name[1..]));
        let value = value.ok_or_else(|| Fault::Invalid(format!("no value was given for the parameter {name}")))?;
        prepared.raw_bind_parameter(index, to_sql(value))?;
    }
    Ok(prepared)
}

fn select(db: &mut Connection, statement: &Statement) -> Result<Part, Fault> {
    let mut prepared = prepare(db, statement)?;
    let mut part = Part {
        columns: prepared.column_names().map(str::to_owned).collect(),
        ..Part::default()
    };
    let (mut rows, mut encoded, mut bytes) = (prepared.raw_query(), Vec::new(), 0);
    'rows: while let Some(row) = rows.next()? {
        let mut cells = Vec::new();
        bytes += "[]".len();
        for column in 0..part.columns.len() {
            let cell = to_json(row.get_ref(column)?).to_string();
            bytes += cell.len() + ",".len();
            if bytes > MAX_BYTES || encoded.len() == statement.max_rows {
                part.truncated = true;
                break 'rows;
            }
            cells.push(cell);
        }
        encoded.push(format!("[{}]", cells.join(",")));
    }
    part.rows = format!("[{}]", encoded.join(","));
    Ok(part)
}

/// Runs the map statement at the nodes, and stores their rows in the table `results`.
fn fill_results(db: &mut Connection, statement: Statement, nodes: &[String]) -> Result<(), Fault> {
    let mut columns: Vec<String> = prepare(db, &statement)?.column_names().map(identifier).collect();
    let width = columns.len();
    let adds_node = !columns.iter().any(|column| column.eq_ignore_ascii_case("\"node\""));
    if adds_node {
        columns.insert(0, "node".to_owned());
    }
    db.authorizer(None::<fn(AuthContext<'_>) -> Authorization>)?;
    db.execute_batch(&format!("BEGIN; CREATE TABLE results ({})", columns.join(", ")))?;
    let mut insert = db.prepare(&format!(
        "INSERT INTO results VALUES (?{})",
        ", ?".repeat(columns.len() - 1)
    ))?;
    for part in request(&Message::Gather {
        statement,
        nodes: nodes.to_vec(),
        is_map: true,
    })? {
        let node = part.node.as_str();
        if part.truncated {
            let remedy = "filter or aggregate in it";
            return Err(Fault::Limit(format!(
                "at {node}: the map statement returns too many rows: {remedy}"
            )));
        }
        if part.columns.len() != width {
            return Err(Fault::Invalid(format!(
                "{node} runs another version: name the columns instead of using *"
            )));
        }
        let node = adds_node.then(|| Value::from(node));
        for row in parse(&part)? {
            insert.execute(params_from_iter(node.iter().chain(&row).map(to_sql)))?;
        }
    }
    Ok(db.execute_batch("COMMIT")?)
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        let (code, message) = match error {
            Error::SqliteFailure(error, message) => (error.code, message.unwrap_or_else(|| error.to_string())),
            Error::SqlInputError { error, msg, .. } => (error.code, msg),
            Error::Empty | Error::MultipleStatement => return Self::Invalid("give exactly one statement".to_owned()),
            error => return Self::Invalid(error.to_string()),
        };
        match code {
            ErrorCode::OutOfMemory => Self::out_of_memory(),
            ErrorCode::TooBig => Self::Limit(format!("a value exceeds the limit of {MAX_BYTES} bytes")),
            ErrorCode::AuthorizationForStatementDenied => Self::Invalid(READ_ONLY.to_owned()),
            ErrorCode::Unknown | ErrorCode::TypeMismatch | ErrorCode::SchemaChanged => {
                Self::Invalid(with_hint(message))
            }
            _ => Self::Unavailable(format!("cannot read its call record store: {message}")),
        }
    }
}

fn with_hint(message: String) -> String {
    match message.split(':').next() {
        Some("no such table") => message + "; see `SELECT * FROM tables`. The rows of a map statement are in `results`",
        Some("no such column") => message + "; see `SELECT * FROM columns`",
        _ if message.contains("modif") => format!("{message}: {READ_ONLY}"),
        _ => message,
    }
}
