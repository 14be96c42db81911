//! The record of a schedule.

use serde::{Deserialize, Serialize};

use super::Switch;
use crate::call::hours::Calendar;
use crate::call::{Check, Destination, Entry, Objection, Reach};
use crate::ids::Number;
use crate::kinds::FieldType::{List, Text};
use crate::kinds::{Access, Field, Input, InvalidField, Kind, SetBy, rules};

/// Opening hours that choose between two destinations.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Schedule {
    /// The [`Destination`] while it is open.
    pub open_to: String,
    /// The [`Destination`] while it is closed; `None`: the stock announcement.
    pub closed_to: Option<String>,
    /// Its numbers.
    pub number: Vec<String>,
    /// Opening hours such as `mon-fri/09:00-17:00`; empty: always open.
    pub hours: Vec<String>,
    /// Days on which it is closed: `2030-04-19`, or `12-25` for every year.
    pub holiday: Vec<String>,
    /// The IANA time zone of all its times.
    pub time_zone: Option<String>,
    /// The night switch: `open` or `closed`, optionally followed by `until 2030-04-19 08:00`.
    pub switch: Option<String>,
}

impl Schedule {
    pub(super) fn calendar(&self) -> Calendar<'_> {
        Calendar {
            hours: &self.hours,
            holidays: &self.holiday,
            time_zone: &self.time_zone,
        }
    }
}

impl Kind for Schedule {
    const NAME: &'static str = "schedule";
    const HELP: &'static str = "Opening hours, holidays and their night switches";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new(
            "open_to",
            Text,
            8,
            "Destination while it is open, such as 1001 or menu:main",
        )
        .labelled("When open")
        .input(Input::Destination)
        .required(),
        Field::new(
            "closed_to",
            Text,
            8,
            "Destination while it is closed (default: an announcement)",
        )
        .labelled("When closed")
        .input(Input::Destination),
        Field::new(
            "number",
            List,
            8,
            "Number of the schedule, which also follows the night switch code",
        )
        .labelled("Numbers"),
        Field::new(
            "hours",
            List,
            8,
            "Opening hours, such as mon-fri/09:00-17:00 (default: always open)",
        )
        .labelled("Opening hours")
        .input(Input::Hours),
        Field::new(
            "holiday",
            List,
            8,
            "Day on which it is closed: 2030-04-19, 12-25 for every year, or 12-24..01-02",
        )
        .labelled("Holidays")
        .input(Input::Day),
        Field::new(
            "time_zone",
            Text,
            8,
            "Time zone of all its times, such as Europe/Berlin",
        )
        .input(Input::TimeZone),
        Field::new(
            "switch",
            Text,
            8,
            "Night switch: open, closed, or either followed by `until 2030-04-19 08:00`",
        )
        .labelled("Night switch")
        .advanced()
        .set_by(SetBy::Use),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"closed_to":"mailbox:example","holiday":["12-25"],"hours":["mon-fri/09:00-17:00"],"number":["800"],"#,
        r#""open_to":"example","switch":"closed","time_zone":"America/New_York"}"#
    );
    const NODE_WRITABLE: bool = true;
    const ENTRY: Option<Entry> = Some(Entry {
        reach: Reach::Relay,
        feature: None,
        plan: super::plan,
    });

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("open_to", &self.open_to, Destination::check)?;
        rules::optional("closed_to", &self.closed_to, Destination::check)?;
        rules::list("number", &self.number, 100, rules::number)?;
        self.calendar().validate()?;
        rules::optional("switch", &self.switch, |text| match Switch::parse(text) {
            None => Err("write open, closed, or for example `closed until 2030-04-19 08:00`".to_owned()),
            Some(Switch { until: Some(_), .. }) if self.time_zone.is_none() => Err("a time needs time_zone".to_owned()),
            Some(_) => Ok(()),
        })
    }

    fn numbers(&self) -> Vec<Number> {
        rules::stored_numbers(&self.number)
    }

    fn destinations(&self) -> Vec<Destination> {
        [&self.open_to]
            .into_iter()
            .chain(&self.closed_to)
            .map(|text| Destination::parse(text))
            .collect()
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        let before: Self = check.before.record_or_default(&check.record.id)?;
        let now = self.time_zone.as_deref().and_then(check.clock);
        let has_passed = self.switch.is_some() && self.switch != before.switch && self.forced(now).is_none();
        let passed = has_passed.then(|| "the time of its switch has passed: give a later one".to_owned());
        Ok(self.calendar().objection(check.clock).or(passed))
    }
}
