//! Limits on time, memory and rows, and nodes that do not answer.

use std::fs;
use std::process::Stdio;

use serde_json::json;

use super::{expect, rows, sql};
use crate::records::{fails, run};
use crate::support::{Federation, Node, Signal, signal, until};

const ENDLESS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)";

/// The fields of `/proc/PID/stat` from the state on, unless the process has ended.
fn stat(pid: u32) -> Option<Vec<String>> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields: Vec<String> = text.rsplit_once(") ")?.1.split(' ').map(str::to_owned).collect();
    (fields[0] != "Z").then_some(fields)
}

/// A child of the node that is running, and has used a tenth of a second.
fn busy_worker(node: &Node) -> Option<u32> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let mut pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.find(|pid| stat(*pid).is_some_and(|it| it[0] == "R" && it[1] == node.pid().to_string() && it[11].len() > 1))
}

#[test]
fn memory_and_rows_are_limited() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let sorted = format!("{ENDLESS} SELECT count(DISTINCT printf('%100000d', i)) FROM (SELECT i FROM n LIMIT 300)");
    fails(node, "setting set sql_memory_mb 1", 2, "from 16");
    run(node, "setting set sql_memory_mb 16").ok();
    expect(&sql(node, &[&sorted]), 3, "memory limit");
    expect(
        &sql(node, &["--map", &sorted]),
        3,
        "at n1: the query exceeded its memory limit",
    );
    assert_eq!(rows(node, &["SELECT 1"]), json!([[1]]));
    run(node, "setting set sql_memory_mb 128").ok();
    assert_eq!(rows(node, &[&sorted]), json!([[300]]));

    expect(&sql(node, &["SELECT zeroblob(1e9)"]), 3, "a value exceeds");
    expect(
        &sql(node, &[&format!("{ENDLESS} SELECT i FROM n")]),
        3,
        "truncated after 100000 rows",
    );
    let wide = format!("{ENDLESS} SELECT printf('%100000d', i) FROM n");
    expect(&sql(node, &[&wide]), 3, "truncated after 39 rows");
    expect(&sql(node, &["--map", &wide]), 3, "too many rows");
}

#[test]
fn a_runaway_query_ends_with_its_time_its_client_or_its_node() {
    let mut federation = Federation::start(2);
    let runaway = format!("{ENDLESS} SELECT count(*) FROM n");
    let [asked, other] = &mut federation.nodes[..] else {
        unreachable!()
    };
    expect(&asked.asks(&["sql", "--timeout=1s", &runaway]), 3, "time limit");
    expect(
        &asked.asks(&["sql", "--timeout=1s", "--map", &runaway]),
        3,
        "time limit",
    );
    until("the workers end", || {
        busy_worker(asked).or(busy_worker(other)).is_none().then_some(())
    });

    for kills_node in [false, true] {
        let mut command = asked.way(&asked.program).command();
        let mut client = command
            .args(["sql", "--timeout=4m", "--map", &runaway])
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let worker = until("a worker runs", || busy_worker(other));
        let niceness = |pid| stat(pid).unwrap()[16].parse::<i32>().unwrap();
        assert_eq!(niceness(worker), (niceness(other.pid()) + 10).min(19));
        if kills_node {
            other.kill()
        } else {
            client.kill().unwrap()
        }
        until("the worker ends", || stat(worker).is_none().then_some(()));
        client.kill().unwrap();
        client.wait().unwrap();
    }
}

#[test]
fn a_partial_result_names_the_nodes_that_do_not_answer() {
    let mut federation = Federation::start(3);
    let [n1, n2, n3] = &mut federation.nodes[..] else {
        unreachable!()
    };
    fs::write(n2.data_dir().join("cdr.db"), "no database ".repeat(100)).unwrap();
    expect(
        &sql(n1, &["SELECT * FROM cdr"]),
        8,
        "without n2: cannot read its call record store",
    );

    signal(n3.pid(), Signal::STOP);
    let said = sql(n1, &["--map", "SELECT count(*) FROM channels"]);
    n3.kill();
    expect(&said, 8, "without n3");
    assert_eq!(said.json()["rows"], json!([["n1", 0], ["n2", 0]]));
    assert_eq!(said.json()["missing"][0]["node"], "n3");
    for filter in ["= 'n2'", "!= 'n3'", "IN ('n1', 'n2')"] {
        assert_eq!(
            rows(n1, &[&format!("SELECT count(*) FROM channels WHERE node {filter}")]),
            json!([[0]])
        );
    }

    n2.kill();
    let said = sql(n1, &["SELECT * FROM calls"]);
    expect(&said, 8, "without n2");
    assert!(
        said.err.contains("without n3") && !said.err.contains("stale"),
        "{said:?}"
    );
    until("the map is read from the replica", || {
        let said = sql(n1, &["SELECT count(*) FROM nodes"]).ok();
        (said.err.contains("stale") && said.json()["rows"] == json!([[3]])).then_some(())
    });
}
