//! The history of calls. Each node stores its part of a call's account, and a query joins the parts.
//!
//! Asterisk's call records stand in where a node has no whole part: it was down, or ran an earlier release.

use std::collections::{BTreeMap, BTreeSet};

use fed_ari::services::{Account, Estimate, Fact, FactKind as Kind, Leg, Outcome, Party};
use rusqlite::functions::FunctionFlags;
use rusqlite::{Connection, OptionalExtension, params_from_iter};
use serde::Deserialize;
use serde_json::{Value, json};

use super::store::StoreResult;
use super::{CALL_STARTED, ROLE};
use crate::service::call_events::{end_cause, word};
use crate::service::sql::Column;
use crate::service::sql::catalog::{NODE, Source, Table, row};
use crate::service::sql::channel::present;
use crate::service::sql::worker::value::to_sql;

pub(in crate::service::sql) const ACCOUNTS: &str = "cdr_accounts";

const STARTED: Column = Column::integer("started", "Seconds since 1970; filter by it");
const CALL_ID: Column = Column::text("call_id", "As in cdr");
const IS_OPEN: Column = Column::integer("is_open", "1 while the call has channels at the server");
const PART: Column = Column::text("part", "For the function call_account; its format is not stable");

/// In the order of `details.sql`. Those before `part` let a node search its own rows.
pub(super) const ACCOUNT_COLUMNS: &[Column] = &[
    NODE,
    STARTED,
    Column::integer("id", "Increases with each row at a server"),
    CALL_ID,
    IS_OPEN,
    Column::integer("is_whole", "1 if the node has seen the call from its start to its end"),
    Column::text("direction", "As in cdr_calls, as far as the server knows"),
    Column::text("trunk", "The same"),
    Column::text("caller_number", "The same"),
    Column::text("caller_name", "The same"),
    Column::text("caller_device", "The same"),
    Column::text("dialled", "The same"),
    Column::text("callee_device", "The same"),
    Column::integer("talk_seconds", "The same"),
    Column::text("call_outcome", "The same"),
    PART,
];

/// Each after the first two is a key of [`Parts::row`].
const CALL_COLUMNS: &[Column] = &[
    STARTED,
    CALL_ID,
    Column::text(
        "direction",
        "inbound, outbound or internal; a forwarded outside call is inbound",
    ),
    Column::text("trunk", "The trunk of that direction"),
    Column::text("caller_number", "Caller ID number"),
    Column::text("caller_name", "Caller ID name"),
    Column::text("caller_device", "The calling device"),
    Column::text("dialled", "What the caller dialled"),
    Column::text("callee_device", "The first device that answered"),
    Column::text(
        "disposition",
        "ANSWERED, also by a service; otherwise that of the last attempt",
    ),
    Column::integer("answered", "Seconds since 1970; also by a service"),
    Column::integer("ended", "Seconds since 1970"),
    Column::integer("billsec", "Seconds from the first answer to the end"),
    Column::integer("records", "Its rows in cdr"),
    Column::integer(
        "reconnected",
        "1 if its parties were joined again after a server had failed",
    ),
    Column::text("call_outcome", "answered, missed, voicemail, abandoned or failed"),
    // None has the name of a column in a table that released queries may join with this one.
    Column::text("caller_user", "The calling user"),
    Column::text("answered_by", "The first user who answered, or else the number"),
    Column::text("spoke_last", "The same for the last"),
    Column::integer(
        "talk_seconds",
        "From the first answer of a party until the last has left",
    ),
    Column::text("last_queue", "The last queue that the call has entered"),
    Column::text("last_group", "The last ring group that it has reached"),
    Column::text("recording_ids", "JSON array of the recordings that were started"),
    Column::integer("is_emergency_call", "1 for a call to an emergency number"),
    Column::text("end_cause", "Such as hung up, cancelled, busy or unknown number"),
    Column::text("joined_into", "The call in which this one continues"),
];

/// A view follows those that it reads.
pub(in crate::service::sql) fn views() -> [Table; 2] {
    static CALLS: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
        let values = String::from_iter(
            CALL_COLUMNS[2..]
                .iter()
                .map(|column| format!(", a ->> '{}'", column.name)),
        );
        // SQLite passes a condition on `started` or `call_id` through a window to the nodes, but not through a group.
        format!(
            "SELECT started, call_id{values} FROM (SELECT started, call_id, iif(row_number() OVER call = 1, \
             call_account(json_group_array(json_array(node, is_open, part || '')) OVER call), NULL) AS a \
             FROM cdr_parts WINDOW call AS (PARTITION BY started, call_id)) WHERE a IS NOT NULL"
        )
    });
    let parts = [NODE, STARTED, CALL_ID, IS_OPEN, PART];
    [
        (
            "cdr_parts",
            "What cdr_calls is made of",
            &parts[..],
            include_str!("parts.sql"),
        ),
        (
            "cdr_calls",
            "Finished calls, each in one row",
            CALL_COLUMNS,
            CALLS.as_str(),
        ),
    ]
    .map(|(name, help, columns, select)| Table {
        role: ROLE,
        ..Table::new(name, help, columns, Source::View(select))
    })
}

