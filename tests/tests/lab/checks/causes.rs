//! Faults that take effect when Asterisk or the node restarts, and whose effects suggest another cause.

use std::fs;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::Transport;

use super::exam::{findings, names};
use super::outcome;
use crate::support::carrier::contains;
use crate::support::{DEADLINE, no_channels};

/// Restarts the second Asterisk with more lines in a file, and returns the file's earlier text.
fn restart_with(lab: &mut Lab, file: &str, change: impl Fn(&str) -> String) -> Result<String> {
    let host = &mut lab.hosts[1];
    let path = host.asterisk.etc().join(file);
    let before = fs::read_to_string(&path)?;
    fs::write(&path, change(&before))?;
    host.asterisk.kill()?;
    host.restart_asterisk()?;
    Ok(before)
}

pub(super) fn the_cause_is_named_and_not_its_effects(lab: &mut Lab) -> Result<()> {
    for file in ["pjsip.conf", "extensions.conf"] {
        let before = restart_with(lab, file, |text| format!("#include gone.conf\n{text}"))?;
        let text = eventually(DEADLINE, || {
            let (_, text) = outcome(&lab.hosts[1], "doctor")?;
            contains(
                &text,
                &format!("{file}, line 1: the included file gone.conf does not exist"),
            )?;
            Ok(text)
        })?;
        contains(&text, "was listed as a #include")?;
        let both = findings(&lab.hosts[1], "doctor")? + &findings(&lab.hosts[0], "doctor")?;
        ensure!(
            ["sip.advertise", "noload"].iter().all(|wrong| !both.contains(wrong)),
            "{both}"
        );
        restart_with(lab, file, |_| before.clone())?;
        lab.wait_healthy(2 * DEADLINE)?;
    }

    let before = restart_with(lab, "asterisk.conf", |text| format!("{text}maxcalls = 1\n"))?;
    lab.wait_healthy(2 * DEADLINE)?;
    lab.add_user(0, "ann", &[])?;
    lab.hosts[0].node()?.run(&["feature-codes", "add", "default"])?;
    let ann = lab.registered("ann", Transport::Udp, 1)?;
    // After a start, the loader of the standby configuration counts as a call.
    no_channels(&[&lab.hosts[1]])?;
    let mut standing = ann.call(lab.hosts[1].sip(), "*42")?;
    standing.wait_answer(DEADLINE)?;
    names(&lab.hosts[0], "doctor", "at h2, 1 of 1 calls (maxcalls) are in use")?;
    let found = findings(&lab.hosts[0], "check calls")?;
    contains(&found, "Maximum call limit of 1 calls exceeded")?;
    ensure!(
        ["stanzas", "fed-node doctor"]
            .iter()
            .all(|wrong| !found.contains(wrong)),
        "{found}"
    );
    // This command returns only when the shutdown ends.
    let found = std::thread::scope(|scope| {
        scope.spawn(|| lab.hosts[1].asterisk.cli("core stop gracefully"));
        let named = eventually(DEADLINE, || {
            names(&lab.hosts[1], "doctor", "Asterisk is shutting down, and refuses")
        });
        let found = findings(&lab.hosts[1], "doctor");
        lab.hosts[1].asterisk.cli("core abort shutdown")?;
        named.and(found)
    })?;
    ensure!(
        ["astdb", "include =>", "stanzas"]
            .iter()
            .all(|wrong| !found.contains(wrong)),
        "{found}"
    );
    standing.hang_up()?;
    restart_with(lab, "asterisk.conf", |_| before.clone())?;
    // If fed-node ended before it has reconnected, the standby loader would outlast this case.
    lab.wait_healthy(2 * DEADLINE)?;
    no_channels(&[&lab.hosts[1]])?;

    // No router passes this address back to the host.
    let node = lab.hosts[1].node_mut()?;
    node.kill()?;
    let (_, text) = outcome(&lab.hosts[1], "doctor --all --sip-advertise 10.77.0.99:5060")?;
    contains(&text, "ok    SIP of Asterisk")
}
