//! The statements on the file's tables. Each row has an owner, usually a user, whose rows are replaced together.

use std::collections::{BTreeMap, BTreeSet};

use rusqlite::{Connection, Params, Result, params_from_iter};

use super::CANARY;

/// The tables whose first columns are `id` and `fed_owner`.
const TABLES: &[&str] = &["auth", "aor", "endpoint", "sip_peer", "iax_peer"];

/// The owner of rows that users share.
pub(crate) const SHARED: &str = "";

/// User ids sort after this, and all other owners before it.
const BEFORE_USERS: &str = "!";

/// A table and an id.
pub(crate) type RowKey = (&'static str, String);

/// One object, as Asterisk reads it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) table: &'static str,
    pub(crate) id: String,
    /// Without any, the stored row stays as it is.
    pub(crate) fields: BTreeMap<String, String>,
}

impl Row {
    /// The last value of a repeated attribute wins, except that the variables of `set_var` are joined.
    pub(crate) fn new(table: &'static str, id: &str, fields: impl IntoIterator<Item = (String, String)>) -> Self {
        let (mut columns, mut variables) = (BTreeMap::new(), Vec::new());
        for (name, mut value) in fields {
            if name == "set_var" {
                variables.push(value.clone());
                value = one_assignment(variables.iter().map(String::as_str)).unwrap_or(value);
            }
            let name = if name == "qualify_frequency" {
                "fed_qualify".into()
            } else {
                name
            };
            columns.insert(name, if value.is_empty() { " ".into() } else { value });
        }
        Self {
            table,
            id: id.to_owned(),
            fields: columns,
        }
    }

    /// A dialplan variable. It is stored as an aor because `AST_SORCERY` works without a channel, as in a switch.
    pub(crate) fn variable(name: &str, value: &str) -> Self {
        Self::new("aor", &format!("~{name}"), [("mailboxes".into(), value.into())])
    }
}

/// A `set_var` with the effect of all these, because a row has one column for it. `None` if it is too long.
pub(crate) fn one_assignment<'a>(variables: impl Iterator<Item = &'a str>) -> Option<String> {
    let (names, values): (Vec<_>, Vec<_>) = variables.filter_map(|variable| variable.split_once('=')).unzip();
    if let ([name], [value]) = (&names[..], &values[..]) {
        return Some(format!("{name}={value}"));
    }
    // A profile's values have no quotes or backslashes.
    let escaped = |value: &str| {
        let escape = |c| ",()[]".contains(c).then_some('\\').into_iter().chain([c]);
        String::from_iter(value.chars().flat_map(escape))
    };
    let values = Vec::from_iter(values.into_iter().map(escaped)).join(",");
    // chan_pjsip removes one level of backslashes, into 512 bytes. ARRAY takes 100 variables.
    ((2..=100).contains(&names.len()) && values.len() < 512)
        .then(|| format!("ARRAY({})={}", names.join(","), values.replace('\\', r"\\")))
}

/// Makes `rows` the only rows of `owner`. Returns those that were written or deleted.
pub(crate) fn replace(db: &Connection, owner: &str, rows: &[Row]) -> Result<Vec<RowKey>> {
    let mut changed = Vec::new();
    for &table in TABLES {
        let mut stored = read(db, table, owner)?;
        for row in rows.iter().filter(|row| row.table == table) {
            if stored.remove(&row.id).as_ref() != Some(&row.fields) && !row.fields.is_empty() {
                put(db, owner, row)?;
                changed.push((table, row.id.clone()));
            }
        }
        for id in stored.into_keys() {
            delete(db, table, &id)?;
            changed.push((table, id));
        }
    }
    Ok(changed)
}

fn read(db: &Connection, table: &str, owner: &str) -> Result<BTreeMap<String, BTreeMap<String, String>>> {
    let mut select = db.prepare_cached(&format!("SELECT * FROM {table} WHERE fed_owner = ?"))?;
    let rows = select.query_map([owner], |row| {
        let mut fields = BTreeMap::new();
        for column in 2..row.as_ref().column_count() {
            // A value that is not text differs from every wanted one.
            if let Some(value) = row.get::<_, Option<String>>(column).unwrap_or(Some(String::new())) {
                fields.insert(row.as_ref().column_name(column)?.to_owned(), value);
            }
        }
        Ok((row.get(0)?, fields))
    })?;
    rows.collect()
}

/// Writes a row, and adds the columns that its table lacks.
pub(crate) fn put(db: &Connection, owner: &str, row: &Row) -> Result<()> {
    let quoted = |name: &String| format!("\"{}\"", name.replace('"', "\"\""));
    let (table, marks) = (row.table, ",?".repeat(row.fields.len()));
    let columns = row.fields.keys().map(quoted).collect::<Vec<_>>().join(",");
    let sql = format!("REPLACE INTO {table} (id,fed_owner,{columns}) VALUES (?,?{marks})");
    let insert = || {
        let values = [row.id.as_str(), owner]
            .into_iter()
            .chain(row.fields.values().map(String::as_str));
        db.prepare_cached(&sql)?.execute(params_from_iter(values)).map(drop)
    };
    let Err(error) = insert() else { return Ok(()) };
    let present = strings(db, "SELECT name FROM pragma_table_info(?)", [table])?;
    let missing: Vec<_> = row.fields.keys().filter(|name| !present.contains(*name)).collect();
    if missing.is_empty() {
        return Err(error);
    }
    for name in missing {
        db.execute(&format!("ALTER TABLE {table} ADD COLUMN {}", quoted(name)), [])?;
    }
    insert()
}

