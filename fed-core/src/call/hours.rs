//! Opening hours and holidays.

use std::collections::BTreeSet;

use crate::kinds::{InvalidField, rules};

/// Returns the time in an IANA time zone, or `None` if the zone is unknown.
pub type Clock = fn(&str) -> Option<LocalTime>;

const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const DAY: u16 = 24 * 60;

/// A date and time on the wall clock of some time zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalTime {
    date: (u16, u16, u16),
    weekday: usize,
    minute: u16,
}

impl LocalTime {
    /// From (year, month, day), the days since Monday and the minutes since midnight.
    #[must_use]
    pub fn new(date: (u16, u16, u16), weekday: u8, minute: u16) -> Self {
        Self {
            date,
            weekday: weekday.into(),
            minute,
        }
    }

    fn tomorrow(self) -> Self {
        let date = match self.date {
            (year, month, day) if day < days_in(Some(year), month) => (year, month, day + 1),
            (year, 12, _) => (year + 1, 1, 1),
            (year, month, _) => (year, month + 1, 1),
        };
        let weekday = (self.weekday + 1) % 7;
        Self { date, weekday, ..self }
    }
}

/// A minute on the wall clock, written `2030-04-19 08:00`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment((u16, u16, u16), u16);

impl Moment {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (date, time) = text.split_once([' ', 'T'])?;
        let Holiday(year, month, day) = Holiday::parse(date)?;
        Some(Self((year?, month, day), minute(time).filter(|minute| *minute < DAY)?))
    }

    /// The next time after `now` that the clock shows `HHMM`.
    pub(crate) fn next(now: LocalTime, keys: &str) -> Option<Self> {
        let at = minute(&format!("{}:{}", keys.get(..2)?, keys.get(2..)?)).filter(|minute| *minute < DAY)?;
        Some(Self(if at > now.minute { now } else { now.tomorrow() }.date, at))
    }

    pub(crate) fn has_come(self, now: LocalTime) -> bool {
        self <= Self(now.date, now.minute)
    }
}

impl std::fmt::Display for Moment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self((year, month, day), minute) = self;
        write!(f, "{year:04}-{month:02}-{day:02} {:02}:{:02}", minute / 60, minute % 60)
    }
}

/// The fields `hours`, `holiday` and `time_zone` of a record.
pub(crate) struct Calendar<'a> {
    pub(crate) hours: &'a [String],
    pub(crate) holidays: &'a [String],
    pub(crate) time_zone: &'a Option<String>,
}

impl Calendar<'_> {
    pub(crate) fn closes(&self) -> bool {
        !(self.hours.is_empty() && self.holidays.is_empty())
    }

    /// True if the time is unknown.
    pub(crate) fn is_open(&self, now: Option<LocalTime>) -> bool {
        let Some(now) = now else { return true };
        let mut hours = self.hours.iter().filter_map(|text| Hours::parse(text));
        let mut holidays = self.holidays.iter().filter_map(|text| Holiday::parse(text));
        (self.hours.is_empty() || hours.any(|hours| hours.contains(now))) && !holidays.any(|day| day.contains(now))
    }

    /// The first minute after `now` at which a closed calendar is open. `None` if it stays closed for a year.
    pub(crate) fn next_opening(&self, now: LocalTime) -> Option<Moment> {
        let openings = self.hours.iter().filter_map(|text| Some(Hours::parse(text)?.opens));
        // A holiday ends at midnight.
        let minutes = BTreeSet::from_iter(openings.chain([0]));
        let days = std::iter::successors(Some(now), |day| Some(day.tomorrow())).take(367);
        days.flat_map(|day| minutes.iter().map(move |&minute| LocalTime { minute, ..day }))
            .find(|time| !Moment(time.date, time.minute).has_come(now) && self.is_open(Some(*time)))
            .map(|time| Moment(time.date, time.minute))
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidField> {
        let require = |valid: bool, rule: &str| valid.then_some(()).ok_or_else(|| rule.to_owned());
        rules::list("hours", self.hours, 50, |text| {
            require(
                Hours::parse(text).is_some(),
                "write mon-fri/09:00-17:00 or sat/00:00-24:00",
            )
        })?;
        rules::list("holiday", self.holidays, 200, |text| {
            require(
                Holiday::parse(text).is_some(),
                "write a date as 2030-04-19 or 12-25, or a range of up to 200 days as 12-24..01-02",
            )
        })?;
        rules::optional("time_zone", self.time_zone, |name| {
            let valid = name.len() <= 64 && name.chars().all(|c| c.is_ascii_alphanumeric() || "/_+-".contains(c));
            require(valid, "use a name such as Europe/Berlin")
        })?;
        require(
            !self.closes() || self.time_zone.is_some(),
            "hours and holidays need one, such as Europe/Berlin",
        )
        .map_err(|why| InvalidField::new("time_zone", why))
    }

    pub(crate) fn objection(&self, clock: Clock) -> Option<String> {
        let zone = self.time_zone.as_deref().filter(|zone| clock(zone).is_none())?;
        Some(format!(
            "unknown time zone {zone}: use a name such as Europe/Berlin, and install tzdata"
        ))
    }
}

