//! Queries over stores that the tests fill: push-down, map-reduce and retention.

use std::fs::File;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rusqlite::Connection;
use rusqlite::types::ValueRef;
use serde_json::{Value, json};

use super::{expect, rows, sql};
use crate::records::{fails, run};
use crate::support::{Federation, Node, until};

/// Gives the node a store of format 1, as a node of the lab wrote it.
pub(crate) fn install_fixture(node: &Node) -> Connection {
    run(node, "setting set cdr_retention_days 36500").ok();
    let path = node.data_dir().join("cdr.db");
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/cdr-1.db.gz");
    let mut fixture = flate2::read::GzDecoder::new(File::open(fixture).unwrap());
    std::io::copy(&mut fixture, &mut File::create(&path).unwrap()).unwrap();
    Connection::open(path).unwrap()
}

fn fill(node: &Node, count: u32) {
    let insert = format!(
        "DELETE FROM cdr;
         WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {count})
         INSERT INTO cdr (id, started, call_id, billsec, caller_number, caller_name, caller_device, user_field)
         SELECT i, 1000000 + i * 37 % 301, 'c' || (i % 400), nullif(i % 7, 3), iif(i % 5, '', '0') || (i % 13),
            '[\"ann\", \"Ann\", \"Özil\", \"\", null]' ->> (i % 5), iif(i % 3, 'alice', NULL), printf('%7000d', i) FROM n"
    );
    install_fixture(node).execute_batch(&insert).unwrap();
}

fn direct(db: &Connection, statement: &str) -> Value {
    let mut statement = db.prepare(statement).unwrap();
    let width = statement.column_count();
    let rows = statement.query_map([], |row| {
        Ok(Value::from_iter((0..width).map(
            |column| match row.get_ref_unwrap(column) {
                ValueRef::Null => Value::Null,
                ValueRef::Integer(integer) => integer.into(),
                text => text.as_str().unwrap().into(),
            },
        )))
    });
    rows.unwrap().map(Result::unwrap).collect()
}

const CONDITIONS: &[&str] = &[
    "caller_number = 5",
    "caller_number = CAST(5 AS INTEGER)",
    "caller_number > 5",
    "caller_number IN ('05', '7', NULL)",
    "caller_name = 'ANN' COLLATE NOCASE",
    "caller_name != 'ANN' COLLATE NOCASE",
    "caller_name LIKE 'a%'",
    "caller_name GLOB 'Ö*'",
    "caller_name < x'00'",
    "caller_name IS NULL",
    "billsec IS NOT NULL",
    "billsec IS NOT 2",
    "billsec = '4'",
    "billsec <= 1.5",
    "(billsec, id) > (5, 300)",
    "started BETWEEN 1000010 AND 1000000 + 200",
    "node = 'n2'",
    "node < 'n2'",
];

const STATEMENTS: &[&str] = &[
    "SELECT node, id FROM cdr ORDER BY caller_name DESC, billsec, id, node",
    "SELECT node, id FROM cdr WHERE id % 50 = 0 ORDER BY node DESC, id DESC LIMIT 12 OFFSET 9",
    "SELECT caller_name, count(*), sum(billsec) FROM cdr GROUP BY 1 ORDER BY 1 DESC",
    "SELECT DISTINCT billsec FROM cdr ORDER BY 1",
    "SELECT (SELECT min(billsec) FROM cdr), (SELECT max(started) FROM cdr)",
    "SELECT count(*), sum(b.id) FROM cdr a JOIN cdr b USING (call_id) WHERE a.node = 'n1' AND b.billsec > a.billsec",
    "SELECT count(*), count(d.id), count(c.id) FROM devices d FULL JOIN cdr c ON d.id = c.caller_device",
    "SELECT d.user, count(*) FROM cdr LEFT JOIN devices d ON d.id = caller_device GROUP BY 1 ORDER BY 1",
    // All values of user_field at n1 exceed the limit, so these work only if that node filters and sorts.
    "SELECT sum(length(user_field)) FROM cdr WHERE started > abs(-1000290)",
    "SELECT trim(user_field) FROM cdr ORDER BY id DESC LIMIT 2",
];

#[test]
fn a_federated_query_equals_the_same_query_on_one_database() {
    let federation = Federation::start(2);
    let asked = &federation.nodes[1];
    asked.add_user("alice", "1001").ok();
    let whole = Connection::open_in_memory().unwrap();
    for (node, count) in federation.nodes.iter().zip([700, 520]) {
        fill(node, count);
        let path = node.data_dir().join("cdr.db");
        whole.execute("ATTACH ? AS ?", (path.to_str(), &node.name)).unwrap();
    }
    let union = "CREATE TABLE main.cdr AS SELECT 'n1' AS node, * FROM n1.cdr UNION ALL SELECT 'n2', * FROM n2.cdr;
                 CREATE TABLE devices AS SELECT 'alice' AS id, 'alice' AS user";
    whole.execute_batch(union).unwrap();

    let mut random = StdRng::seed_from_u64(33);
    let generated = CONDITIONS.iter().map(|first| {
        let second = CONDITIONS.choose(&mut random).unwrap();
        let conditions = [
            (*first).to_owned(),
            format!("{first} AND {second}"),
            format!("{first} OR {second}"),
        ];
        conditions
            .map(|condition| format!("SELECT count(*), sum(id) FROM cdr WHERE {condition}"))
            .join(" UNION ALL ")
    });
    for statement in generated.chain(STATEMENTS.iter().copied().map(str::to_owned)) {
        assert_eq!(rows(asked, &[&statement]), direct(&whole, &statement), "{statement}");
    }

    let total = "SELECT sum(length(user_field)) AS n FROM cdr LEFT JOIN devices d ON d.id = caller_device";
    expect(&sql(asked, &[total]), 3, "--map and --reduce");
    assert_eq!(
        rows(asked, &["--map", total, "--reduce", "SELECT sum(n) FROM results"]),
        direct(&whole, total)
    );
    let map = "SELECT count(*) AS n, node FROM cdr WHERE id > :least GROUP BY node";
    let reduce = "SELECT name, n + :least FROM results JOIN nodes ON name = node ORDER BY 1";
    assert_eq!(
        rows(asked, &["--map", map, "--reduce", reduce, "--param=least=9"]),
        json!([["n1", 700], ["n2", 520]])
    );
}

