//! The manual's tables of settings, metrics, record kinds and dialplan contexts agree with the code.

use std::collections::BTreeSet;

use crate::support::{Federation, scrape, until};

/// The cells of each table row that begins with a code span.
fn rows(page: &str) -> Vec<Vec<&str>> {
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    rows.map(|row| row.split('|').skip(1).map(str::trim).collect())
        .collect()
}

/// The contents of the code spans in a text.
fn spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Fails with the entries that only one side has.
fn assert_agree(page: &str, documented: &BTreeSet<String>, actual: &BTreeSet<String>) {
    let missing: Vec<&String> = actual.difference(documented).collect();
    let obsolete: Vec<&String> = documented.difference(actual).collect();
    assert!(
        !actual.is_empty() && missing.is_empty() && obsolete.is_empty(),
        "docs/{page} lacks {missing:?}, and wrongly lists {obsolete:?}"
    );
}

#[test]
fn every_setting_is_documented_with_its_default() {
    let documented = rows(include_str!("../../../docs/reference/settings.md"))
        .iter()
        .map(|row| format!("{}={}", row[0], row[1]).replace('`', ""))
        .collect();
    let actual = fed_node::api::settings::KNOWN
        .iter()
        .map(|known| format!("{}={}", known.key, known.default))
        .collect();
    assert_agree("reference/settings.md", &documented, &actual);
}

#[test]
fn every_metric_is_documented_with_its_type() {
    let mut documented = BTreeSet::new();
    for row in rows(include_str!("../../../docs/reference/metrics.md")) {
        let name = row[0].trim_matches('`').split('{').next().unwrap();
        // OpenMetrics declares a counter without the suffix of its samples.
        documented.insert(format!("{} {}", name.trim_end_matches("_total"), row[1]));
    }
    // Raft's metrics of peers are served only by a leader that has one.
    let federation = Federation::start(2);
    let mut actual: BTreeSet<String> = BTreeSet::new();
    until("the leader reports its peer", || {
        for node in &federation.nodes {
            let page = scrape(node);
            let declared = page.lines().filter_map(|line| line.strip_prefix("# TYPE "));
            actual.extend(declared.map(str::to_owned));
        }
        actual.contains("fed_raft_peer_silent_seconds gauge").then_some(())
    });
    assert_agree("reference/metrics.md", &documented, &actual);
}

#[test]
fn every_record_kind_is_documented_with_its_roles() {
    let page = include_str!("../../../docs/reference/record-kinds.md");
    let (_, section) = page.split_once("\n## Record kinds\n").unwrap();
    let mut documented = BTreeSet::new();
    for row in rows(section) {
        let roles = format!("{} {}", row[2], row[3]).replace('`', "");
        documented.extend(spans(row[0]).map(|kind| format!("{kind} {roles}")));
    }
    let actual = fed_core::kinds::all()
        .iter()
        .filter(|kind| !kind.internal)
        .map(|kind| format!("{} {} {}", kind.name, kind.access.read, kind.access.write))
        .collect();
    assert_agree("reference/record-kinds.md", &documented, &actual);
}

#[test]
fn every_dialplan_context_is_documented() {
    let rows = rows(include_str!("../../../docs/reference/dialplan.md"));
    let names = rows.iter().flat_map(|row| spans(row[0]));
    let documented = names
        .filter(|name| name.starts_with("fed-"))
        .map(str::to_owned)
        .collect();
    let actual = fed_ari::stanzas::context_names()
        // These are installed apart from the call path.
        .chain(["fed-edge", "fed-readers", "fed-standby", "fed-standby-check"])
        // A home's directory has these.
        .chain(["fed-certain-emergency", "fed-published", "fed-elsewhere"])
        .map(|name| match name.strip_prefix("fed-queue-key-") {
            Some(_) => "fed-queue-key-*".to_owned(),
            None => name.to_owned(),
        })
        .collect();
    assert_agree("reference/dialplan.md", &documented, &actual);
}
