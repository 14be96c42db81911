//! The servers' findings, from which `doctor`, `health`, `status` and `where` draw their verdicts.

use fed_proto::client as pb;
use fed_proto::client::diagnosis_client::DiagnosisClient;
use serde::Serialize;

use super::Client;
use crate::doctor::Grade;

/// See [`pb::Finding`].
#[derive(Debug, Clone, Serialize)]
pub struct Finding {
    pub node: String,
    pub check: String,
    pub subject: String,
    pub grade: Grade,
    pub seen: String,
    pub remedy: String,
    pub is_guess: bool,
    pub is_cause: bool,
    pub is_local: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub quote: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<String>,
}

impl From<pb::Finding> for Finding {
    fn from(finding: pb::Finding) -> Self {
        Self {
            grade: match finding.grade.as_str() {
                "ok" => Grade::Ok,
                "warn" => Grade::Warn,
                "fail" => Grade::Fail,
                _ => Grade::Skipped,
            },
            node: finding.node,
            check: finding.check,
            subject: finding.subject,
            seen: finding.seen,
            remedy: finding.remedy,
            is_guess: finding.is_guess,
            is_cause: finding.is_cause,
            is_local: finding.is_local,
            quote: finding.quote,
            devices: finding.devices,
        }
    }
}

impl Finding {
    pub fn is_problem(&self) -> bool {
        self.grade >= Grade::Warn
    }

    /// What was seen, and where.
    pub fn placed(&self) -> String {
        match self.node.as_str() {
            "" => self.seen.clone(),
            node => format!("at {node}, {}", self.seen),
        }
    }

    /// In one line, without the remedy.
    pub fn line(&self) -> String {
        let grade = match self.grade {
            Grade::Fail => "FAIL",
            Grade::Warn => "WARN",
            _ => "note",
        };
        format!("{grade}  {}: {}", self.check, self.placed())
    }
}

/// Those of the nodes with these names, the worst first. A node of an earlier release has none.
///
/// # Errors
/// Why the node has not returned them.
pub async fn of(client: &Client, nodes: Vec<String>, is_thorough: bool) -> Result<Vec<Finding>, String> {
    let mut request = pb::ListFindingsRequest::default();
    (request.nodes, request.is_thorough) = (nodes, is_thorough);
    match DiagnosisClient::new(client.channel()).list_findings(request).await {
        Ok(reply) => Ok(reply.into_inner().findings.into_iter().map(Into::into).collect()),
        Err(status) if status.code() == tonic::Code::Unimplemented => Ok(Vec::new()),
        Err(status) => Err(fed_node_base::Failure::of_read(status).message),
    }
}

/// Those of the nodes that have just answered, so that none is waited for.
///
/// # Errors
/// As [`of`].
pub async fn of_heard(client: &Client, status: &pb::StatusReply, is_thorough: bool) -> Result<Vec<Finding>, String> {
    let heard = status.members.iter().filter(|member| member.heard);
    of(client, heard.map(|member| member.name.clone()).collect(), is_thorough).await
}
