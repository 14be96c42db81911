//! The fed-node of this host: its ports, its state, its limits.

use fed_node_base::datadir;

use super::super::{CertificateFacts, Check, Facts, Finding, NodeFacts, Port, Subject, fail, ok, skipped, warn};
use super::{bytes, is_edge, no_answer};

pub(super) static CHECKS: &[Check] = &[
    Check {
        name: "fed-node",
        on: Subject::Federation,
        why: "while it is down, other servers cannot reach this server's users, and nothing can be changed here",
        judge: running,
    },
    Check {
        name: "peer port",
        on: Subject::Host,
        why: "other nodes use it for replication, votes and snapshots",
        judge: |facts| port(facts, "peer.listen"),
    },
    Check {
        name: "client port",
        on: Subject::Host,
        why: "the command line and other API clients connect to it",
        judge: |facts| port(facts, "client.listen"),
    },
    Check {
        name: "redirect port",
        on: Subject::Host,
        why: "Asterisk uses it to locate devices, and every endpoint contains the port number",
        judge: |facts| port(facts, "redirect.listen"),
    },
    Check {
        name: "redirect server",
        on: Subject::Host,
        why: "Dial(PJSIP/..) to a device on another server waits for its response",
        judge: redirect,
    },
    Check {
        name: "FastAGI port",
        on: Subject::Host,
        why: "the generated dialplan uses it to route calls",
        judge: |facts| port(facts, "agi.listen"),
    },
    Check {
        name: "metrics",
        on: Subject::Host,
        why: "monitoring needs metrics to detect problems before users do",
        judge: metrics,
    },
    Check {
        name: "who reaches the client API",
        on: Subject::Host,
        why: "it is exposed to token guessing and floods, so restrict it to the hosts that need it",
        judge: client_exposure,
    },
    Check {
        name: "open files",
        on: Subject::Federation,
        why: "RocksDB, peers and clients all need file descriptors; the node fails without them",
        judge: open_files,
    },
    Check {
        name: "memory of fed-node",
        on: Subject::Federation,
        why: "unbounded growth indicates a bug",
        judge: resident,
    },
    Check {
        name: "waiting changes",
        on: Subject::Federation,
        why: "a queue that does not empty means a slow disk, a slow network or no quorum",
        judge: queue,
    },
    Check {
        name: "snapshot",
        on: Subject::Federation,
        why: "a restart replays the log since the last snapshot, as does a node that catches up",
        judge: snapshot,
    },
    Check {
        name: "certificate",
        on: Subject::Host,
        why: "peers and clients reject this node once its certificate expires",
        judge: certificate,
    },
];

fn node(facts: &Facts) -> Result<&NodeFacts, Finding> {
    let node = facts.node.as_ref();
    node.map_err(|_| no_answer(facts))
}

/// Whether the node runs, but its certificate is rejected as expired.
fn is_expired(facts: &Facts) -> bool {
    facts
        .node
        .as_ref()
        .is_err_and(|why| why.contains("certificate has expired"))
}

fn running(facts: &Facts) -> Finding {
    let serves = |port: &Port| port.key == "agi.listen" && port.answers;
    let data_dir = facts
        .config
        .iter()
        .find(|_| facts.node.is_err())
        .map(|config| &config.data_dir);
    if let Some(why) = data_dir.and_then(|data_dir| datadir::divergence(data_dir)) {
        return fail(why, datadir::SALVAGE);
    }
    match &facts.node {
        Err(why) if is_expired(facts) => fail(
            why,
            "set this server's clock; if it is right, read the node's log for why the certificate is not renewed",
        ),
        Ok(node) => ok(format!(
            "{} (id {}) answers, version {}",
            node.status.node_name, node.status.node, node.status.version
        )),
        Err(_) if is_edge(facts) && facts.host.ports.iter().any(serves) => {
            ok("this edge node is serving; `fed-node status` on a member shows whether it is connected")
        }
        Err(why) => fail(
            if is_edge(facts) {
                "this edge node is not serving"
            } else {
                why
            },
            "systemctl start fed-node (or: fed-node run), then its log: journalctl -u fed-node -n 50",
        ),
    }
}

fn port(facts: &Facts, key: &str) -> Finding {
    let Some(port) = facts.host.ports.iter().find(|port| port.key == key) else {
        return skipped("not available from the configuration");
    };
    let Port {
        address, answers, free, ..
    } = port;
    match (
        facts.node.is_ok() || is_expired(facts) || is_edge(facts) && *answers,
        answers,
        free,
    ) {
        (true, true, _) => ok(format!("{address} answers")),
        (true, false, _) => fail(
            format!("fed-node is running, but nothing answers at {address}"),
            format!("compare {key} with the configuration that fed-node was started with, and restart it"),
        ),
        (false, false, true) => ok(format!("{address} is free")),
        (false, ..) => fail(
            format!("{address} is used by another program, or is not an address of this host"),
            format!(
                "ss -ltnp | grep {}, or change {key}",
                address.rsplit(':').next().unwrap_or_default()
            ),
        ),
    }
}

