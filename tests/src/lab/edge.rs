//! A federation with edge nodes.

use anyhow::Result;

use super::{BOOT, Lab, Version, Wanted};
use crate::eventually;

impl Lab {
    /// As [`Lab::start_with_labelled_prompts`]; the first host is the only member, and the others are edge nodes.
    ///
    /// # Errors
    /// As [`Lab::start_federated`].
    pub fn start_with_edges(versions: &[Version]) -> Result<Self> {
        Self::make(versions.iter().copied().map(Wanted::from), |lab| {
            lab.hosts.iter().try_for_each(|host| host.asterisk.label_prompts())?;
            let edges = lab.hosts.split_off(1);
            lab.federate(&[])?;
            for mut host in edges {
                let (mut node, token) = (host.prepare_node(&host.name, 0)?, lab.hosts[0].node()?.invitation()?);
                // Refused until the new federation has raised its feature level.
                eventually(BOOT, || node.run(&["join", "--edge", &token]))?;
                node.run(&[
                    "asterisk-config",
                    "--write",
                    "--asterisk-version",
                    host.asterisk.version().release(),
                ])?;
                node.start()?;
                host.node = Some(node);
                lab.hosts.push(host);
            }
            Ok(())
        })
    }
}
