use std::{fs, sync::Arc};

use super::{Row, Store, tables::*};

fn store() -> (tempfile::TempDir, Arc<Store>) {
    let folder = tempfile::tempdir().expect("a folder");
    let store = Store::new(folder.path().into());
    store.create().expect("a database");
    (folder, store)
}

fn select(store: &Store, sql: &str) -> Vec<String> {
    let rows = store.transact(|db| db.prepare(sql)?.query_map([], |row| row.get(0))?.collect());
    rows.expect("a valid query")
}

fn write(store: &Store, owner: &str, rows: &[Row]) -> usize {
    store.transact(|db| replace(db, owner, rows)).expect("a write").len()
}

#[test]
fn a_number_that_changes_hands_survives_in_either_order() {
    for order in [["ann", "bob"], ["bob", "ann"]] {
        let (_folder, store) = store();
        write(&store, "ann", &[Row::variable("N", "ann")]);
        for user in order {
            write(
                &store,
                user,
                (user == "bob").then(|| Row::variable("N", "bob")).as_slice(),
            );
        }
        assert_eq!(select(&store, "SELECT mailboxes FROM aor_any WHERE id = '~N'"), ["bob"]);
    }
}

#[test]
fn text_is_stored_verbatim_and_only_differences_are_written() {
    let (_folder, store) = store();
    let rows = [Row::new("endpoint", "007", [("@a\"b".into(), "O'Brien\"; --".into())])];
    assert_eq!([write(&store, "007", &rows), write(&store, "007", &rows)], [1, 0]);
    assert_eq!(write(&store, "007", &[Row::new("endpoint", "007", [])]), 0);
    assert_eq!(store.withdraw().expect("a withdrawal"), 1);
    assert!(store.transact(|db| replace(db, "007", &rows)).is_err());
}

#[test]
fn listings_hold_only_tracked_devices_and_answer_no_lookup() {
    let (_folder, store) = store();
    for id in ["ann", "bob"] {
        write(&store, id, &[Row::new("endpoint", id, [("aors".into(), id.into())])]);
    }
    let listing = "SELECT aors FROM endpoint_listed WHERE id LIKE '%'";
    store.transact(|db| set_fresh(db, &["ann".into()])).expect("a write");
    assert_eq!(select(&store, listing), ["ann"]);
    store.transact(|db| set_fresh(db, &[])).expect("a write");
    assert_eq!(select(&store, listing), ["fed-realtime", "ann"]);
    assert!(select(&store, "SELECT aors FROM endpoint_listed WHERE id = 'ann'").is_empty());
}

#[test]
fn a_damaged_file_is_reported_and_a_replaced_one_is_noticed() {
    let (folder, store) = store();
    let first = store.generation().expect("an open file");
    let other = Store::new(folder.path().into());
    other.delete().expect("a deletion");
    fs::write(other.path(), [7; 4096]).expect("a write");
    assert!(
        other
            .create()
            .expect_err("no database")
            .to_string()
            .contains("asterisk-config")
    );
    other.delete().expect("a deletion");
    other.create().expect("a database");
    assert_ne!(store.generation().expect("an open file"), first);
}

#[test]
fn a_file_of_schema_1_opens() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = Store::new(folder.path().into());
    fs::write(store.path(), include_bytes!("../../tests/fixtures/realtime-1.db")).expect("a copy");
    assert_eq!(write(&store, "ann", &[Row::variable("FED_DEVICES_1001", "ann")]), 0);
}

#[test]
fn several_variables_share_one_column() {
    let column = |variables: &[&str]| {
        let fields = variables
            .iter()
            .map(|variable| ("set_var".to_owned(), (*variable).to_owned()));
        Row::new("endpoint", "ann", fields)
            .fields
            .remove("set_var")
            .expect("a column")
    };
    assert_eq!(column(&["A=1,2"]), "A=1,2");
    assert_eq!(
        column(&["A=1,(2", "CDR(b)=", "C=x=y"]),
        r"ARRAY(A,CDR(b),C)=1\\,\\(2,,x=y"
    );
    assert_eq!(column(&[&format!("A={:510}", 1), "B=2"]), "B=2");
}