/// A call record, in the order of `parts.sql`.
#[derive(Debug, Deserialize)]
struct Record {
    id: u64,
    is_origin: Option<u8>,
    started: u64,
    answered: Option<u64>,
    ended: Option<u64>,
    disposition: Option<String>,
    caller_number: Option<String>,
    caller_name: Option<String>,
    caller_device: Option<String>,
    dialled: Option<String>,
    callee_device: Option<String>,
    direction: Option<String>,
    trunk: Option<String>,
    is_repair: Option<u8>,
    outcome: Option<Outcome>,
}

impl Record {
    fn trunk(&self, direction: &str) -> Option<String> {
        self.trunk
            .clone()
            .filter(|_| self.direction.as_deref() == Some(direction))
    }

    fn estimate(&self, caller: Option<Party>) -> Estimate {
        let (trunk, ms) = (self.trunk("outbound"), |seconds: u64| seconds.saturating_mul(1_000));
        let callee = Party {
            device: self.callee_device.clone().unwrap_or_default(),
            trunk: trunk.clone().unwrap_or_default(),
            ..Party::default()
        };
        Estimate {
            caller: caller.map(|party| (party, self.dialled.clone().unwrap_or_default())),
            callee: Some(callee).filter(|callee| *callee != Party::default()),
            trunk,
            started_ms: ms(self.started),
            answered_ms: self.answered.map(ms),
            ended_ms: self.ended.map(ms),
            outcome: self.outcome,
        }
    }
}

/// What the nodes have stored of one call.
#[derive(Debug, Default)]
pub(in crate::service) struct Parts {
    pub(in crate::service) is_open: bool,
    merged: Account,
    /// The nodes with a whole part.
    whole: BTreeSet<String>,
    records: Vec<(String, Record)>,
}

impl Parts {
    /// Adds a row of `cdr_parts`. Call records stand in for a part that cannot be read.
    pub(in crate::service) fn add(&mut self, node: &str, is_open: bool, part: &str) {
        if part.starts_with('[') {
            self.records
                .extend(serde_json::from_str(part).map(|record| (node.to_owned(), record)));
        } else if let Ok(part) = serde_json::from_str::<Account>(part) {
            self.is_open |= is_open;
            self.whole.extend((part.is_whole() || is_open).then(|| node.to_owned()));
            self.merged.merge(part.at_node(node));
        }
    }

    pub(in crate::service) fn account(&self) -> Account {
        let (mut account, mut records) = (self.merged.clone(), Vec::from_iter(&self.records));
        records.sort_by_key(|(_, of)| (of.is_origin != Some(1), of.started, of.dialled.is_none(), of.id));
        let mut caller = records.first().map(|(_, first)| Party {
            number: first.caller_number.clone().unwrap_or_default(),
            name: first.caller_name.clone().unwrap_or_default(),
            device: first.caller_device.clone().unwrap_or_default(),
            trunk: (records.iter().find_map(|(_, of)| of.trunk("inbound"))).unwrap_or_default(),
            ..Party::default()
        });
        for (node, record) in records {
            let caller = caller.take();
            match self.whole.contains(node) {
                false => account.estimate(record.estimate(caller)),
                // The caller's own server has no part, or has not answered.
                true => account.estimate(Estimate {
                    caller: record.estimate(caller).caller,
                    started_ms: record.started.saturating_mul(1_000),
                    ..Estimate::default()
                }),
            }
        }
        account
    }

    /// Asterisk's word for the outcome.
    fn disposition(&self, account: &Account) -> &str {
        let last = self
            .records
            .iter()
            .map(|(_, of)| of)
            .max_by_key(|of| (of.is_origin, of.ended, of.id));
        match last
            .and_then(|last| last.disposition.as_deref())
            .filter(|word| *word != "ANSWERED")
        {
            _ if account.served_ms().is_some() => "ANSWERED",
            Some(word) => word,
            None if end_cause(account) == "busy" => "BUSY",
            None if account.outcome() == Outcome::Failed => "FAILED",
            None => "NO ANSWER",
        }
    }

