//! `doctor`: checks this host, its Asterisk, its fed-node and the federation.
//!
//! [`probe`] gathers facts, and [`checks`] are pure functions over them. A fact that could not be gathered is reported
//! as not checked, never as healthy. The released [`Facts`] and [`CHECKS`] cannot grow, so a newer check is a [`Probe`],
//! which gathers its own facts. What the servers themselves observe comes from their findings.

mod applications;
mod checks;
mod config_folder;
mod facts;
mod probe;
pub mod protection;
mod provisioning;
mod readable;
mod release;
mod report;
mod server;
mod services;
mod standby;
mod verdict;

use std::path::Path;
use std::time::Duration;

use fed_node_base::config::Config;
use fed_node_base::install::freepbx;
use fed_proto::client as pb;
use futures::future::BoxFuture;
use tokio::time::timeout;

pub use checks::CHECKS;
pub use facts::{AsteriskFacts, CertificateFacts, Facts, Folder, Host, Neighbour, NodeFacts, Port, SecretFile, Sip};
pub use report::{Report, Row};

use crate::client::Client;
use crate::client::access::Access;
use crate::features;
use fed_node_base::config::ConfigFlags;

/// The check whose warning ends once the server is a home.
pub const RESOLVED_BY_ADOPTION: &str = "dialplan applications";

const REWRITE: &str = "fed-node asterisk-config --write, then the reload or restart that it prints";

/// A judgement.
pub struct Check {
    /// What is looked at, as a noun.
    pub name: &'static str,
    /// Where it is looked at.
    pub on: Subject,
    /// Why it matters.
    pub why: &'static str,
    /// Judges.
    pub judge: fn(&Facts) -> Finding,
}

/// A check that gathers its own facts.
pub(crate) struct Probe {
    pub(crate) name: &'static str,
    /// Why it matters.
    pub(crate) why: &'static str,
    /// `None` if the federation does not use what it checks.
    pub(crate) run: for<'a> fn(&'a Known) -> BoxFuture<'a, Option<Finding>>,
}

/// What a [`Probe`] starts from.
pub(crate) struct Known {
    pub(crate) facts: Facts,
    /// `None` if the node does not answer.
    pub(crate) client: Option<Client>,
    /// Those of all servers.
    pub(crate) findings: Vec<crate::client::findings::Finding>,
}

impl Known {
    /// The configuration, if this host has an Asterisk.
    pub(crate) fn asterisk(&self) -> Option<(&Config, &AsteriskFacts)> {
        self.facts.config.as_ref().ok().zip(self.facts.asterisk.as_ref())
    }
}

/// Where a check looks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// At this host, its files, ports and Asterisk.
    Host,
    /// At what the node asked says, of itself and of the federation.
    Federation,
}

/// How good or bad a finding is; the worst decides the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Grade {
    /// As it should be.
    Ok,
    /// It could not be looked at, or does not apply.
    Skipped,
    /// It works today and should be mended.
    Warn,
    /// It is broken.
    Fail,
}

/// What a check came to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// How good or bad.
    pub grade: Grade,
    /// What was seen.
    pub seen: String,
    /// The command that mends it; empty where nothing is to be mended.
    pub mend: String,
}

pub(crate) fn ok(seen: impl Into<String>) -> Finding {
    finding(Grade::Ok, seen, "")
}

pub(crate) fn skipped(seen: impl Into<String>) -> Finding {
    finding(Grade::Skipped, seen, "")
}

pub(crate) fn warn(seen: impl Into<String>, mend: impl Into<String>) -> Finding {
    finding(Grade::Warn, seen, mend)
}

pub(crate) fn fail(seen: impl Into<String>, mend: impl Into<String>) -> Finding {
    finding(Grade::Fail, seen, mend)
}

fn finding(grade: Grade, seen: impl Into<String>, mend: impl Into<String>) -> Finding {
    Finding {
        grade,
        seen: seen.into(),
        mend: mend.into(),
    }
}

/// Gathers the facts and judges them.
pub async fn examine(config: Option<&Path>, flags: &ConfigFlags, access: &Access) -> Report {
    let facts = probe::gather(config, flags, access).await;
    let client = access
        .client(facts.config.as_ref().ok())
        .await
        .ok()
        .filter(|_| facts.node.is_ok());
    let findings = verdict::gather(client.as_ref(), &facts).await;
    let (mut report, known) = (
        Report::of(&facts),
        Known {
            facts,
            client,
            findings,
        },
    );
    if let Some(Finding { grade, seen, mend }) = checks::trunks::loaded(&known).await
        && let Some(row) = report.checks.iter_mut().find(|row| row.check == checks::trunks::OWN)
    {
        (row.grade, row.seen, row.mend) = (grade, seen, mend);
    }
    let mut rows = Vec::new();
    for probe in services::PROBES
        .iter()
        .chain(server::PROBES)
        .chain(protection::PROBES)
        .chain(features::ALL.iter().flat_map(|feature| feature.checks))
    {
        let row = |Finding { grade, seen, mend }| Row {
            check: probe.name,
            why: probe.why,
            grade,
            seen,
            mend,
        };
        rows.extend((probe.run)(&known).await.map(row));
    }
    release::amend(&mut rows, &known).await;
    report.checks.splice(..0, verdict::rows(&known.findings));
    report.checks.extend(rows);
    verdict::refer_to_causes(&mut report.checks, &known);
    report.worst = report.checks.iter().map(|row| row.grade).max().unwrap_or(Grade::Ok);
    if known
        .asterisk()
        .is_some_and(|(config, _)| freepbx::manages(&config.asterisk.config_dir))
    {
        report
            .checks
            .iter_mut()
            .for_each(|row| row.mend = freepbx::adapt(&row.mend));
    }

    report
}

/// Whether the local replica has a record of this kind.
pub(crate) async fn records_exist(client: &Client, kind: &str) -> bool {
    let request = pb::ListRecordsRequest {
        kind: kind.to_owned(),
        limit: 1,
        consistency: pb::Consistency::Local as i32,
        ..Default::default()
    };
    let reply = timeout(Duration::from_secs(3), client.records.clone().list_records(request)).await;
    matches!(reply, Ok(Ok(reply)) if !reply.get_ref().records.is_empty())
}
