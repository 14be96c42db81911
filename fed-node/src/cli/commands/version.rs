//! `version`: needs neither a configuration nor a running node.

use fed_node_base::Outcome;
use serde::Serialize;

use crate::cli::{Output, Show, print};

#[derive(Serialize)]
struct Version {
    version: &'static str,
}

impl Show for Version {
    fn text(&self) -> String {
        format!("fed-node {}", self.version)
    }
}

pub(crate) fn version(output: Output) -> Outcome {
    let version = env!("CARGO_PKG_VERSION");
    print(output, &Version { version })
}
