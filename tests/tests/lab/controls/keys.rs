//! The control for the other cases: the test phone's keys and labelled prompts work with a plain dialplan.

use anyhow::Result;

use crate::runner::{Case, gate};
use crate::support::{DEADLINE, Roles, append_config};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![gate(&OFFICE).both(keys_are_read_back)]
}

fn keys_are_read_back(t: &Roles<'_>) -> Result<()> {
    let dialplan = "[customer](+)\nexten => 601,1,Read(KEYS,vm-password)\n same => n,SayDigits(${KEYS})\n";
    append_config(t.lab, t.near, "extensions.conf", dialplan)?;
    t.near.asterisk.cli("dialplan reload")?;
    let mut call = t.user("ann", t.near, "")?.connect("601")?;
    call.rtp().wait_prompt("vm-password", DEADLINE)?;
    call.rtp().press("770#")?;
    call.wait_hang_up(DEADLINE)?;
    assert_eq!(
        call.rtp().prompts(),
        ["vm-password", "digits/7", "digits/7", "digits/0"]
    );
    Ok(())
}
