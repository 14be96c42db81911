//! `sql`: one query over the whole federation.

use std::io::Read;

use clap::{Args, Command, ValueEnum};
use fed_node_admin::client::Client;
use fed_node_admin::sheet;
use fed_node_base::{Exit, Failure, Outcome, time};
use fed_proto::client as pb;
use fed_proto::client::sql_client::SqlClient;
use serde_json::{Value, json};

use crate::cli::output::{Rendered, dynamic_table, emit, print, print_line};
use crate::cli::{Output, table};

const EXAMPLES: &str = r#"Example:
  fed-node sql "SELECT node, count(*) FROM channels GROUP BY node"
  fed-node sql --map "SELECT count(*) AS n FROM cdr" --reduce "SELECT sum(n) FROM results"
  fed-node sql "SELECT * FROM tables""#;

#[derive(Debug, Args)]
pub(crate) struct SqlArgs {
    /// A SELECT statement in SQLite's dialect; - reads it from stdin
    #[arg(required_unless_present = "map", conflicts_with_all = ["map", "reduce"])]
    statement: Option<String>,
    /// Run this at every node, over that node's own rows
    #[arg(long, value_name = "SQL")]
    map: Option<String>,
    /// Run this over the rows of --map, which are in the table `results`
    #[arg(long, value_name = "SQL", requires = "map")]
    reduce: Option<String>,
    /// The value of :NAME; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parameter)]
    param: Vec<(String, Value)>,
    /// Time limit, at most 4m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = milliseconds)]
    timeout: u32,
    /// Output format, instead of --output
    #[arg(long)]
    format: Option<Format>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    Table,
    Json,
    Csv,
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    root.subcommand(command())
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<SqlArgs> {
    table::arguments(table::below(matches, &["sql"])?).ok()
}

fn command() -> Command {
    SqlArgs::augment_args(Command::new("sql"))
        .about("Query users, live calls and call records of all servers")
        .after_help(EXAMPLES)
}

/// The value is an integer only if that loses nothing, so `030123` and `+4930` stay text.
fn parameter(text: &str) -> Result<(String, Value), &'static str> {
    let (name, value) = text.split_once('=').ok_or("use NAME=VALUE")?;
    let integer = value.parse::<i64>().ok().filter(|integer| integer.to_string() == value);
    Ok((
        name.trim_start_matches(':').to_owned(),
        integer.map_or_else(|| value.into(), Value::from),
    ))
}

fn milliseconds(text: &str) -> Result<u32, &'static str> {
    let millis = time::parse_duration(text).and_then(|time| u32::try_from(time.as_millis()).ok());
    millis
        .filter(|millis| *millis > 0)
        .ok_or("use a time such as 30s or 2m")
}

pub(crate) async fn run(client: &Client, args: SqlArgs, intent: crate::cli::Intent) -> Outcome {
    let output = intent.output;
    let mut sql = args.statement.or(args.reduce).unwrap_or_default();
    if sql == "-" {
        sql.clear();
        // More than a node accepts, so that it refuses a longer statement.
        let read = std::io::stdin().take(1 << 20).read_to_string(&mut sql);
        read.map_err(|error| Failure::usage(format!("cannot read the statement from stdin: {error}")))?;
    }
    let request = &pb::SqlRequest {
        sql,
        map: args.map.unwrap_or_default(),
        parameters: Value::from_iter(args.param).to_string(),
        timeout_ms: args.timeout,
        ..Default::default()
    };
    let result = Rows::request(client, request).await?;
    let Rows { reply, rows } = &result;
    match (args.format, output) {
        (Some(Format::Csv), _) => emit(&csv(&reply.columns, rows).map_err(Failure::failed)?)?,
        (Some(Format::Json), _) | (None, Output::Json) => {
            let missing = reply
                .missing
                .iter()
                .map(|it| json!({"node": it.node, "reason": it.reason}));
            let (columns, missing) = (&reply.columns, Value::from_iter(missing));
            print_line(&json!({"columns": columns, "rows": rows, "truncated": reply.truncated, "missing": missing}))?;
        }
        _ => emit(&result.table())?,
    }
    result.completeness()
}

