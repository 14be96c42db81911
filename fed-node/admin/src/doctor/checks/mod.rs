//! The checks, by subject. Each is a pure function of the facts.

mod asterisk;
mod bridge;
mod contexts;
mod federation;
mod host;
mod map;
mod node;
mod sip;
pub(super) mod trunks;

use super::{Check, Facts, Finding};

/// Every check, in the order in which they are shown.
pub static CHECKS: [&[Check]; 6] = [
    host::CHECKS,
    node::CHECKS,
    federation::CHECKS,
    map::CHECKS,
    asterisk::CHECKS,
    bridge::CHECKS,
];

/// Whether this host runs an edge node, which cannot be asked.
pub(super) fn is_edge(facts: &Facts) -> bool {
    facts
        .node
        .as_ref()
        .is_err_and(|why| why.starts_with(crate::client::access::Access::AT_EDGE))
}

/// The finding of a check that needs the node's client API.
pub(super) fn no_answer(facts: &Facts) -> Finding {
    super::skipped(match is_edge(facts) {
        true => "an edge node has no client API",
        false => "fed-node does not answer",
    })
}

/// Bytes in the unit that people use.
fn bytes(bytes: u64) -> String {
    match bytes >> 20 {
        mib @ 0..10_240 => format!("{mib} MiB"),
        mib => format!("{} GiB", mib >> 10),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn there_are_enough_checks_and_each_has_a_name_of_its_own_and_a_reason() {
        let all: Vec<&Check> = CHECKS.iter().copied().flatten().collect();
        assert!(all.len() >= 25, "{}", all.len());
        let names: BTreeSet<&str> = all.iter().map(|check| check.name).collect();
        assert_eq!(names.len(), all.len());
        assert!(all.iter().all(|check| check.why.len() > 20));
    }
}
