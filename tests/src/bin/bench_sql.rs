//! `make bench-sql`: live queries, map-reduce, and calls beside runaway queries.
//!
//! A query is timed as a whole command, with the start of the process and the TLS handshake.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::figures::Figures;
use fed_tests::lab::{FedNode, Lab, Version, available};
use fed_tests::phone::{Call, Transport};
use rusqlite::Connection;
use serde_json::{Value, json};

const DEADLINE: Duration = Duration::from_secs(60);
const ROUNDS: usize = 20;

const AGGREGATES: [&str; 2] = [
    "SELECT sum(billsec) AS seconds, count(*) FROM cdr WHERE disposition = 'ANSWERED'",
    "SELECT sum(billsec) AS seconds, count(*), caller_device FROM cdr GROUP BY caller_device",
];

fn main() -> Result<()> {
    if let [_, store, statement] = std::env::args().collect::<Vec<_>>().as_slice() {
        println!("{}", direct(store, statement)?);
        return Ok(());
    }
    available().context("the benchmark needs real Asterisks")?;
    let records = fed_tests::parameter("RECORDS", 1_000_000)?;
    let mut lab = Lab::start_federated(&[Version::V22, Version::V16, Version::V22])?;
    measure(&lab, records).inspect_err(|_| lab.keep_logs())
}

fn measure(lab: &Lab, records: u32) -> Result<()> {
    let mut phones = Vec::new();
    for (index, host) in lab.hosts.iter().enumerate() {
        fs::write(host.asterisk.etc().join("cdr.conf"), "[general]\nenable=yes\n")?;
        host.asterisk.cli("module reload cdr")?;
        lab.add_user(index, &format!("user{index}"), &[])?;
        phones.push(lab.registered(&format!("user{index}"), Transport::Udp, index)?);
    }
    let connect = |from: usize| -> Result<Call> {
        let mut call = phones[from].call(lab.hosts[from].sip(), phones[(from + 1) % 3].id())?;
        call.wait_answer(DEADLINE)?;
        Ok(call)
    };
    let node = lab.hosts[0].node()?;
    eventually(DEADLINE, || rows(node, &["SELECT * FROM bridges"]))?;
    let mut calls = (0..3)
        .map(|from| eventually(DEADLINE, || connect(from)))
        .collect::<Result<Vec<_>>>()?;
    live_queries(node)?;
    calls.iter_mut().try_for_each(Call::hang_up)?;
    runaways(node, || connect(0))?;
    map_reduce(lab, records)
}

fn rows(node: &FedNode, args: &[&str]) -> Result<Value> {
    Ok(node.json(&[&["sql", "--timeout", "2m"], args].concat())?["rows"].take())
}

fn timed<T>(figures: &mut Figures, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    work().inspect(|_| figures.add(start.elapsed()))
}

fn live_queries(node: &FedNode) -> Result<()> {
    println!("live queries with three calls up (target: at most 100 ms); the first asks no server");
    for statement in [
        "VALUES (1), (2), (3)",
        "SELECT node, count(*) FROM channels GROUP BY node",
        "SELECT * FROM calls",
    ] {
        let mut figures = Figures::default();
        for _ in 0..ROUNDS {
            let found = timed(&mut figures, || rows(node, &[statement]))?;
            ensure!(found.as_array().map(Vec::len) == Some(3), "{statement}: {found}");
        }
        println!("  {statement}: {}", figures.words());
    }
    Ok(())
}

fn runaways(node: &FedNode, connect: impl Fn() -> Result<Call>) -> Result<()> {
    let term = || node.json(&["status"])?["term"].as_u64().context("no term");
    let setup = || -> Result<String> {
        let mut figures = Figures::default();
        (0..ROUNDS).try_for_each(|_| timed(&mut figures, &connect)?.hang_up())?;
        Ok(figures.words())
    };
    println!("call setup between servers: {}", setup()?);
    let before = term()?;
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
    let start = |_| node.follow(&["sql", "--timeout", "4m", "--map", endless]);
    let _runaways = (0..4).map(start).collect::<Result<Vec<_>>>()?;
    eventually(DEADLINE, || {
        node.run(&["sql", "--timeout", "1s", "SELECT 1"])
            .err()
            .context("a worker is free")
    })?;
    println!(
        "  with four runaway queries at each node: {}; {} elections",
        setup()?,
        term()? - before
    );
    Ok(())
}

/// The sum of a statement's first column, with SQLite's default settings.
fn direct(store: &str, statement: &str) -> rusqlite::Result<i64> {
    Connection::open(store)?
        .prepare(statement)?
        .query_map([], |row| row.get::<_, i64>(0))?
        .sum()
}

/// Runs [`direct`] on all stores. Threads would share the lock of SQLite's allocator, and slow the baseline down.
fn in_parallel(stores: &[PathBuf], statement: &str) -> Result<i64> {
    let program = std::env::current_exe()?;
    let start = |store| {
        Command::new(&program)
            .arg(store)
            .arg(statement)
            .stdout(Stdio::piped())
            .spawn()
    };
    let mut sum = 0;
    for child in stores.iter().map(start).collect::<Vec<_>>() {
        sum += String::from_utf8(child?.wait_with_output()?.stdout)?
            .trim()
            .parse::<i64>()?;
    }
    Ok(sum)
}

fn map_reduce(lab: &Lab, records: u32) -> Result<()> {
    let stores = lab.hosts.iter().map(|host| Ok(host.node()?.data_dir().join("cdr.db")));
    let stores = stores.collect::<Result<Vec<_>>>()?;
    let fill = format!(
        "PRAGMA synchronous = OFF;
         WITH RECURSIVE n(i, t) AS (SELECT 1, unixepoch() - 2000000 UNION ALL SELECT i + 1, t + 1 FROM n LIMIT {records})
         INSERT INTO cdr SELECT t, NULL, '1-' || t || '.' || i, 1, t + 5, t + 5 + i % 300, 5 + i % 300, i % 300,
            iif(i % 4, 'ANSWERED', 'BUSY'), 1000 + i % 199, 'A Caller', 'user' || (i % 199), 1000 + i % 97, NULL,
            'fed-users', 1000 + i % 97, 'Dial', 'PJSIP/user-' || i, 'PJSIP/fed-node-2-' || i, t || '.' || i, NULL, NULL
         FROM n"
    );
    for store in &stores {
        Connection::open(store)?.execute_batch(&fill)?;
    }
    println!("map-reduce over {records} records per node (target: at most 1.3 times direct), median of 3");
    for map in AGGREGATES {
        let (mut direct, mut federated) = (Figures::default(), Figures::default());
        for _ in 0..3 {
            let expected = timed(&mut direct, || in_parallel(&stores, map))?;
            let args = ["--map", map, "--reduce", "SELECT sum(seconds) FROM results"];
            let found = timed(&mut federated, || rows(lab.hosts[0].node()?, &args))?;
            ensure!(found == json!([[expected]]), "{found} instead of {expected}");
        }
        let (direct, federated) = (direct.percentile(0.5), federated.percentile(0.5));
        println!(
            "  {map}: {federated:.0} ms, direct {direct:.0} ms, {:.2} times",
            federated / direct
        );
    }
    Ok(())
}
