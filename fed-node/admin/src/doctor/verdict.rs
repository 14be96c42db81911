//! Adds the servers' findings to the report, and lets a known cause replace the remedies of its effects.

use fed_ari::services::{Check, Inspection};
use fed_node_base::inspection;

use super::{Grade, Known, Row};
use crate::client::findings::{self, Finding};

/// The checks that fail if Asterisk has rejected a file, or is at a limit. Their own remedies assume neither.
const EFFECTS: [&str; 10] = [
    "SIP of Asterisk",
    "TLS transport",
    "bridge",
    "context of phones",
    "drift",
    "modules",
    "provisioning",
    "service wiring",
    "sessions",
    "standby configuration",
];
const NEIGHBOURS: &str = "SIP of the other servers";
/// The findings that one row lists.
const LISTED: usize = 6;

/// Without a node, only this host's files are read.
pub(super) async fn gather(client: Option<&crate::client::Client>, facts: &super::Facts) -> Vec<Finding> {
    let why = match client.zip(facts.node.as_ref().ok()) {
        Some((client, node)) => match findings::of_heard(client, &node.status, true).await {
            Ok(found) if !found.is_empty() => return found,
            Ok(_) => "the node runs an earlier release, or is starting".to_owned(),
            Err(why) => why,
        },
        None if super::checks::is_edge(facts) => "`fed-node doctor` at a member shows those of this edge".to_owned(),
        None => "fed-node does not answer".to_owned(),
    };
    let mut own = Inspection::default();
    if let Some(config) = facts.config.as_ref().ok().filter(|_| facts.asterisk.is_some()) {
        inspection::inspect(&config.asterisk.config_dir, &mut own);
    }
    // Nothing tells whether calls have worked since a fault was logged.
    let found = own.judge(vec![Check::OTHER.skipped(why)], u64::MAX);
    let found = found.into_iter().filter(|of| of.check != Check::LOG.name);
    found.map(|of| inspection::message(of).into()).collect()
}

/// One row for each problem, and for each check one with its passes and one with what it has not checked.
pub(super) fn rows(findings: &[Finding]) -> Vec<Row> {
    let check_of = |of: &Finding| {
        *Check::ALL
            .iter()
            .find(|check| check.name == of.check)
            .unwrap_or(&Check::OTHER)
    };
    let mut rows = Vec::new();
    for check in Check::ALL {
        let row = |grade, seen, mend| Row {
            check: check.name,
            why: check.why,
            grade,
            seen,
            mend,
        };
        let own = || findings.iter().filter(|of| check_of(of) == *check);
        for problem in own().filter(|of| of.is_problem()) {
            let quote = (!problem.quote.is_empty()).then(|| format!("{}{}", super::report::QUOTE, problem.quote));
            rows.push(row(
                problem.grade,
                problem.placed() + &quote.unwrap_or_default(),
                problem.remedy.clone(),
            ));
        }
        for grade in [Grade::Ok, Grade::Skipped] {
            let graded = Vec::from_iter(own().filter(|of| of.grade == grade));
            rows.extend((!graded.is_empty()).then(|| row(grade, summary(&graded), String::new())));
        }
    }
    rows
}

/// Servers that have seen the same share a part.
fn summary(findings: &[&Finding]) -> String {
    let mut parts = Vec::<Finding>::new();
    for finding in findings {
        match parts.iter_mut().find(|part| part.seen == finding.seen) {
            Some(part) => part.node += &format!(", {}", finding.node),
            None => parts.push((*finding).clone()),
        }
    }
    let more = (parts.len() > LISTED).then(|| format!("and {} more", parts.len() - LISTED));
    Vec::from_iter(parts.iter().take(LISTED).map(Finding::placed).chain(more)).join("; ")
}

pub(super) fn refer_to_causes(rows: &mut [Row], known: &Known) {
    let here = known.facts.node.as_ref().map_or("", |node| &node.status.node_name);
    let is_cause = |of: &&Finding| {
        of.check == Check::CONFIGURATION.name && of.is_problem()
            || of.check == Check::LIMITS.name && of.grade == Grade::Fail
    };
    for cause in known.findings.iter().filter(is_cause) {
        let is_effect = |row: &&mut Row| match cause.node.is_empty() || cause.node == here {
            true => EFFECTS.contains(&row.check),
            false => row.check == NEIGHBOURS && row.seen.contains(&format!(" {} (", cause.node)),
        };
        for row in rows.iter_mut().filter(|row| row.grade >= Grade::Warn).filter(is_effect) {
            let first = format!("first correct \"{}\"", cause.check);
            row.mend = match cause.grade {
                Grade::Fail => first,
                _ => format!("{first}; otherwise: {}", row.mend),
            };
        }
    }
}