/// The result of a statement.
pub(crate) struct Rows {
    reply: pb::SqlReply,
    rows: Vec<Vec<Value>>,
}

impl Rows {
    async fn request(client: &Client, request: &pb::SqlRequest) -> Outcome<Self> {
        let call = |_, consistency| async move {
            let request = pb::SqlRequest {
                consistency,
                ..request.clone()
            };
            SqlClient::new(client.channel()).query(request).await
        };
        let reply = client.read(call).await?;
        let rows = serde_json::from_str(&reply.rows).map_err(Failure::failed)?;
        Ok(Self { reply, rows })
    }

    /// Runs a statement of another command.
    pub(crate) async fn query(client: &Client, sql: &str, parameters: &[&str]) -> Outcome<Self> {
        let (sql, parameters) = (sql.to_owned(), json!(parameters).to_string());
        Self::request(
            client,
            &pb::SqlRequest {
                sql,
                parameters,
                ..Default::default()
            },
        )
        .await
    }

    /// Keeps the first rows, and returns whether there were more.
    pub(crate) fn truncate(&mut self, most: usize) -> bool {
        !self.rows.split_off(most.min(self.rows.len())).is_empty()
    }

    pub(crate) fn table(&self) -> String {
        let head = self.reply.columns.iter().map(|name| printable(name)).collect();
        dynamic_table(head, self.rows.iter().map(|row| cells(row, printable)).collect())
    }

    pub(crate) fn objects(&self) -> Vec<Value> {
        let object = |row: &Vec<Value>| self.reply.columns.iter().cloned().zip(row.iter().cloned()).collect();
        self.rows.iter().map(object).collect()
    }

    /// Prints it as a table or as objects, and fails if it is incomplete.
    pub(crate) fn print(&self, output: Output) -> Outcome {
        print(
            output,
            &Rendered {
                text: self.table(),
                data: self.objects(),
            },
        )?;
        self.completeness()
    }

    pub(crate) fn completeness(&self) -> Outcome {
        completeness(&self.reply, self.rows.len())
    }
}

fn completeness(reply: &pb::SqlReply, rows: usize) -> Outcome {
    let missing = reply
        .missing
        .iter()
        .map(|it| format!("partial result, without {}: {}", it.node, it.reason));
    let mut gaps: Vec<String> = missing.collect();
    if reply.truncated {
        gaps.push(format!(
            "the result was truncated after {rows} rows: select fewer rows or columns"
        ));
    }
    let exit = if reply.truncated {
        Exit::Refused
    } else {
        Exit::Incomplete
    };
    if gaps.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(exit, gaps.join("\n")))
    }
}

fn cells(row: &[Value], escape: fn(&str) -> String) -> Vec<String> {
    let cell = |value: &Value| match value {
        Value::Null => String::new(),
        Value::String(text) => escape(text),
        number => number.to_string(),
    };
    row.iter().map(cell).collect()
}

/// Callers choose their names, which must not control the terminal.
pub(super) fn printable(text: &str) -> String {
    let escaped = text.chars().map(|c| {
        if c.is_control() {
            c.escape_default().to_string()
        } else {
            c.to_string()
        }
    });
    escaped.collect()
}

/// Without the last line break.
fn csv(columns: &[String], rows: &[Vec<Value>]) -> Result<String, csv::Error> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(columns.iter().map(|name| sheet::escape(name)))?;
    for row in rows {
        writer.write_record(cells(row, sheet::escape))?;
    }
    writer.flush()?;
    Ok(String::from_utf8_lossy(writer.get_ref())
        .trim_end_matches('\n')
        .to_owned())
}
