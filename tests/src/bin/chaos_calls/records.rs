//! Checks the rows of `cdr_calls`: one for each call, like its last event, and with the time that its caller has talked.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::action::{Party, Target};
use crate::check::{Failure, Promise, expect, within_deadline};
use crate::model::LineId;
use crate::play::Run;

/// Records have whole seconds.
const TOLERANCE_S: f64 = 2.0;

/// A call as its caller timed it.
pub(crate) struct Placed {
    caller: Party,
    dialled: String,
    /// Seconds since 1970.
    started: f64,
    answered: Option<Instant>,
    talked: Option<Duration>,
}

impl Placed {
    pub(crate) fn now(caller: Party, dialled: &str) -> Self {
        Self {
            caller,
            dialled: dialled.to_owned(),
            started: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64(),
            answered: None,
            talked: None,
        }
    }

    pub(crate) fn answer(&mut self) {
        self.answered.get_or_insert_with(Instant::now);
    }

    pub(crate) fn end(&mut self) {
        self.talked = self.talked.or(self.answered.map(|at| at.elapsed()));
    }
}

/// A row of `cdr_calls`.
#[derive(Debug, Deserialize)]
struct Recorded {
    started: f64,
    caller: String,
    dialled: Option<String>,
    billsec: f64,
    id: String,
    /// As a JSON array.
    account: String,
}

impl Run<'_> {
    pub(crate) fn check_records(&self, plain: &BTreeSet<LineId>) -> Result<(), Failure> {
        let Some(first) = self.placed.values().next().filter(|_| self.office.has_records) else {
            return Ok(());
        };
        within_deadline(Duration::ZERO, || {
            let recorded = self.recorded(first.started.floor());
            let mut rows = recorded.map_err(|why| Failure::new(Promise::Records, format!("{why:#}")))?;
            expect(rows.len() <= self.placed.len(), Promise::Records, || {
                format!("{} calls have more records: {rows:?}", self.placed.len())
            })?;
            let calls = plain.iter().filter_map(|id| self.placed.get(id));
            for (call, talked) in calls.filter_map(|call| Some((call, call.talked?.as_secs_f64()))) {
                let found = rows.iter().position(|row| {
                    row.caller == self.office.number(Target::Person(call.caller))
                        && row.dialled.as_ref() == Some(&call.dialled)
                        && (row.started - call.started).abs() < TOLERANCE_S
                        && (row.billsec - talked).abs() < TOLERANCE_S
                });
                let (caller, dialled, started) = (call.caller, &call.dialled, call.started);
                let seen =
                    || format!("{caller} called {dialled} at {started:.1} for {talked:.1} s; recorded: {rows:?}");
                rows.remove(found.ok_or_else(|| Failure::new(Promise::Records, seen()))?);
            }
            Ok(())
        })
    }

    /// Checks that each call that was placed since a time has one row, which tells what its last event did.
    pub(crate) fn check_history(&self, since: u64) -> Result<(), Failure> {
        let Some(stream) = self.stream.as_ref().filter(|_| self.office.has_records) else {
            return Ok(());
        };
        within_deadline(Duration::ZERO, || {
            let failed = |why: anyhow::Error| Failure::new(Promise::Records, format!("{why:#}"));
            let (rows, placed) = (self.recorded(since as f64).map_err(failed)?, self.placed.len());
            expect(rows.len() == placed, Promise::Records, || {
                format!("{placed} calls have the rows {rows:?}")
            })?;
            for row in rows {
                let ended = stream.ended.get(&row.id).unwrap_or(&Value::Null);
                let account = &ended["account"];
                let who = |field: &str| {
                    let names = ["user", "device", "number"].map(|name| &account[field][name]);
                    names.into_iter().find(|name| **name != "").cloned()
                };
                let told = json!([
                    ended["outcome"],
                    account["direction"],
                    account["end_cause"],
                    who("answered_by"),
                    who("spoke_last"),
                    account["talk_seconds"],
                ]);
                let stored: Value = serde_json::from_str(&row.account).unwrap_or_default();
                expect(stored == told, Promise::Records, || {
                    format!("the row {row:?} is not {told}")
                })?;
            }
            Ok(())
        })
    }

    /// Checks that every recording since a time has been collected, and that no call has two.
    pub(crate) fn check_recordings(&self, since: u64) -> Result<(), Failure> {
        let (office, failed) = (self.office.id(""), |why: anyhow::Error| {
            Failure::new(Promise::Records, format!("{why:#}"))
        });
        within_deadline(Duration::ZERO, || {
            (0..self.office.servers()).try_for_each(|server| {
                let (_, spooled) = self
                    .office
                    .host(server)
                    .asterisk
                    .ari("GET", "/recordings/stored")
                    .map_err(failed)?;
                expect(!spooled.contains(&format!("~{office}~")), Promise::NothingLeft, || {
                    format!("in the spool: {spooled}")
                })
            })
        })?;
        // The recording of a call that was joined into another can have the id of either.
        let query = format!(
            "SELECT call_id, group_concat(id || ' ' || subject || ' ' || seconds) FROM recordings r \
             WHERE policy = '{office}' AND started > {since} GROUP BY 1 HAVING count(*) > 1 + \
             (SELECT count(DISTINCT detail) FROM call_events e WHERE e.started > {since} - 1 AND e.call_id = r.call_id \
             AND event = 'joined' AND detail NOT IN (SELECT call_id FROM recordings WHERE started > {since}))"
        );
        let reply = self
            .office
            .host(0)
            .node()
            .and_then(|node| node.json(&["sql", &query]))
            .map_err(failed)?;
        expect(reply["rows"][0].is_null(), Promise::Records, || {
            format!("calls with several recordings: {}", reply["rows"])
        })
    }

    fn recorded(&self, since: f64) -> Result<Vec<Recorded>> {
        let callers = Party::ALL.map(|party| format!("'{}'", self.office.number(Target::Person(party))));
        let query = format!(
            "SELECT started, caller_number, dialled, billsec, call_id, \
             json_array(call_outcome, direction, end_cause, answered_by, spoke_last, talk_seconds) FROM cdr_calls \
             WHERE started >= {since:.0} AND caller_number IN ({}) ORDER BY 1",
            callers.join(", ")
        );
        let mut reply = self.office.host(0).node()?.json(&["sql", &query])?;
        Ok(serde_json::from_value(reply["rows"].take())?)
    }
}
