//! Many pushed users with mailboxes, beside which a call should cost no more.

use std::time::Duration;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::password_of;
use fed_tests::phone::Transport;

use crate::office::Office;
use crate::usage::are_idle;

const PROVISIONING: Duration = Duration::from_secs(900);

/// Returns when every server has provisioned them.
pub(crate) fn import(office: &Office<'_>, users: usize) -> Result<()> {
    let (lab, id) = (office.lab, |user| format!("u{user:07}"));
    let row = |user| {
        format!(
            "{0},{0},{1},{2},{0}",
            id(user),
            1_000_000 + user,
            password_of(&id(user))
        )
    };
    lab.import_csv("user,device,numbers,password,mailbox", (1..=users).map(row))?;
    let last = lab.phone_of(&id(users), Transport::Udp)?;
    for host in &lab.hosts {
        eventually(PROVISIONING, || last.register(host.sip()))?;
        eventually(PROVISIONING, || {
            // The variables are written after the devices, in the order of their names.
            let name = format!("FED_MAILBOX_{}", id(users));
            let entry = host.asterisk.cli(&format!("database get fed-variables {name}"))?;
            ensure!(entry.starts_with("Value:"), "{} lacks {name}", host.name);
            Ok(())
        })?;
        host.wait_short_path(PROVISIONING)?;
    }
    lab.wait_healthy(PROVISIONING)?;
    // New devices are checked once in the background.
    eventually(PROVISIONING, || are_idle(office))
}
