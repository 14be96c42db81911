//! Call records and SQL, for the cases of several labs.

use std::fs;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use serde_json::Value;

use crate::support::{DEADLINE, Roles};

/// The lab's Asterisks start without CDRs.
pub(crate) fn record_calls(t: &Roles<'_>) -> Result<()> {
    static DONE: parking_lot::Mutex<bool> = parking_lot::Mutex::new(false);
    let mut done = DONE.lock();
    if !*done {
        for host in &t.lab.hosts {
            fs::write(host.asterisk.etc().join("cdr.conf"), "[general]\nenable=yes\n")?;
            host.asterisk.cli("module reload cdr")?;
        }
        *done = true;
    }
    // Complete once every node has connected to AMI.
    eventually(DEADLINE, || rows(t, "SELECT * FROM bridges")).map(drop)
}

pub(crate) fn rows(t: &Roles<'_>, statement: &str) -> Result<Value> {
    Ok(t.third.node()?.json(&["sql", statement])?["rows"].take())
}

pub(crate) fn expect(t: &Roles<'_>, statement: &str, expected: Value) -> Result<()> {
    eventually(DEADLINE, || {
        let found = rows(t, statement)?;
        ensure!(found == expected, "{statement}: {found} instead of {expected}");
        Ok(())
    })
}
