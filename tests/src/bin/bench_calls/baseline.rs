//! The static dialplan that federated calls are compared with.
//!
//! Its contexts include nothing of the federation. In a context with `fed-users`, even a static `Dial` passes the
//! federation's switches, if there are any, when it looks up the hint of its extension.

use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use anyhow::Result;
use fed_tests::lab::{CONTEXT, Lab};
use fed_tests::phone::Phone;

/// An extension that rings after [`STEPS`] steps. The customer's context includes it after `fed-users`.
pub(crate) const OTHER: &str = "5000";
pub(crate) const STEPS: usize = 20;

/// Adds the context and the profile `static`.
pub(crate) fn install(lab: &Lab) -> Result<()> {
    for (here, host) in lab.hosts.iter().enumerate() {
        let file = host.asterisk.etc().join("extensions.conf");
        let mut text = fs::read_to_string(&file)?;
        // Otherwise the pattern of static-in would run its Dial again after each hangup.
        writeln!(text, "\n[static-in](+)\nexten => h,1,Hangup()")?;
        writeln!(
            text,
            "[{CONTEXT}](+)\ninclude => other\n[other]\nexten => {OTHER},1,NoOp()"
        )?;
        text += &" same => n,NoOp()\n".repeat(STEPS - 2);
        writeln!(
            text,
            " same => n,Ringing()\n same => n,Wait(30)\n[static]\ninclude => other"
        )?;
        for number in 1..=lab.hosts.len() {
            let target = if number == here + 1 {
                "${PJSIP_DIAL_CONTACTS(${EXTEN:2},${EXTEN:2})}".to_owned()
            } else {
                format!("PJSIP/${{EXTEN:2}}@static-h{number}")
            };
            writeln!(text, "exten => _8{number}.,1,Dial({target},30)\n same => n,Hangup()")?;
        }
        fs::write(file, text)?;
        host.asterisk.cli("dialplan reload")?;
        host.wait_short_path(Duration::from_secs(30))?;
    }
    lab.hosts[0]
        .node()?
        .run(&["profile", "add", "static", "--set", "context=static"])
        .map(drop)
}

/// A new phone at `host` whose calls enter the static context.
pub(crate) fn caller(lab: &Lab, host: usize) -> Result<Phone> {
    crate::calls::new_phone(lab, host, &["--profile", "static"]).map(|(phone, _)| phone)
}

/// What a static caller dials to reach a phone at `host`.
pub(crate) fn number(callee: &Phone, host: usize) -> String {
    format!("8{}{}", host + 1, callee.id())
}