/// Sets or clears the `transport` of `chan_sip` peers, which no rendered row has.
pub(crate) fn set_transports(db: &Connection, peers: &BTreeMap<String, String>, is_set: bool) -> Result<()> {
    if !strings(db, "SELECT name FROM pragma_table_info(?)", ["sip_peer"])?.contains("transport") {
        db.execute("ALTER TABLE sip_peer ADD COLUMN transport", [])?;
    }
    let mut update = db.prepare_cached("UPDATE sip_peer SET transport = ? WHERE id = ?")?;
    peers
        .iter()
        .try_for_each(|(id, list)| update.execute((is_set.then_some(list), id)).map(drop))
}

pub(crate) fn delete(db: &Connection, table: &str, id: &str) -> Result<bool> {
    Ok(db
        .prepare_cached(&format!("DELETE FROM {table} WHERE id = ?"))?
        .execute([id])?
        > 0)
}

/// Deletes all rows but the canary, and returns the number of endpoints.
pub(super) fn clear(db: &Connection) -> Result<usize> {
    let clear = |table: &str| db.execute(&format!("DELETE FROM {table} WHERE id != ?"), [CANARY]);
    let endpoints = clear("endpoint")?;
    for table in TABLES.iter().chain(&["tracked"]) {
        clear(table)?;
    }
    Ok(endpoints)
}

/// Every [`Row::variable`].
pub(crate) fn variables(db: &Connection) -> Result<BTreeMap<String, String>> {
    let mut select = db.prepare_cached("SELECT substr(id, 2), mailboxes FROM aor WHERE id > '~'")?;
    select.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?.collect()
}

/// The users that own a row with this id.
pub(crate) fn owners_of(db: &Connection, id: &str) -> Result<BTreeSet<String>> {
    owners(db, "id = ? AND +fed_owner > ?", [id, BEFORE_USERS])
}

/// The users with rows, from after `after` up to and including `last`.
pub(crate) fn owners_between(db: &Connection, after: Option<&str>, last: Option<&str>) -> Result<BTreeSet<String>> {
    let range = [after.unwrap_or(BEFORE_USERS), last.unwrap_or("\u{10ffff}")];
    owners(db, "fed_owner > ? AND fed_owner <= ?", range)
}

fn owners(db: &Connection, condition: &str, values: [&str; 2]) -> Result<BTreeSet<String>> {
    let mut owners = BTreeSet::new();
    for table in TABLES {
        owners.extend(strings(
            db,
            &format!("SELECT fed_owner FROM {table} WHERE {condition}"),
            values,
        )?);
    }
    Ok(owners)
}

/// The owner of the auths that would otherwise be in the memory of the Asterisk that `started` then.
pub(crate) fn process_owner(started: &str) -> String {
    format!(" {started}")
}

/// Deletes the auths of earlier Asterisk processes, and the aors whose tracking was interrupted.
pub(crate) fn drop_outdated(db: &Connection, started: &str) -> Result<()> {
    let sql = "DELETE FROM auth WHERE fed_owner < ? AND fed_owner != ?";
    db.execute(sql, (BEFORE_USERS, process_owner(started)))?;
    drop_fresh(db)
}

/// Deletes the aors whose tracking was interrupted. An Asterisk that started with them would list no other endpoint.
pub(crate) fn drop_fresh(db: &Connection) -> Result<()> {
    db.execute("DELETE FROM tracked WHERE fresh = 1", []).map(drop)
}

/// The aors that Asterisk lists, without the canary.
pub(crate) fn tracked(db: &Connection) -> Result<BTreeSet<String>> {
    strings(db, "SELECT id FROM tracked WHERE id != ?", [CANARY])
}

/// Lists these aors from now on, and only their endpoints until the next call. Without aors, lists all endpoints.
pub(crate) fn set_fresh(db: &Connection, aors: &[String]) -> Result<()> {
    db.prepare_cached("UPDATE tracked SET fresh = 0 WHERE fresh = 1")?
        .execute([])?;
    let mut insert = db.prepare_cached("REPLACE INTO tracked VALUES (?1 || char(0), ?1, 1)")?;
    aors.iter().try_for_each(|aor| insert.execute([aor]).map(drop))
}

fn strings(db: &Connection, sql: &str, values: impl Params) -> Result<BTreeSet<String>> {
    db.prepare_cached(sql)?.query_map(values, |row| row.get(0))?.collect()
}