fn redirect(facts: &Facts) -> Finding {
    match facts.host.redirect_answers {
        _ if facts.node.is_err() => no_answer(facts),
        None => skipped("not listening"),
        Some(true) => ok("it answers OPTIONS"),
        Some(false) => fail(
            "it does not answer OPTIONS over UDP",
            "look for a firewall on loopback: nft list ruleset; then restart fed-node",
        ),
    }
}

fn metrics(facts: &Facts) -> Finding {
    let (listen, open) = match &facts.config {
        Ok(config) => (config.metrics.listen.as_ref(), config.metrics.open),
        Err(_) => return skipped("not available from the configuration"),
    };
    match listen {
        None => warn("metrics are disabled", "set metrics.listen = \"127.0.0.1:7402\""),
        Some(listen) if open && !listen.is_loopback() => warn(
            format!("{listen} is reachable from other hosts without a token (metrics.open)"),
            "set metrics.open = false, or metrics.listen to loopback",
        ),
        Some(_) => port(facts, "metrics.listen"),
    }
}

fn client_exposure(facts: &Facts) -> Finding {
    match &facts.config {
        Err(_) => skipped("the configuration does not give its location"),
        Ok(config) if config.client.listen.is_loopback() => ok(format!("{}: this host only", config.client.listen)),
        Ok(config) => ok(format!(
            "{}: reachable from other hosts, with TLS and a token",
            config.client.listen
        )),
    }
}

fn about(facts: &Facts) -> Result<&fed_proto::client::About, Finding> {
    let node = node(facts)?;
    let own = node.nodes.iter().find(|answer| answer.id == node.status.node);
    own.and_then(|own| own.about.as_ref())
        .ok_or_else(|| skipped("not reported by the node"))
}

fn open_files(facts: &Facts) -> Finding {
    let about = match about(facts) {
        Ok(about) if about.open_files_limit > 0 => about,
        Ok(_) => return skipped("not reported by the system"),
        Err(why) => return why,
    };
    let seen = format!("{} of {} in use", about.open_files, about.open_files_limit);
    let mend = "set LimitNOFILE=65536 in the service's unit, and restart it";
    if about.open_files > about.open_files_limit / 10 * 8 {
        return fail(seen, mend);
    }
    if about.open_files_limit < 4_096 {
        return warn(seen, mend);
    }
    ok(seen)
}

fn resident(facts: &Facts) -> Finding {
    match about(facts) {
        Err(why) => why,
        Ok(about) if about.resident_bytes > 2 << 30 => warn(
            format!("{} in use", bytes(about.resident_bytes)),
            "report it with a fed-node debug bundle; a restart frees the memory",
        ),
        Ok(about) => ok(format!("{} in use", bytes(about.resident_bytes))),
    }
}

fn queue(facts: &Facts) -> Finding {
    match about(facts) {
        Err(why) => why,
        Ok(about) if about.queued > 1_000 => warn(format!("{} queued", about.queued), "fed-node check perf"),
        Ok(about) => ok(format!("{} queued", about.queued)),
    }
}

/// More than this many entries since the last snapshot: the trigger by size should have come long before.
const LONG_LOG: u64 = 5_000_000;

fn snapshot(facts: &Facts) -> Finding {
    match about(facts) {
        Err(why) => why,
        Ok(about) => {
            let since = about.applied.saturating_sub(about.snapshot);
            let seen = format!("{since} entries since the last snapshot");
            if since > LONG_LOG {
                warn(
                    seen,
                    "set raft.snapshot_entries = 1000000, and check the log: fed-node logs --level warn",
                )
            } else {
                ok(seen)
            }
        }
    }
}

/// Less than this is left of a certificate that renews itself: it should have done so hours ago.
const OVERDUE_S: i64 = 48 * 3600;
/// Time that people need to have one signed.
const SIGNING_S: i64 = 7 * 24 * 3600;

fn certificate(facts: &Facts) -> Finding {
    let is_node = matches!(facts.host.folder.identity, Ok(Some(_)));
    match &facts.host.certificate {
        _ if is_edge(facts) => skipped("an edge node has none"),
        _ if !is_node => skipped("the data folder is not initialized"),
        None if facts.config.is_err() => skipped("not available from the configuration"),
        None => skipped("security.plaintext: this node has none"),
        Some(Err(why)) => fail(why.clone(), "fed-node explain FED-0054"),
        Some(Ok(found)) => validity(*found),
    }
}