#[test]
fn a_store_of_format_1_opens_whole_and_old_records_expire() {
    let mut federation = Federation::start(1);
    let node = &mut federation.nodes[0];
    let store = install_fixture(node);
    let columns = direct(&store, "SELECT group_concat(name) FROM pragma_table_info('cdr')");
    let all = format!("SELECT {} FROM cdr ORDER BY id", columns[0][0].as_str().unwrap());
    assert!(direct(&store, &all)[1].is_array());
    assert_eq!(rows(node, &[&all]), direct(&store, &all));

    store
        .execute_batch("UPDATE cdr SET started = unixepoch() - iif(id = 2, 29, 31) * 86400")
        .unwrap();
    fails(node, "setting set cdr_retention_days 0", 2, "from 1");
    run(node, "setting set cdr_retention_days 30").ok();
    // A starting node prunes at once.
    node.terminate();
    node.run();
    until("only the recent record is left", || {
        (node.json_if_ok(&["sql", "SELECT id FROM cdr"])?["rows"] == json!([[2]])).then_some(())
    });
}

/// The fixture has the parts of two servers for one call, as nodes of the lab stored them.
#[test]
fn stored_accounts_open_whole_and_more_are_read_than_fit_into_one_reply() {
    const CALLS: u32 = 9_000;
    let federation = Federation::start(2);
    let parts = include_str!("../../fixtures/accounts-1.jsonl").lines();
    for (node, part) in federation.nodes.iter().zip(parts) {
        let store = install_fixture(node);
        store
            .execute_batch(include_str!("../../fixtures/accounts-1.sql"))
            .unwrap();
        let insert = format!(
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {CALLS})
             INSERT INTO cdr_accounts (started, call_id, is_open, is_whole, part) SELECT i / 7, 'c' || i, i = 5, 1, ? FROM n"
        );
        store.execute(&insert, [part]).unwrap();
        // These exceed every limit, so the query works only if the nodes apply its condition.
        let later = "INSERT INTO cdr (started, call_id, caller_name) VALUES (10000, 'x', printf('%5000000d', 1));
                     INSERT INTO cdr_accounts (started, call_id, is_open, is_whole, part)
                     VALUES (10000, 'x', 0, 1, printf('%5000000d', 1))";
        store.execute_batch(later).unwrap();
    }
    let all = "SELECT count(*), direction, caller_number, answered_by, last_group, end_cause, call_outcome \
               FROM cdr_calls WHERE started < 10000 GROUP BY 2, 3, 4, 5, 6, 7";
    assert_eq!(
        rows(&federation.nodes[0], &[all]),
        json!([[
            CALLS - 1,
            "inbound",
            "15550100",
            "ann10",
            "group13",
            "hung up",
            "answered"
        ]])
    );
}

#[test]
fn the_records_of_a_node_that_has_left_are_found_once() {
    let mut federation = Federation::start(2);
    let (staying, leaving) = (&federation.nodes[0], &federation.nodes[1]);
    fill(leaving, 700);
    let recent = "UPDATE cdr SET started = unixepoch() - id % 9";
    let store = Connection::open(leaving.data_dir().join("cdr.db")).unwrap();
    store.execute_batch(recent).unwrap();
    let all = "SELECT count(*), count(DISTINCT trim(user_field)), sum(billsec), sum(started) FROM cdr";
    let all = ["--map", all, "--reduce", "SELECT * FROM results WHERE \"count(*)\" > 0"];
    let totals = |node| rows(node, &all)[0].as_array().unwrap()[1..].to_vec();
    let before = totals(staying);
    assert_eq!(before[0], 700);
    crate::records::prints(leaving, "leave --dry-run", "its call records move");

    let blocked = staying.data_dir().join("cdr.db");
    std::fs::create_dir(&blocked).unwrap();
    fails(leaving, "leave --yes", 3, "cannot hand over its call records");
    std::fs::remove_dir(blocked).unwrap();
    assert_eq!(totals(staying), before);

    // The sender cannot finish a batch that the receiver has stored, as after a crash or a lost reply.
    let interrupt = "CREATE TRIGGER interrupt BEFORE DELETE ON cdr WHEN old.id = 3 BEGIN SELECT raise(ABORT, 'x'); END";
    store.execute_batch(interrupt).unwrap();
    fails(leaving, "leave --yes", 3, "cannot hand over its call records");
    federation.nodes[1].kill();
    store.execute_batch("DROP TRIGGER interrupt").unwrap();
    federation.nodes[1].run();
    let (staying, leaving) = (&federation.nodes[0], &federation.nodes[1]);
    until("the restarted node has finished the batch", || {
        (staying.json_if_ok(&["sql", "SELECT count(*), count(DISTINCT node) FROM cdr"])?["rows"] == json!([[700, 2]]))
            .then_some(())
    });

    run(leaving, "leave --yes").ok();
    federation.nodes[1].ends();
    assert_eq!(rows(&federation.nodes[0], &all)[0].as_array().unwrap()[1..], before);
}
