//! `version`: needs neither a configuration nor a running node.

use fed_node_base::Outcome;
use serde::Serialize;

use crate::cli::{Output, Show, print, table};

#[derive(Serialize)]
struct Version {
    version: &'static str,
}

impl Show for Version {
    fn text(&self) -> String {
        format!("fed-node {}", self.version)
    }
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    root.subcommand(clap::Command::new("version").about("Print the version of this program"))
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<()> {
    table::below(matches, &["version"]).map(drop)
}

pub(in crate::cli) async fn execute(call: &table::Invocation<'_>, (): ()) -> Outcome {
    version(call.intent.output)
}

pub(crate) fn version(output: Output) -> Outcome {
    let version = env!("CARGO_PKG_VERSION");
    print(output, &Version { version })
}