fn validity(CertificateFacts { left_s, own_authority }: CertificateFacts) -> Finding {
    let hours = left_s.abs() / 3600;
    let (seen, mend) = if left_s < 0 {
        (
            format!("it expired {hours} hours ago"),
            "check the clock; a voter renews its own certificate on systemctl restart fed-node; for a learner: \
             fed-node leave NODE elsewhere, empty the folder, fed-node setup --join TOKEN",
        )
    } else {
        (
            format!("valid for {hours} more hours"),
            "renewal needs a reachable voter; see fed-node logs --level warn",
        )
    };
    let by_hand = "have your CA issue a new certificate (tls.cert); the node reloads it automatically";
    match own_authority {
        true if left_s < 0 => fail(seen, by_hand),
        true if left_s < SIGNING_S => warn(seen, by_hand),
        false if left_s < 0 => fail(seen, mend),
        false if left_s < OVERDUE_S => warn(seen, mend),
        _ => ok(seen),
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::Grade;
    use super::super::super::facts::testing::facts;
    use super::*;

    #[test]
    fn a_healthy_node_is_all_well() {
        let facts = facts();
        for check in CHECKS {
            let found = (check.judge)(&facts);
            assert_eq!(found.grade, Grade::Ok, "{}: {found:?}", check.name);
        }
    }

    #[test]
    fn a_port_is_judged_by_whether_the_node_runs() {
        let mut facts = facts();
        let set = |facts: &mut Facts, answers, free| {
            let port = facts
                .host
                .ports
                .iter_mut()
                .find(|port| port.key == "agi.listen")
                .unwrap();
            (port.answers, port.free) = (answers, free);
        };
        set(&mut facts, false, true);
        assert_eq!(
            port(&facts, "agi.listen").grade,
            Grade::Fail,
            "it runs and does not listen"
        );
        facts.node = Err("nobody answers".to_owned());
        assert_eq!(port(&facts, "agi.listen").grade, Grade::Ok, "free for it");
        for (answers, free) in [(true, false), (false, false)] {
            set(&mut facts, answers, free);
            assert!(
                port(&facts, "agi.listen").seen.contains("used by another program"),
                "by somebody else"
            );
        }
        set(&mut facts, true, false);
        facts.node = Err("peer certificate rejected: its certificate has expired".to_owned());
        assert_eq!(port(&facts, "agi.listen").grade, Grade::Ok, "it is the node's");
    }

    #[test]
    fn without_the_node_what_only_it_knows_is_skipped_and_its_absence_is_broken() {
        let mut facts = facts();
        facts.node = Err("no fed-node answers".to_owned());
        assert_eq!(running(&facts).grade, Grade::Fail);
        for judge in [open_files, resident, queue, snapshot, redirect] {
            assert_eq!(judge(&facts).grade, Grade::Skipped);
        }
    }

    #[test]
    fn a_certificate_that_does_not_renew_itself_is_seen_before_it_ends() {
        let judged = |left_s, own_authority| validity(CertificateFacts { left_s, own_authority }).grade;
        let day = 24 * 3600;
        assert_eq!((judged(3 * day, false), judged(day, false)), (Grade::Ok, Grade::Warn));
        assert_eq!(
            (judged(30 * day, true), judged(3 * day, true)),
            (Grade::Ok, Grade::Warn)
        );
        assert_eq!((judged(-1, false), judged(-1, true)), (Grade::Fail, Grade::Fail));
        let mut facts = facts();
        facts.host.certificate = Some(Err("chmod 600".to_owned()));
        assert_eq!(certificate(&facts).grade, Grade::Fail);
        facts.host.certificate = None;
        assert_eq!(certificate(&facts).grade, Grade::Skipped, "security.plaintext");
    }

    #[test]
    fn limits_and_queues_are_held_against_what_is_usual() {
        let mut facts = facts();
        let own = |facts: &mut Facts, change: fn(&mut fed_proto::client::About)| {
            let node = facts.node.as_mut().unwrap();
            change(node.nodes[0].about.as_mut().unwrap());
        };
        own(&mut facts, |about| about.open_files_limit = 1_024);
        assert_eq!(open_files(&facts).grade, Grade::Warn);
        own(&mut facts, |about| about.open_files = 1_000);
        assert_eq!(open_files(&facts).grade, Grade::Fail);
        own(&mut facts, |about| about.queued = 5_000);
        assert_eq!(queue(&facts).grade, Grade::Warn);
        own(&mut facts, |about| about.applied = LONG_LOG + 1);
        assert_eq!(snapshot(&facts).grade, Grade::Warn);
        own(&mut facts, |about| about.resident_bytes = 3 << 30);
        assert_eq!(resident(&facts).grade, Grade::Warn);
        facts.host.redirect_answers = Some(false);
        assert_eq!(redirect(&facts).grade, Grade::Fail);
    }
}
