//! Checks the call records of the calls that kept their two parties.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use fed_tests::lab::all_objects;

use crate::action::Party;
use crate::check::{Failure, Promise, expect, within_deadline};
use crate::model::LineId;
use crate::play::Run;

/// Records have whole seconds, and a call may have several.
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

/// The records with one call id, at the server where the call began.
#[derive(Debug, Default)]
struct Recorded {
    /// The channel, the dialled number and the start of each.
    origins: Vec<(String, String, f64)>,
    billsec: f64,
}

impl Run<'_> {
    pub(crate) fn check_records(&self, plain: &BTreeSet<LineId>) -> Result<(), Failure> {
        let calls = plain.iter().filter_map(|id| self.placed.get(id));
        let calls = Vec::from_iter(calls.filter_map(|call| Some((call, call.talked?.as_secs_f64()))));
        let Some((first, _)) = calls.first().filter(|_| !self.office.is_control()) else {
            return Ok(());
        };
        within_deadline(Duration::ZERO, || {
            let recorded = self.recorded(first.started - TOLERANCE_S);
            let recorded = recorded.map_err(|why| Failure::new(Promise::Records, format!("{why:#}")))?;
            calls.iter().try_for_each(|(call, talked)| {
                let channel = match call.caller {
                    Party::Outsider => format!("PJSIP/fed-line-{}-", self.office.id("")),
                    caller => format!("PJSIP/{}-", self.office.id(caller)),
                };
                let is_origin = |(name, dialled, started): &(String, String, f64)| {
                    name.starts_with(&channel)
                        && *dialled == call.dialled
                        && (started - call.started).abs() < TOLERANCE_S
                };
                let found = recorded.values().filter(|of| of.origins.iter().any(is_origin));
                let seconds = Vec::from_iter(found.map(|of| of.billsec));
                let holds = seconds.iter().any(|seconds| (seconds - talked).abs() < TOLERANCE_S);
                expect(holds, Promise::Records, || {
                    format!(
                        "{} talked to {} for {talked:.1} s, but the records have {seconds:?}",
                        call.caller, call.dialled
                    )
                })
            })
        })
    }

    fn recorded(&self, since: f64) -> Result<BTreeMap<String, Recorded>> {
        let query = format!(
            "SELECT call_id, channel, dialled, started, billsec FROM cdr \
             WHERE started >= {since:.0} AND is_origin AND disposition = 'ANSWERED'"
        );
        let (rows, mut calls) = (
            self.office.host(0).node()?.json(&["sql", &query])?,
            BTreeMap::<_, Recorded>::new(),
        );
        for row in all_objects(&rows["rows"]) {
            let text = |column: usize| row[column].as_str().unwrap_or_default().to_owned();
            let call = calls.entry(text(0)).or_default();
            call.origins
                .push((text(1), text(2), row[3].as_f64().unwrap_or_default()));
            call.billsec += row[4].as_f64().unwrap_or_default();
        }
        Ok(calls)
    }
}
