//! `doctor`: checks this host, its Asterisk, its fed-node and the federation.

use std::path::Path;

use fed_node_admin::client::access::Access;
pub use fed_node_admin::doctor::{
    AsteriskFacts, CHECKS, CertificateFacts, Check, Facts, Finding, Folder, Grade, Host, Neighbour, NodeFacts, Port,
    Report, Row, SecretFile, Sip, Subject, examine,
};
use fed_node_base::Outcome;
use fed_node_base::config::ConfigFlags;

use crate::cli::output::Rendered;
use crate::cli::{DoctorArgs, Output, Show, print, table};

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &["doctor"], |command| {
        let flag = clap::Arg::new("all").long("all").action(clap::ArgAction::SetTrue);
        command.arg(flag.help_heading(None::<&str>).help("List the checks that pass too"))
    })
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<DoctorArgs> {
    table::arguments(table::below(matches, &["doctor"]).filter(|own| own.get_flag("all"))?).ok()
}

pub(in crate::cli) async fn execute(call: &table::Invocation<'_>, args: DoctorArgs) -> Outcome {
    let file = call.matches.get_one::<std::path::PathBuf>("config");
    let report = examine(file.map(AsRef::as_ref), &args.flags, &table::arguments(call.matches)?).await;
    let (text, data) = (report.all_lines(), serde_json::json!(report));
    print(call.intent.output, &Rendered { text, data })?;
    report.outcome()
}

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
