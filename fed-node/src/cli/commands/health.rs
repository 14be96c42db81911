//! `health`: one line and an exit code, for monitoring and container health checks.

use fed_node_admin::client::Client;
use fed_node_admin::client::findings::{self, Finding};
use fed_node_admin::doctor::Grade;
use fed_node_base::{Exit, Failure, Outcome};
use fed_node_daemon::service::diagnostics::node_info::asterisk_seen;
use fed_proto::client as pb;
use serde::Serialize;

use crate::cli::{Show, print, table};

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    root.subcommand(command())
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<()> {
    table::below(matches, &["health"]).map(drop)
}

fn command() -> clap::Command {
    clap::Command::new("health")
        .about("Check whether one node is healthy; for monitoring")
        .long_about(
            "Check whether one node is healthy; for monitoring.\n\n\
            Exits with 0 if it is healthy, 5 if it is unreachable or has no quorum, 10 if its Asterisk is down,\n\
            and 9 if it is low on disk space, its Asterisk has another problem, or it fails a check that another\n\
            server passes. Other findings are printed and leave the code at 0, so that a fault which all servers\n\
            share takes none out of service.",
        )
}

#[derive(Serialize)]
struct Health {
    node_name: String,
    healthy: bool,
    problems: Vec<String>,
    /// Its own problems and the failures of the other servers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    findings: Vec<Finding>,
}

impl Show for Health {
    fn text(&self) -> String {
        let name = &self.node_name;
        let others = self.findings.iter().filter(|of| !self.problems.contains(&of.seen));
        let others = Vec::from_iter(others.map(Finding::placed)).join("; ");
        match (self.problems.join("; "), others.as_str()) {
            (_, "") if self.healthy => format!("{name} is healthy"),
            _ if self.healthy => format!("{name} stays in service, but {others}"),
            (own, "") => format!("{name} is unhealthy: {own}"),
            (own, _) => format!("{name} is unhealthy: {own}; also {others}"),
        }
    }
}

pub(crate) async fn run(client: &Client, (): (), intent: crate::cli::Intent) -> Outcome {
    let output = intent.output;
    let reply = client.api.clone().status(pb::StatusRequest {}).await;
    let status = reply.map_err(Failure::of_read)?.into_inner();
    let mut findings = findings::of_heard(client, &status, false).await.unwrap_or_else(|why| {
        fed_node_base::talk!("warning: the servers' findings are unknown: {why}");
        Vec::new()
    });
    let is_own = |finding: &Finding| finding.node == status.node_name;
    findings.retain(|of| of.grade == Grade::Fail || of.is_problem() && is_own(of));
    let local = findings
        .iter()
        .filter(|of| is_own(of) && of.is_local && of.grade == Grade::Fail);
    let local = local.map(|finding| (Exit::Warned, finding.seen.clone()));
    let (exits, problems): (Vec<_>, Vec<_>) = problems(&status).into_iter().chain(local).unzip();
    let health = Health {
        node_name: status.node_name,
        healthy: problems.is_empty(),
        problems,
        findings,
    };
    print(output, &health)?;
    exits.first().map_or(Ok(()), |exit| Err(Failure::new(*exit, "")))
}

/// The node's own problems, the most serious first.
fn problems(status: &pb::StatusReply) -> Vec<(Exit, String)> {
    let mut found = Vec::new();
    if !status.quorum {
        found.push((Exit::Unavailable, "no quorum".to_owned()));
    }
    if let Some(asterisk) = status.asterisk.as_ref().map(asterisk_seen) {
        if !asterisk.works {
            found.push((Exit::Broken, "Asterisk is down or not ready".to_owned()));
        }
        if !asterisk.trouble.is_empty() {
            found.push((Exit::Warned, asterisk.trouble));
        }
    }
    if status.low_space {
        found.push((Exit::Warned, "low disk space".to_owned()));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_serious_problem_decides_the_exit_code() {
        for (quorum, connected, version, trouble, low_space, expected) in [
            (true, true, "22", "", false, None),
            (true, false, "none", "", false, None),
            (true, true, "22", "", true, Some(Exit::Warned)),
            (true, true, "22", "object refused", false, Some(Exit::Warned)),
            (true, false, "22", "timeout", true, Some(Exit::Broken)),
            (false, false, "22", "", true, Some(Exit::Unavailable)),
        ] {
            let asterisk = Some(pb::AsteriskStatus {
                connected,
                version: version.to_owned(),
                trouble: trouble.to_owned(),
                ..Default::default()
            });
            let status = pb::StatusReply {
                quorum,
                asterisk,
                low_space,
                ..Default::default()
            };
            assert_eq!(problems(&status).first().map(|(exit, _)| *exit), expected, "{status:?}");
        }
    }
}
