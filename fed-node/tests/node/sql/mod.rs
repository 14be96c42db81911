//! SQL without Asterisk. Live tables and the recording of calls are in the lab.

mod call_records;
mod limits;

pub(crate) use call_records::install_fixture;

use serde_json::{Value, json};

use crate::records::{import, run};
use crate::support::{Federation, Node, Said, write_private};

/// With a time limit that a loaded machine does not reach.
fn sql(node: &Node, args: &[&str]) -> Said {
    node.asks(&[&["-o", "json", "sql", "--timeout", "2m"], args].concat())
}

#[track_caller]
fn rows(node: &Node, args: &[&str]) -> Value {
    let said = sql(node, args);
    assert_eq!(said.code, 0, "{args:?}: {}", said.err);
    said.json()["rows"].take()
}

#[track_caller]
fn expect(said: &Said, code: i32, why: &str) {
    assert!(
        said.code == code && said.err.contains(why),
        "not {code} with {why:?}: {} {}",
        said.code,
        said.err
    );
}

#[test]
fn the_map_is_joined_and_printed_in_each_format() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    node.add_user("alice", "1001").ok();
    node.add_user("bob", "1002").ok();
    run(node, "group add sales --number 600 --member bob").ok();
    let members = "SELECT g.id, u.number, d.technology, u.do_not_disturb, u.mailbox FROM groups g, json_each(g.member) m \
                   JOIN users u ON u.id = m.value JOIN devices d ON d.user = u.id";
    assert_eq!(rows(node, &[members]), json!([["sales", "1002", "pjsip", 0, null]]));
    assert_eq!(rows(node, &["SELECT name, id, live FROM nodes"]), json!([["n1", 1, 1]]));

    // More than one page, and more than a join looks up singly.
    let profiles: String = (0..1_001).map(|number| format!("p{number}\n")).collect();
    run(node, &import(node, "profile", &format!("id\n{profiles}"))).ok();
    let joined = "SELECT count(*) FROM profiles a JOIN profiles b USING (id) WHERE a.id GLOB 'p[0-9]*'";
    assert_eq!(rows(node, &[joined]), json!([[1_001]]));

    let bound = "SELECT id, :text, :zero FROM users WHERE number = :n";
    assert_eq!(
        rows(
            node,
            &[bound, "--param=n=1001", "--param=text=' OR 1; --", "--param=zero=030"]
        ),
        json!([["alice", "' OR 1; --", "030"]])
    );
    let values = "SELECT '=1+1' AS a, -2.5 AS b, NULL AS c, 'x,' || char(27) AS d, x'0aff' AS e;";
    assert_eq!(
        sql(node, &[values, "--format=csv"]).ok().out,
        "a,b,c,d,e\n'=1+1,-2.5,,\"x,\x1b\",0AFF\n"
    );
    let table = node.hears(&["sql", "-"], values).ok().out;
    assert!(table.contains("=1+1") && table.contains("x,\\u{1b}"), "{table}");

    for (statement, why) in [
        (bound, "parameter :text"),
        ("", "exactly one statement"),
        ("SELECT 1; SELECT 2", "exactly one statement"),
        ("SELEC 1", "syntax error"),
        ("SELECT * FROM user", "FROM tables"),
        ("SELECT \"nmae\" FROM users", "no such column"),
    ] {
        expect(&sql(node, &[statement]), 2, why);
    }
    expect(&node.hears(&["sql", "-"], "SELECT 1\0 WHERE 0"), 2, "NUL");
    expect(&node.asks(&["sql", "SELECT 1", "--timeout=1h"]), 2, "at most");
}

#[test]
fn roles_apply_and_no_table_has_a_secret() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    node.add_user("alice", "1001").ok();
    let pin = node.dir.join("pin");
    write_private(&pin, "918273645");
    run(node, &format!("voicemail add alice --pin-file {}", pin.display())).ok();

    let tables = rows(node, &["SELECT name, role FROM tables"]);
    let tables = tables.as_array().unwrap();
    assert!(tables.len() >= fed_core::kinds::all().len() + 12);
    let reader = node.token("reader", &["--role", "reader"]);
    let listed = node
        .asks_as(&reader, &["-o", "json", "sql", "SELECT name, role FROM tables"])
        .ok()
        .json();
    for table in tables {
        let all = format!("SELECT * FROM {}", table[0].as_str().unwrap());
        let found = rows(node, &[&all]);
        let cells = found.as_array().unwrap().iter().flat_map(|row| row.as_array().unwrap());
        for text in cells.filter_map(Value::as_str) {
            let is_digest = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
            assert!(
                !is_digest && !fed_core::sealing::is_sealed(text) && !text.contains("918273645"),
                "{all}: {text}"
            );
        }
        assert_eq!(listed["rows"].as_array().unwrap().contains(table), table[1] == "reader");
    }
    expect(&sql(node, &["SELECT pin FROM voicemails"]), 2, "no such column");
    for statement in [
        "SELECT count(*) FROM main.CDR",
        "SELECT (SELECT id FROM voicemail_messages)",
    ] {
        expect(
            &node.asks_as(&reader, &["sql", statement]),
            3,
            "needs the role operator",
        );
        expect(
            &node.asks_as(&reader, &["sql", "--map", statement]),
            3,
            "needs the role operator",
        );
    }
}

#[test]
fn no_statement_writes_or_opens_a_file() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let file = node.dir.join("other.db");
    for (statement, why) in [
        ("ATTACH 'FILE' AS other", "only SELECT"),
        ("VACUUM INTO 'FILE'", "only SELECT"),
        ("SELECT load_extension('FILE')", "not authorized"),
        ("SELECT readfile('FILE')", "no such function"),
        ("SELECT * FROM pragma_database_list", "only SELECT"),
        ("SELECT 1; PRAGMA hard_heap_limit = 1", "only SELECT"),
        ("DELETE FROM cdr", "only SELECT"),
        ("CREATE TEMP TABLE t (a)", "only SELECT"),
    ] {
        let statement = statement.replace("FILE", file.to_str().unwrap());
        expect(&sql(node, &[&statement]), 2, why);
        expect(&sql(node, &["--map", &statement]), 2, why);
    }
    assert!(!file.exists());
}
