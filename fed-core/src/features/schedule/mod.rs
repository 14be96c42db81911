//! Schedules, and the night switch that overrides their hours.

mod record;

pub use record::Schedule;

use super::codes::{self, Code};
use super::{AtEdges, Declaration, Permission};
use crate::call::hours::Moment;
use crate::call::service::Service;
use crate::call::{Clock, Decided, Destination, Follows, LocalTime, Planner};
use crate::command::Expect;
use crate::ids::Number;
use crate::kinds::{Kind, RecordCommand, RecordRef, Schema};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::presence::Lamp;
use crate::records::Record;
use crate::route::Cause;

pub(crate) const PERMISSION: Permission = Permission::new("night-switch", 8);

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<Schedule>(AtEdges::All)])
    .with_permissions(&[PERMISSION])
    .with_codes(
        &[Code::new("night-switch", "*28", Service::NightSwitch, Some(PERMISSION))
            .with_number()
            .since(8)
            .planned_by(toggle)],
    );

#[derive(Clone, Copy)]
struct Switch {
    open: bool,
    until: Option<Moment>,
}

impl Switch {
    fn parse(text: &str) -> Option<Self> {
        let (state, until) = match text.split_once(" until ") {
            Some((state, until)) => (state, Some(Moment::parse(until)?)),
            None => (text, None),
        };
        ["open", "closed"].contains(&state).then_some(Self {
            open: state == "open",
            until,
        })
    }

    fn text(self) -> String {
        let until = self.until.map(|until| format!(" until {until}")).unwrap_or_default();
        format!("{}{until}", if self.open { "open" } else { "closed" })
    }
}

impl Schedule {
    /// The switch, unless its time has come.
    fn forced(&self, now: Option<LocalTime>) -> Option<Switch> {
        let switch = Switch::parse(self.switch.as_deref()?)?;
        let has_ended = switch.until.zip(now).is_some_and(|(until, now)| until.has_come(now));
        (!has_ended).then_some(switch)
    }

    pub(crate) fn is_open(&self, now: Option<LocalTime>) -> bool {
        self.forced(now)
            .map_or_else(|| self.calendar().is_open(now), |switch| switch.open)
    }

    /// The schedule with this number or, without a number, the only one.
    fn numbered(view: &MapView<'_>, number: &str) -> Result<Option<(String, Record<Self>)>, StoreError> {
        if number.is_empty() {
            let is_alone = view.record_count(Schema::of::<Self>())? == 1;
            return Ok(if is_alone { view.records()?.pop() } else { None });
        }
        match view.record_of_number(&Number::stored(number.to_owned()))? {
            Some(RecordRef { kind: Self::NAME, id }) => Ok(view.record(&id)?.map(|record| (id, record))),
            _ => Ok(None),
        }
    }

    /// The change that the night switch code makes, and whether the schedule is open afterwards. `keys` follow the
    /// code: the schedule's number, and optionally `*HHMM`. `None` if they name no schedule or no time.
    ///
    /// A schedule that follows its hours is forced into the other state, and a forced one follows its hours again.
    /// Without a time, one that is opened early follows its hours from their next opening, and so closes with them.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn toggle(view: &MapView<'_>, keys: &str, clock: Clock) -> Result<Option<(RecordCommand, bool)>, StoreError> {
        let (number, time) = split_time(keys);
        let Some((
            id,
            Record {
                mut value, modified, ..
            },
        )) = Self::numbered(view, number)?
        else {
            return Ok(None);
        };
        let now = value.time_zone.as_deref().and_then(clock);
        let until = time.zip(now).and_then(|(time, now)| Moment::next(now, time));
        let (by_hours, is_open) = (value.calendar().is_open(now), value.is_open(now));
        value.switch = match (time, until) {
            (Some(_), None) => return Ok(None),
            (None, _) if is_open != by_hours => None,
            (None, _) if !is_open => {
                let until = now.and_then(|now| value.calendar().next_opening(now));
                Some(Switch { open: true, until }.text())
            }
            _ => Some(Switch { open: !is_open, until }.text()),
        };
        let put = RecordCommand::put(&id, &value, Expect::Revision(modified));
        Ok(put.ok().map(|put| (put, !is_open)))
    }

    /// The lamp of a night switch code: in use while the schedule is closed. `None` for any other name.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn lamp(view: &MapView<'_>, name: &str, clock: Clock) -> Result<Option<Lamp>, StoreError> {
        let Some((_, keys)) = Code::parse(view, name)?.filter(|(code, _)| code.service == Service::NightSwitch) else {
            return Ok(None);
        };
        Ok(
            Self::numbered(view, split_time(keys).0)?.map(|(_, Record { value, .. })| {
                match value.is_open(value.time_zone.as_deref().and_then(clock)) {
                    true => Lamp::Idle,
                    false => Lamp::InUse,
                }
            }),
        )
    }

    /// Whether the command changes nothing but the switch of an existing schedule.
    pub(crate) fn only_switches(view: &MapView<'_>, put: &RecordCommand) -> Result<bool, StoreError> {
        let (Some(after), Some(before)) = (put.value::<Self>(), view.record::<Self>(&put.record.id)?) else {
            return Ok(false);
        };
        let switch = before.value.switch.clone();
        Ok(put.expect == Expect::Revision(before.modified) && before.value == Self { switch, ..after })
    }
}

fn split_time(keys: &str) -> (&str, Option<&str>) {
    let timed = keys.rsplit_once('*').filter(|(_, time)| time.len() == 4);
    timed.map_or((keys, None), |(number, time)| (number, Some(time)))
}

fn plan(planner: &mut Planner<'_>, record: &RecordRef, _: &str, follows: Follows) -> Decided {
    let schedule: Schedule = planner.view.record_or_default(&record.id)?;
    let now = schedule
        .time_zone
        .as_deref()
        .and_then(|zone| planner.call.local_time(zone));
    let (state, to) = match schedule.is_open(now) {
        true => ("open", Some(&schedule.open_to)),
        false => ("closed", schedule.closed_to.as_ref()),
    };
    let to = to.map_or(Destination::Closed, |text| Destination::parse(text));
    let state = schedule
        .forced(now)
        .map_or(state.to_owned(), |switch| format!("switched {}", switch.text()));
    planner.explain(format!("{record} is {state}: the call goes to {to}"));
    planner.send(&to, schedule.number.first().cloned().map(Number::stored), follows)
}

/// The steps of the night switch code.
pub(crate) fn toggle(planner: &mut Planner<'_>, code: &Code, keys: &str, follows: Follows) -> Decided {
    if Schedule::numbered(planner.view, split_time(keys).0)?.is_none() {
        planner.explain("the code is not followed by the number of a schedule".to_owned());
        return Ok(Err(Cause::UnknownUser));
    }
    codes::plan(planner, code, keys, follows)
}
