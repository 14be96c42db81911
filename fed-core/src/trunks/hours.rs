//! Opening hours and holidays.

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
}

fn digits(text: &str, count: usize) -> Option<u16> {
    text.parse()
        .ok()
        .filter(|_| text.len() == count && !text.starts_with('+'))
}

/// `mon-fri/09:00-17:00`. A period that ends before it starts continues on the next day.
pub(crate) struct Hours {
    first: usize,
    last: usize,
    opens: u16,
    closes: u16,
}

impl Hours {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let day = |name: &str| DAYS.iter().position(|day| day.eq_ignore_ascii_case(name));
        let minute = |time: &str| {
            let (hour, minute) = time.split_once(':')?;
            Some(digits(hour, 2).or(digits(hour, 1))? * 60 + digits(minute, 2).filter(|minute| *minute < 60)?)
        };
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

    pub(super) fn contains(&self, time: LocalTime) -> bool {
        let opens_on = |weekday: usize| (weekday + 7 - self.first) % 7 <= (self.last + 7 - self.first) % 7;
        let overnight = self.closes < self.opens;
        (opens_on(time.weekday) && time.minute >= self.opens && (overnight || time.minute < self.closes))
            || (overnight && opens_on(time.weekday + 6) && time.minute < self.closes)
    }
}

/// `2030-04-19`, or `12-25` for every year.
pub(crate) struct Holiday(Option<u16>, u16, u16);

impl Holiday {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (year, month, day) = match text.split('-').collect::<Vec<_>>()[..] {
            [month, day] => (None, digits(month, 2)?, digits(day, 2)?),
            [year, month, day] => (Some(digits(year, 4)?), digits(month, 2)?, digits(day, 2)?),
            _ => return None,
        };
        let february = 28 + u16::from(year.is_none_or(|year| year.is_multiple_of(4)));
        let lengths = [0, 31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
        (1..=*lengths.get(usize::from(month))?)
            .contains(&day)
            .then_some(Self(year, month, day))
    }

    pub(super) fn contains(&self, time: LocalTime) -> bool {
        time.date == (self.0.unwrap_or(time.date.0), self.1, self.2)
    }
}
