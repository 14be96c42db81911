//! `doctor`: checks this host, its Asterisk, its fed-node and the federation.
//!
//! [`probe`] gathers facts, and [`checks`] are pure functions over them. A fact that could not be gathered is reported
//! as not checked, never as healthy.

mod applications;
mod checks;
mod config_folder;
mod emergency;
mod facts;
mod probe;
mod provisioning;
mod release;
mod report;
mod services;
mod sites;
mod sounds;
mod standby;
mod voicemail;

use std::path::Path;
use std::time::Duration;

use fed_proto::client as pb;
use tokio::time::timeout;

pub use checks::CHECKS;
pub use facts::{AsteriskFacts, CertificateFacts, Facts, Folder, Host, Neighbour, NodeFacts, Port, SecretFile, Sip};
pub use report::{Report, Row};

use crate::client::access::Access;
use crate::client::{Client, bans};
use fed_node_base::Outcome;
use fed_node_base::config::ConfigFlags;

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

fn ok(seen: impl Into<String>) -> Finding {
    finding(Grade::Ok, seen, "")
}

fn skipped(seen: impl Into<String>) -> Finding {
    finding(Grade::Skipped, seen, "")
}

fn warn(seen: impl Into<String>, mend: impl Into<String>) -> Finding {
    finding(Grade::Warn, seen, mend)
}

fn fail(seen: impl Into<String>, mend: impl Into<String>) -> Finding {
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
    let mut report = Report::of(&facts);
    let (rows, emergency) = (services::rows(&facts).await, emergency::row(&facts, access).await);
    let is_routed = emergency.as_ref().is_some_and(|row| row.grade == Grade::Ok);
    let rows = rows
        .into_iter()
        .chain(emergency)
        .chain(sites::rows(&facts, access, is_routed).await)
        .chain(banned_addresses(&facts, access).await)
        .chain(sounds::row(&facts, access).await)
        .chain(voicemail::row(&facts, access).await);
    let mut rows = Vec::from_iter(rows);
    release::amend(&mut rows, &facts, access).await;
    for row in rows {
        report.worst = report.worst.max(row.grade);
        report.checks.push(row);
    }
    report
}

/// `None` without automatic bans.
async fn banned_addresses(facts: &Facts, access: &Access) -> Option<Row> {
    facts.node.as_ref().ok()?;
    let addresses = bans::automatic(&access.client(facts.config.as_ref().ok()).await.ok()?).await;
    let Finding { grade, seen, mend } = match (bans::describe(&addresses)?, addresses.first()?) {
        (seen, address) if bans::is_private(address) => {
            warn(seen, format!("correct that phone, then: fed-node ban remove {address}"))
        }
        (seen, _) => ok(seen),
    };
    let why = "a phone at a banned address cannot register or call, not even an emergency number";
    Some(Row {
        check: "bans",
        why,
        grade,
        seen,
        mend,
    })
}

/// Whether the local replica has a record of this kind.
async fn records_exist(client: &Client, kind: &str) -> bool {
    let request = pb::ListRecordsRequest {
        kind: kind.to_owned(),
        limit: 1,
        consistency: pb::Consistency::Local as i32,
        ..Default::default()
    };
    let reply = timeout(Duration::from_secs(3), client.records.clone().list_records(request)).await;
    matches!(reply, Ok(Ok(reply)) if !reply.get_ref().records.is_empty())
}