/// 0 for a month that does not exist. Without a year, February has 29 days.
fn days_in(year: Option<u16>, month: u16) -> u16 {
    let february = 28 + u16::from(year.is_none_or(|year| year.is_multiple_of(4)));
    let lengths = [0, 31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    lengths.get(usize::from(month)).copied().unwrap_or(0)
}

/// The minutes since midnight of `HH:MM`.
fn minute(time: &str) -> Option<u16> {
    let (hour, minute) = time.split_once(':')?;
    Some(digits(hour, 2).or(digits(hour, 1))? * 60 + digits(minute, 2).filter(|minute| *minute < 60)?)
}

fn digits(text: &str, count: usize) -> Option<u16> {
    text.parse()
        .ok()
        .filter(|_| text.len() == count && !text.starts_with('+'))
}

/// `mon-fri/09:00-17:00`. A period that ends before it starts continues on the next day.
struct Hours {
    first: usize,
    last: usize,
    opens: u16,
    closes: u16,
}

impl Hours {
    fn parse(text: &str) -> Option<Self> {
        let day = |name: &str| DAYS.iter().position(|day| day.eq_ignore_ascii_case(name));
        let (days, times) = text.split_once('/')?;
        let ((first, last), (opens, closes)) = (days.split_once('-').unwrap_or((days, days)), times.split_once('-')?);
        let hours = Self {
            first: day(first)?,
            last: day(last)?,
            opens: minute(opens)?,
            closes: minute(closes)?,
        };
        (hours.opens < DAY && hours.closes <= DAY && hours.opens != hours.closes).then_some(hours)
    }

    fn contains(&self, time: LocalTime) -> bool {
        let opens_on = |weekday: usize| (weekday + 7 - self.first) % 7 <= (self.last + 7 - self.first) % 7;
        let overnight = self.closes < self.opens;
        (opens_on(time.weekday) && time.minute >= self.opens && (overnight || time.minute < self.closes))
            || (overnight && opens_on(time.weekday + 6) && time.minute < self.closes)
    }
}

/// `2030-04-19`, or `12-25` for every year.
struct Holiday(Option<u16>, u16, u16);

impl Holiday {
    fn parse(text: &str) -> Option<Self> {
        let (year, month, day) = match text.split('-').collect::<Vec<_>>()[..] {
            [month, day] => (None, digits(month, 2)?, digits(day, 2)?),
            [year, month, day] => (Some(digits(year, 4)?), digits(month, 2)?, digits(day, 2)?),
            _ => return None,
        };
        (1..=days_in(year, month))
            .contains(&day)
            .then_some(Self(year, month, day))
    }

    fn contains(&self, time: LocalTime) -> bool {
        time.date == (self.0.unwrap_or(time.date.0), self.1, self.2)
    }
}