    /// The columns of `cdr_calls`.
    fn row(&self, account: &Account) -> Value {
        let (speakers, (direction, trunk)) = (account.speakers(), account.direction());
        let caller = account.caller().map(|leg| leg.party.clone()).unwrap_or_default();
        let who = |leg: Option<&&Leg>| {
            let party = &leg?.party;
            [&party.user, &party.device, &party.number]
                .into_iter()
                .find(|name| !name.is_empty())
                .cloned()
        };
        let (answered, ended) = (account.served_ms().map(|ms| ms / 1_000), account.ended_ms() / 1_000);
        json!({
            "direction": direction,
            "trunk": present(trunk),
            "caller_number": present(&caller.number),
            "caller_name": present(&caller.name),
            "caller_device": present(&caller.device),
            "dialled": present(account.dialled()),
            "callee_device": speakers.iter().find_map(|leg| present(&leg.party.device)),
            "disposition": self.disposition(account),
            "answered": answered,
            "ended": ended,
            "billsec": answered.map_or(0, |answered| ended.saturating_sub(answered)),
            "records": self.records.len(),
            "reconnected": self.records.iter().any(|(_, of)| of.is_repair == Some(1)),
            "call_outcome": word(account.outcome()),
            "caller_user": present(&caller.user),
            "answered_by": who(speakers.first()),
            "spoke_last": who(speakers.last()),
            "talk_seconds": account.talk_seconds(account.ended_ms()),
            "last_queue": present(account.queue()),
            "last_group": present(account.group()),
            "recording_ids": Vec::from_iter(account.recordings()),
            "is_emergency_call": account.is_emergency(),
            "end_cause": end_cause(account),
            "joined_into": present(account.joined_into()),
        })
    }
}

/// Adds the function `call_account`, which takes a JSON array with `[node, is_open, part]` for each row of a call in
/// `cdr_parts`. It is `NULL` for a call in progress, and for channels without any party.
pub(in crate::service::sql) fn register(db: &Connection) -> rusqlite::Result<()> {
    let pure = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    db.create_scalar_function("call_account", 1, pure, |call| {
        let rows = serde_json::from_str::<Vec<(String, Value, Value)>>(&call.get::<String>(0)?);
        let mut parts = Parts::default();
        for (node, is_open, part) in rows.unwrap_or_default() {
            parts.add(&node, is_open == 1, part.as_str().unwrap_or_default());
        }
        let account = parts.account();
        Ok((!parts.is_open && account.leg_count() > 0).then(|| parts.row(&account).to_string()))
    })
}

/// Adds this node's facts, oldest first, to its parts.
pub(super) fn store<'a>(db: &Connection, facts: impl IntoIterator<Item = &'a Fact>) -> StoreResult<()> {
    let mut calls = BTreeMap::<&str, Vec<&Fact>>::new();
    facts
        .into_iter()
        .for_each(|fact| calls.entry(&fact.call).or_default().push(fact));
    let mut find = db.prepare_cached("SELECT id, started, part FROM cdr_accounts WHERE call_id = ? ORDER BY id")?;
    let mut insert = db.prepare_cached(&format!(
        "INSERT OR REPLACE INTO cdr_accounts SELECT {CALL_STARTED}, ?3, call_id{} \
         FROM (SELECT ?1 AS call_id, ?2 AS started)",
        ", ?".repeat(ACCOUNT_COLUMNS.len() - 4)
    ))?;
    for (call, facts) in calls {
        let read =
            |row: &rusqlite::Row<'_>| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?, row.get::<_, String>(2)?));
        let stored = find.query_row([call], read).optional()?;
        // A damaged part is begun again, and then is not whole.
        let part = stored.as_ref().and_then(|(.., part)| serde_json::from_str(part).ok());
        let mut account: Account = part.unwrap_or_default();
        facts.iter().for_each(|fact| account.add("", fact));
        let is_open = facts
            .last()
            .is_some_and(|last| !matches!(last.kind, Kind::Ended | Kind::Merged));
        let (summary, mut part) = (Parts::default().row(&account), json!(account));
        omit_defaults(&mut part);
        let started = stored
            .as_ref()
            .map_or((facts[0].at_ms / 1_000) as i64, |(_, started, _)| *started);
        let leading = row![call, started, stored.map(|(id, ..)| id), is_open, account.is_whole()];
        let searched = ACCOUNT_COLUMNS[6..ACCOUNT_COLUMNS.len() - 1]
            .iter()
            .map(|column| &summary[column.name]);
        let part = Value::from(part.to_string());
        insert.execute(params_from_iter(
            leading.iter().chain(searched).chain([&part]).map(to_sql),
        ))?;
    }
    Ok(())
}

/// Shortens a part, whose absent fields are read as their defaults.
fn omit_defaults(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(omit_defaults),
        Value::Object(fields) => fields.retain(|_, field| {
            omit_defaults(field);
            !(field.is_null() || *field == false || *field == "" || field.as_array().is_some_and(Vec::is_empty))
        }),
        _ => {}
    }
}
