//! The federation: quorum, members, clocks, versions, replicas.

use fed_core::ids::NodeId;
use fed_core::records::setting;
use fed_node_base::datadir::SALVAGE;
use fed_node_base::latency::round_trip_ms;
use fed_proto::client as pb;

use super::super::{Check, Facts, Finding, Grade, NodeFacts, Subject, fail, ok, skipped, warn};

/// The supported 300 ms, and some room for jitter.
const LONGEST_ROUND_TRIP_MS: u64 = 400;

pub(super) static CHECKS: &[Check] = &[
    Check {
        name: "quorum",
        on: Subject::Federation,
        why: "without a majority of the voters, calls continue but changes are refused",
        judge: quorum,
    },
    Check {
        name: "members heard",
        on: Subject::Federation,
        why: "an unreachable node reduces fault tolerance",
        judge: members,
    },
    Check {
        name: "voters",
        on: Subject::Federation,
        why: "fewer than three voters tolerate no failure, and an even number tolerates no more than one voter fewer",
        judge: voters,
    },
    Check {
        name: "sessions",
        on: Subject::Federation,
        why: "a node's registrations are valid only while its session is open",
        judge: sessions,
    },
    Check {
        name: "lag",
        on: Subject::Federation,
        why: "a lagging node serves stale reads and cannot become leader",
        judge: |facts| of_all(facts, lag),
    },
    Check {
        name: "elections",
        on: Subject::Federation,
        why: "each election pauses writes for about a second; frequent elections indicate a slow disk, CPU or network",
        judge: elections,
    },
    Check {
        name: "round trips",
        on: Subject::Federation,
        why: "the default timeouts support round trips of up to 300 ms between nodes",
        judge: |facts| of_all(facts, round_trips),
    },
    Check {
        name: "clocks of the nodes",
        on: Subject::Federation,
        why: "tokens and certificates expire by each node's own clock, and logs are hard to compare when clocks differ",
        judge: |facts| of_all(facts, clocks),
    },
    Check {
        name: "versions of fed-node",
        on: Subject::Federation,
        why: "mixed versions are meant only for rolling upgrades",
        judge: |facts| of_all(facts, versions),
    },
    Check {
        name: "feature level",
        on: Subject::Federation,
        why: "new kinds of changes are refused until every node supports them",
        judge: |facts| of_all(facts, level),
    },
    Check {
        name: "authority",
        on: Subject::Federation,
        why: "the old CA key can impersonate any node until the CA rotation completes",
        judge: authority,
    },
    Check {
        name: "replicas",
        on: Subject::Federation,
        why: "all replicas must be identical; a difference means corruption or a bug",
        judge: replicas,
    },
];

/// What the node says.
pub(super) fn node(facts: &Facts) -> Result<&NodeFacts, Finding> {
    let node = facts.node.as_ref();
    node.map_err(|_| super::no_answer(facts))
}

fn name(member: &pb::Member) -> String {
    if member.name.is_empty() {
        format!("node {}", member.id)
    } else {
        member.name.clone()
    }
}

fn names<'a>(members: impl Iterator<Item = &'a pb::Member>) -> String {
    members.map(name).collect::<Vec<_>>().join(", ")
}

fn voting(node: &NodeFacts) -> impl Iterator<Item = &pb::Member> {
    node.status
        .members
        .iter()
        .filter(|member| !matches!(member.role.as_str(), "learner" | "edge"))
}

fn quorum(facts: &Facts) -> Finding {
    let node = match node(facts) {
        Ok(node) => node,
        Err(why) => return why,
    };
    let (voters, heard) = (voting(node).count(), voting(node).filter(|member| member.heard).count());
    let seen = format!("{heard} of {voters} voters answer");
    let heard = |id: NodeId| {
        node.status
            .members
            .iter()
            .any(|member| member.id == id.0 && member.heard)
    };
    let groups = fed_node_base::voters::voters(&node.status);
    if !node.status.quorum {
        let remedy = without_quorum(node, fed_raft::can_lose(&groups, heard).is_some());
        return fail(format!("no quorum at this node; {seen}"), remedy);
    }
    // It still hears the leader, but the others reject its requests.
    if fed_raft::can_lose(&groups, heard).is_none() {
        return fail(seen, without_quorum(node, false));
    }
    if groups.len() > 1 {
        return ok(format!("{seen}; a change of voters is in progress"));
    }
    if voters > 2 && fed_raft::can_lose(&groups, heard).unwrap_or(0) == 0 {
        return warn(
            format!("{seen}: no further failure is tolerated"),
            "restart the unreachable nodes, or join another node",
        );
    }
    ok(seen)
}

