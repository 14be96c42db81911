//! Formats the findings as text and JSON.

use fed_node_base::config::is_simulated;
use fed_node_base::{Exit, Failure, Outcome};
use serde::Serialize;

use super::{CHECKS, Check, Facts, Grade, Subject, skipped};

/// All findings.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The worst of them.
    pub worst: Grade,
    /// Each, in the order of the checks.
    pub checks: Vec<Row>,
}

/// One finding.
#[derive(Debug, Serialize)]
pub struct Row {
    /// What was looked at.
    pub check: &'static str,
    /// How good or bad it is.
    pub grade: Grade,
    /// What was seen.
    pub seen: String,
    /// Why it matters.
    pub why: &'static str,
    /// The command that mends it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub mend: String,
}

impl Report {
    /// Judges the facts.
    #[must_use]
    pub fn of(facts: &Facts) -> Self {
        let judged = |check: &Check| {
            let found = match &facts.elsewhere {
                Some(_) if check.on == Subject::Host && is_simulated() => skipped("this server is simulated"),
                Some(node) if check.on == Subject::Host => {
                    skipped(format!("{node} does not run on this host: run fed-node doctor there"))
                }
                _ => (check.judge)(facts),
            };
            Row {
                check: check.name,
                grade: found.grade,
                seen: found.seen,
                why: check.why,
                mend: found.mend,
            }
        };
        let checks: Vec<Row> = CHECKS.iter().copied().flatten().map(judged).collect();
        let worst = checks.iter().map(|row| row.grade).max().unwrap_or(Grade::Ok);
        Self { worst, checks }
    }

    fn count(&self, grade: Grade) -> usize {
        self.checks.iter().filter(|row| row.grade == grade).count()
    }

    /// The exit code by the worst finding.
    ///
    /// # Errors
    /// When something should be mended, or is broken.
    pub fn outcome(&self) -> Outcome {
        let (broken, warned) = (self.count(Grade::Fail), self.count(Grade::Warn));
        match (broken, warned) {
            (0, 0) => Ok(()),
            (0, warned) => Err(Failure::new(Exit::Warned, format!("{warned} to fix"))),
            (broken, 0) => Err(Failure::new(Exit::Broken, format!("{broken} broken"))),
            (broken, warned) => {
                let text = format!("{broken} broken, {warned} to fix");
                Err(Failure::new(Exit::Broken, text))
            }
        }
    }
}

/// Separates what was seen from the line of Asterisk's log that goes with it.
pub(super) const QUOTE: &str = "; Asterisk's log: ";

impl Report {
    /// The problems, the worst first, then what was not checked, and the passes as a number.
    #[doc(hidden)]
    #[must_use]
    pub fn lines(&self) -> String {
        let mut reasons = Vec::<(&str, Vec<&str>)>::new();
        for row in self.checks.iter().filter(|row| row.grade == Grade::Skipped) {
            match reasons.iter_mut().find(|(seen, _)| *seen == row.seen) {
                Some((_, names)) => names.push(row.check),
                None => reasons.push((&row.seen, vec![row.check])),
            }
        }
        self.text(
            reasons
                .iter()
                .map(|(seen, names)| format!("-     {}: {seen}", names.join(", "))),
        )
    }

    /// The same with a line for each check.
    #[doc(hidden)]
    #[must_use]
    pub fn all_lines(&self) -> String {
        let lines = |(grade, mark)| {
            let rows = self.checks.iter().filter(move |row| row.grade == grade);
            rows.map(move |row| format!("{mark}  {}: {}", row.check, row.seen))
        };
        self.text(
            [(Grade::Skipped, "-   "), (Grade::Ok, "ok  ")]
                .into_iter()
                .flat_map(lines),
        )
    }

    fn text(&self, others: impl Iterator<Item = String>) -> String {
        let mut lines = Vec::new();
        for (grade, mark) in [(Grade::Fail, "FAIL"), (Grade::Warn, "WARN")] {
            for row in self.checks.iter().filter(|row| row.grade == grade) {
                let (seen, quote) = row.seen.split_once(QUOTE).unwrap_or((&row.seen, ""));
                lines.push(format!("{mark}  {}: {seen}", row.check));
                lines.extend((!quote.is_empty()).then(|| format!("      log:  {quote}")));
                lines.push(format!("      why:  {}", row.why));
                lines.push(format!("      fix:  {}", row.mend));
            }
        }
        lines.extend(others);
        lines.push(format!(
            "{} checks: {} ok, {} not checked, {} to fix, {} broken",
            self.checks.len(),
            self.count(Grade::Ok),
            self.count(Grade::Skipped),
            self.count(Grade::Warn),
            self.count(Grade::Fail)
        ));
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use fed_proto::client as pb;

    use super::super::facts::testing::facts;
    use super::*;
    use crate::texts::are_committed;
    use crate::texts::status as status_fixture;

    #[test]
    fn of_another_hosts_node_nothing_of_this_host_is_judged() {
        let mut facts = facts();
        facts.elsewhere = Some("n2 at 192.0.2.1:7400".to_owned());
        let report = Report::of(&facts);
        let row = |name: &str| report.checks.iter().find(|row| row.check == name).unwrap();
        for name in ["peer port", "data folder", "ARI", "certificate", "speed of the disk"] {
            assert_eq!(row(name).grade, Grade::Skipped, "{name}");
            assert!(
                row(name).seen.contains("n2 at 192.0.2.1:7400"),
                "{name}: {}",
                row(name).seen
            );
        }
        for name in ["quorum", "fed-node", "drift", "replicas"] {
            assert_eq!(row(name).grade, Grade::Ok, "{name}");
        }
    }

    #[test]
    fn the_report_is_the_committed_text() {
        let mut ill = facts();
        ill.host.time_synced = Some(false);
        let node = ill.node.as_mut().unwrap();
        node.status = pb::StatusReply {
            asterisk: Some(pb::AsteriskStatus {
                trouble: "it cannot be reached [FED-0110]".to_owned(),
                ..pb::AsteriskStatus::default()
            }),
            ..status_fixture::reply(["up", "up", "down"])
        };
        node.drift = Err("there is no Asterisk to compare with".to_owned());
        let texts = [
            ("all well", Report::of(&facts()).lines()),
            ("all well, with --all", Report::of(&facts()).all_lines()),
            ("with findings", Report::of(&ill).lines()),
        ];
        are_committed("doctor", &texts);
    }
}
