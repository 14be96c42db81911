//! Runs the scripts in `tests/console`.

use std::process::Command;

use anyhow::Result;
use fed_tests::lab::{Lab, checkout, finish};
use serde_json::Value;

/// Runs a script, with its browser, in the namespace of a host.
pub(crate) fn browse(lab: &Lab, host: usize, script: &str, mut fixture: Value) -> Result<()> {
    let (host, root) = (&lab.hosts[host], checkout());
    finish(&mut Command::new(root.join("scripts/node-modules")))?;
    fixture["cli"] = host.node()?.shell().into();
    let mut node = host.namespace.command("node");
    node.arg("--test-reporter=spec")
        .arg(root.join(format!("tests/console/{script}.test.js")));
    print!("{}", finish(node.env("FED_FIXTURE", fixture.to_string()))?);
    Ok(())
}