/// The mildest remedy that fits what the other nodes answer.
fn without_quorum(node: &NodeFacts, majority_answers: bool) -> &'static str {
    let reports = |words: &[&str]| {
        node.nodes
            .iter()
            .any(|answer| words.iter().any(|word| answer.why.contains(word)))
    };
    if majority_answers {
        "a majority answers, so nothing is lost: if an election does not end within a minute, allow the peer port in \
         both directions, and read `fed-node logs --level warn` on each node"
    } else if reports(&["another federation", "belongs to cluster", "not of cluster"]) {
        "another federation now runs at the other nodes' addresses, as after a recovery or a restore there: stop this \
         node, save what only it has with `fed-node config export --offline`, move its data folder aside, and join again"
    } else if reports(&["has expired"]) {
        "certificates are rejected: set the clocks of all nodes (timedatectl set-ntp true), and voters renew theirs. If \
         the clocks are right, this node has missed a CA rotation, as after a rollback: `fed-node leave` it at another \
         node, move its data folder aside, and join again"
    } else {
        "start the unreachable nodes and open their peer port; if all addresses have changed: fed-node node \
         set-addresses; only if the data of a majority is permanently lost: fed-node recover"
    }
}

/// Runs a check that compares the nodes. It is not ok unless it covers all of them.
fn of_all(facts: &Facts, judge: fn(&Facts) -> Finding) -> Finding {
    let finding = judge(facts);
    let answers = facts.node.iter().flat_map(|node| &node.nodes);
    let missing = answers.filter(|answer| answer.about.is_none());
    let missing = Vec::from_iter(missing.map(|answer| answer.name.as_str()));
    match finding.grade {
        Grade::Ok if !missing.is_empty() => skipped(format!("not compared: {}", missing.join(", "))),
        _ => finding,
    }
}

fn members(facts: &Facts) -> Finding {
    match node(facts) {
        Err(why) => why,
        Ok(node) => {
            let silent = names(node.status.members.iter().filter(|member| !member.heard));
            if silent.is_empty() {
                ok(format!("all {} are reachable", node.status.members.len()))
            } else {
                fail(
                    format!("no answer from {silent}"),
                    "run systemctl status fed-node there; test the firewall with nc -zv ADDRESS 7401; if \
                     permanently lost: fed-node leave NODE",
                )
            }
        }
    }
}

fn voters(facts: &Facts) -> Finding {
    let node = match node(facts) {
        Ok(node) => node,
        Err(why) => return why,
    };
    let voters = voting(node).count();
    let wanted = facts.config.as_ref().map_or(3, |config| config.raft.voters);
    let seen = format!("{voters} voting, target {wanted}");
    match voters {
        // Every federation begins so, and some stay so.
        1 | 2 => ok(format!("{seen}: no failure is tolerated until a third node joins")),
        few if few < wanted => warn(seen, "join more nodes; they are promoted automatically"),
        even if even % 2 == 0 => warn(
            format!("{seen}: an even number adds no fault tolerance"),
            "add or remove one node",
        ),
        _ => ok(seen),
    }
}

fn sessions(facts: &Facts) -> Finding {
    let node = match node(facts) {
        Ok(node) if node.status.quorum => node,
        Ok(_) => return skipped("unknown without a quorum"),
        Err(why) => return why,
    };
    let without: Vec<&pb::Member> = node
        .status
        .members
        .iter()
        .filter(|member| member.heard && !member.up)
        .collect();
    if without.is_empty() {
        return ok("every reachable node has an open session");
    }
    fail(
        format!(
            "reachable but without an open session: {}",
            names(without.iter().copied())
        ),
        "Asterisk is down or still being provisioned there: run fed-node status, then systemctl status asterisk on \
         that host",
    )
}

fn lag(facts: &Facts) -> Finding {
    match node(facts) {
        Err(why) => why,
        Ok(node) if !node.status.quorum => skipped("unknown without a quorum"),
        Ok(node) => {
            let behind = |member: &&pb::Member| member.heard && member.lag > 1_000;
            let slow: Vec<String> = node
                .status
                .members
                .iter()
                .filter(behind)
                .map(|member| format!("{} ({} entries)", name(member), member.lag))
                .collect();
            if slow.is_empty() {
                ok("no node is lagging")
            } else {
                warn(
                    format!("far behind: {}", slow.join(", ")),
                    "fed-node check perf; the node catches up automatically unless its disk or network is too slow",
                )
            }
        }
    }
}

fn elections(facts: &Facts) -> Finding {
    let node = match node(facts) {
        Ok(node) => node,
        Err(why) => return why,
    };
    let own = node.nodes.iter().find(|answer| answer.id == node.status.node);
    let Some(about) = own.and_then(|own| own.about.as_ref()) else {
        return skipped("not reported by the node");
    };
    let seen = format!("{} observed by this node in the last hour", about.leaders_last_hour);
    if about.leaders_last_hour > 6 {
        return warn(seen, "fed-node events, then: fed-node check perf");
    }
    ok(seen)
}

fn round_trips(facts: &Facts) -> Finding {
    let answers = match node(facts) {
        Ok(node) => &node.nodes,
        Err(why) => return why,
    };
    let each = |answer: &pb::NodeAnswer| Some(format!("{} {} ms", answer.name, round_trip_ms(answer)?));
    let seen = answers.iter().filter_map(each).collect::<Vec<_>>().join(", ");
    match answers.iter().filter_map(round_trip_ms).max() {
        None => skipped("no other node answers"),
        Some(..=LONGEST_ROUND_TRIP_MS) => ok(seen),
        Some(_) => warn(
            seen,
            "check the link and that node's load; if the delay is permanent, raise raft.election_max_ms on every node",
        ),
    }
}

