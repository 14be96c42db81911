//! Call records and SQL.

use anyhow::{Result, ensure};
use fed_tests::eventually;
use serde_json::Value;

use crate::support::{DEADLINE, Roles};

/// Waits until every node has connected to AMI, from which it gets its call records.
pub(crate) fn wait_for_ami(t: &Roles<'_>) -> Result<()> {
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
