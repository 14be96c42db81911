//! Fields that hold the time at which something ends. A client may give a duration, which its node turns into a time.

use std::time::{Duration, SystemTime};

use super::RecordCommand;
use super::schema::to_json;

const LONGEST: Duration = Duration::from_secs(366 * 86_400);

fn duration(text: &str) -> Option<Duration> {
    humantime::parse_duration(text).ok().filter(|span| *span <= LONGEST)
}

pub(crate) fn rule(text: &str) -> Result<(), String> {
    let valid = duration(text).is_some() || humantime::parse_rfc3339(text).is_ok();
    valid
        .then_some(())
        .ok_or_else(|| "use a duration of up to a year, such as 2h, or a time such as 2030-01-31T18:00:00Z".to_owned())
}

/// The time in a stored field.
pub(crate) fn time(text: &Option<String>) -> Option<SystemTime> {
    humantime::parse_rfc3339(text.as_deref()?).ok()
}

pub(crate) fn text(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string()
}

impl RecordCommand {
    /// Turns the durations in its deadline fields into times.
    pub fn resolve_deadlines(&mut self, now: SystemTime) {
        for field in self.schema.fields.iter().filter(|field| field.is_deadline) {
            let mut body = self.body().unwrap_or_default();
            if let Some(span) = body.get(field.name).and_then(|value| duration(value.as_str()?)) {
                body.insert(field.name.to_owned(), text(now + span).into());
                self.json = Some(to_json(&body));
            }
        }
    }
}
