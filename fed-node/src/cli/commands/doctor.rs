//! `doctor`: checks this host, its Asterisk, its fed-node and the federation.

use std::path::Path;

use fed_node_admin::client::access::Access;
pub use fed_node_admin::doctor::{
    AsteriskFacts, CHECKS, CertificateFacts, Check, Facts, Finding, Folder, Grade, Host, Neighbour, NodeFacts, Port,
    Report, Row, SecretFile, Sip, Subject, examine,
};
use fed_node_base::Outcome;
use fed_node_base::config::ConfigFlags;

use crate::cli::{Output, Show, print};

/// `doctor`
///
/// # Errors
/// When something should be mended (exit code 9) or is broken (10).
pub async fn command(config: Option<&Path>, flags: &ConfigFlags, access: &Access, output: Output) -> Outcome {
    let report = examine(config, flags, access).await;
    print(output, &report)?;
    report.outcome()
}

impl Show for Report {
    const STATES: bool = true;

    fn text(&self) -> String {
        self.lines()
    }
}
