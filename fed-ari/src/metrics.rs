//! Writes metrics in the OpenMetrics text format. `prometheus-client` has no summaries, which two of ours are.

use std::fmt::{Display, Write};

/// One family of metrics with its samples.
#[must_use]
pub struct Metric {
    name: &'static str,
    suffix: &'static str,
    text: String,
}

impl Metric {
    fn new(kind: &str, suffix: &'static str, name: &'static str, help: &str) -> Self {
        let text = format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        Self { name, suffix, text }
    }

    /// Its samples are named `NAME_total`.
    pub fn counter(name: &'static str, help: &str) -> Self {
        Self::new("counter", "_total", name, help)
    }

    /// Its samples have its name.
    pub fn gauge(name: &'static str, help: &str) -> Self {
        Self::new("gauge", "", name, help)
    }

    /// The text with one sample.
    #[must_use]
    pub fn of(self, value: impl Display) -> String {
        format!("{}{}{} {value}\n", self.text, self.name, self.suffix)
    }

    /// The text with one sample for each value of a label. Those are ids, which need no escapes.
    #[must_use]
    pub fn by(mut self, label: &str, samples: impl IntoIterator<Item = (impl Display, impl Display)>) -> String {
        for (id, value) in samples {
            let _ = writeln!(self.text, "{}{}{{{label}=\"{id}\"}} {value}", self.name, self.suffix);
        }
        self.text
    }

    /// The text of a summary with a sum and a count for each value of a label.
    pub(crate) fn summary<'a>(
        name: &'static str,
        help: &str,
        label: &str,
        samples: impl Iterator<Item = (&'a String, (f64, u64))>,
    ) -> String {
        let mut text = Self::new("summary", "", name, help).text;
        for (id, (sum, count)) in samples {
            let _ = writeln!(
                text,
                "{name}_sum{{{label}=\"{id}\"}} {sum}\n{name}_count{{{label}=\"{id}\"}} {count}"
            );
        }
        text
    }
}