fn clocks(facts: &Facts) -> Finding {
    let node = match node(facts) {
        Ok(node) => node,
        Err(why) => return why,
    };
    // What the way of the answer explains is held against nobody.
    let off = |answer: &pb::NodeAnswer| {
        let off = answer.clock_ahead_ms.unsigned_abs();
        off.saturating_sub(answer.clock_within_ms)
    };
    let others = node
        .nodes
        .iter()
        .filter(|answer| answer.about.is_some() && answer.id != node.status.node);
    let Some(worst) = others.clone().max_by_key(|answer| off(answer)) else {
        return skipped("no other node answers");
    };
    let seconds = worst.clock_ahead_ms as f64 / 1_000.0;
    let agrees = |answer: &pb::NodeAnswer| answer.clock_ahead_ms.abs_diff(worst.clock_ahead_ms) < off(worst) / 2;
    let (name, seconds) = match others.clone().count() > 1 && others.clone().all(agrees) {
        true => (&node.status.node_name, -seconds),
        false => (&worst.name, seconds),
    };
    let seen = format!("the clock of {name} differs most, by {seconds:+.2} s");
    let mend = format!("enable time synchronization on {name}: timedatectl set-ntp true");
    match off(worst) {
        0..=1_000 => ok(seen),
        1_001..=5_000 => warn(seen, mend),
        _ => fail(seen, mend),
    }
}

/// Each value with the nodes that have it; more than one value is worth a word.
fn spread(node: &NodeFacts, value: fn(&pb::About) -> String) -> Vec<(String, Vec<String>)> {
    let mut found: Vec<(String, Vec<String>)> = Vec::new();
    for about in node.nodes.iter().filter_map(|answer| answer.about.as_ref()) {
        let value = value(about);
        match found.iter_mut().find(|(known, _)| *known == value) {
            Some((_, nodes)) => nodes.push(about.node_name.clone()),
            None => found.push((value, vec![about.node_name.clone()])),
        }
    }
    found
}

fn versions(facts: &Facts) -> Finding {
    match node(facts).map(|node| spread(node, |about| about.version.clone())) {
        Err(why) => why,
        Ok(found) => match found.as_slice() {
            [] => skipped("not reported by any node"),
            [(version, nodes)] => ok(format!("{version} on all {} reachable nodes", nodes.len())),
            several => {
                let texts: Vec<String> = several
                    .iter()
                    .map(|(version, nodes)| format!("{version} on {}", nodes.join(", ")))
                    .collect();
                warn(
                    texts.join("; "),
                    "upgrade the older nodes one at a time: apt install ./fed-node_*.deb",
                )
            }
        },
    }
}

fn level(facts: &Facts) -> Finding {
    match node(facts).map(|node| spread(node, |about| about.feature_level.to_string())) {
        Err(why) => why,
        Ok(found) => match found.as_slice() {
            [] => skipped("not reported by any node"),
            [(level, _)] => ok(format!("{level} everywhere")),
            _ => warn(
                "the nodes do not agree on it yet",
                "run fed-node doctor again in a minute: the level rises automatically once every node runs the same \
                 version",
            ),
        },
    }
}

fn authority(facts: &Facts) -> Finding {
    let node = match node(facts) {
        Ok(node) => node,
        Err(why) => return why,
    };
    // As many words as authorities that count.
    let noted = node.settings.iter().find(|known| known.key == setting::AUTHORITIES);
    if noted.is_none_or(|noted| noted.value.split_whitespace().count() < 2) {
        return ok("no CA rotation is in progress");
    }
    let silent = names(node.status.members.iter().filter(|member| !member.heard));
    let seen = "a CA rotation is waiting for all nodes";
    if silent.is_empty() {
        return warn(
            seen,
            "run fed-node doctor again in a minute; the leader logs which node it is waiting for: fed-node logs \
             --level warn",
        );
    }
    warn(
        format!("{seen}: no answer from {silent}"),
        "restart the node, or remove it: fed-node leave NODE",
    )
}

fn replicas(facts: &Facts) -> Finding {
    let compared = match node(facts) {
        Err(why) => return why,
        Ok(node) => match &node.replicas {
            Err(why) => return skipped(why.clone()),
            Ok(compared) => compared,
        },
    };
    let wrong: Vec<&str> = compared.wrong().iter().map(|node| node.node_name.as_str()).collect();
    if !wrong.is_empty() {
        return fail(format!("divergent or damaged replicas: {}", wrong.join(", ")), SALVAGE);
    }
    let missing = Vec::from_iter(compared.skipped().iter().map(|node| node.node_name.as_str()));
    if !missing.is_empty() {
        return skipped(format!(
            "not compared: {}; `fed-node check replicas` tells why",
            missing.join(", ")
        ));
    }
    match compared.revision {
        Some(revision) => ok(format!("all replicas match at revision {revision}")),
        None => skipped("no two nodes were at the same revision"),
    }
}

#[cfg(test)]
mod tests;
