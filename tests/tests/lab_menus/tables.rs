//! Reads the results of SQL statements.

use anyhow::{Result, ensure};
use fed_tests::eventually;
use serde_json::Value;

use crate::support::{DEADLINE, Roles};

pub(crate) fn rows(t: &Roles<'_>, sql: &str) -> Result<Value> {
    Ok(t.near.node()?.json(&["sql", sql])?["rows"].take())
}

/// Waits until a statement returns exactly these rows.
pub(crate) fn returns(t: &Roles<'_>, sql: &str, expected: &Value) -> Result<()> {
    eventually(DEADLINE, || {
        let found = rows(t, sql)?;
        ensure!(found == *expected, "{sql}: {found} instead of {expected}");
        Ok(())
    })
}
