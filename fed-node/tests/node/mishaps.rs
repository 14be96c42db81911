//! What operators do to whole servers: rollbacks, new addresses and wrong clocks.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use fed_chaos::plan::Clock;
use fed_chaos::run::ClockFile;
use serde_json::{Value, json};

use crate::sounds;
use crate::sql::install_fixture;
use crate::support::{Federation, Node, Said, fed_node, free_port, until, write_private};

const YEAR: i64 = 365 * 86_400;

fn finding(node: &Node, name: &str) -> Value {
    let report = node.setup(&["doctor", "-o", "json"]).json();
    let mut checks = report["checks"].as_array().unwrap().iter();
    checks.find(|check| check["check"] == name).unwrap().clone()
}

fn add_user(node: &Node, id: &str, number: &str) {
    until("there is a quorum", || {
        (node.json(&["status"])["quorum"] == true).then_some(())
    });
    node.add_user(id, number).ok();
}

#[test]
fn after_a_rollback_the_diverged_node_stops_and_its_users_are_saved() {
    let mut federation = Federation::start(3);
    let [n1, n2, n3] = &mut federation.nodes[..] else {
        unreachable!()
    };
    n3.terminate();
    n2.terminate();
    let copy = n2.dir.join("copy");
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&n2.data_dir(), &copy])
            .status()
            .unwrap()
            .success()
    );
    n2.run();
    add_user(n1, "only-here", "1001");
    let (audio, sounds) = (sounds::wav(1, 7), n1.dir.join("saved"));
    sounds::add(n1, "welcome", &audio);
    n1.kill();
    n2.kill();
    std::fs::remove_dir_all(n2.data_dir()).unwrap();
    std::fs::rename(copy, n2.data_dir()).unwrap();
    n2.run();
    n3.run();
    add_user(n2, "later", "1002");

    for status in [65, 3] {
        n1.spawn();
        assert_eq!(n1.ends(), status, "{}", n1.log());
    }
    assert!(n1.log().contains("config export --offline"), "{}", n1.log());
    assert!(
        finding(n1, "fed-node")["seen"]
            .as_str()
            .unwrap()
            .contains("has diverged")
    );
    assert_eq!(finding(n2, "replicas")["grade"], "skipped");

    let mut export = fed_node();
    export
        .args(["config", "export", "--offline", "--with-secrets", "--sounds"])
        .args([&sounds, Path::new("--data-dir"), &n1.data_dir()]);
    let (saved, file) = (Said::of(export.output().unwrap()).ok().out, n1.dir.join("saved.yaml"));
    write_private(&file, &saved);
    let difference = n2.asks(&["config", "diff", file.to_str().unwrap()]).out;
    assert!(difference.contains("3 to add, 0 to change"), "{difference}");
    n2.asks(&["config", "apply", file.to_str().unwrap()]).ok();
    assert_eq!(sounds::saved(n3, "welcome"), audio);
    let merged = n3
        .asks(&[
            "config",
            "export",
            "--with-secrets",
            "--sounds",
            sounds.to_str().unwrap(),
        ])
        .ok()
        .out;
    assert!(
        merged.contains("later") && saved.lines().all(|line| merged.contains(line)),
        "{merged}"
    );
}

#[test]
fn all_servers_move_and_one_command_reunites_them() {
    let mut federation = Federation::start(3);
    add_user(&federation.nodes[0], "alice", "1001");
    for node in &mut federation.nodes {
        node.terminate();
        node.peer = free_port();
    }
    let [n1, n2, n3] = &mut federation.nodes[..] else {
        unreachable!()
    };
    let command = ["node", "set-addresses", &n3.peer_address(), &n2.peer_address()];
    n1.run();
    assert!(
        finding(n1, "quorum")["mend"]
            .as_str()
            .unwrap()
            .contains("set-addresses")
    );
    assert_eq!(n1.setup(&command).code, 2, "it runs");
    n1.terminate();
    n1.setup(&command).ok();
    let given = n1.data_dir().join("cluster/addresses");
    assert!(given.exists());
    // The third server starts only when the others have a quorum without it.
    n1.run();
    n2.run();
    add_user(n1, "carol", "1003");
    n3.run();
    federation.settle(3);
    until("the given addresses are no longer trusted", || {
        (!given.exists()).then_some(())
    });
    add_user(&federation.nodes[2], "bob", "1002");
    federation.nodes[1].asks(&["user", "show", "alice"]).ok();
    let moved = &mut federation.nodes[2];
    moved.terminate();
    moved.peer = free_port();
    moved.run();
    let event = format!("n3 has moved to {}", moved.peer_address());
    until("the move is an event", || {
        federation.nodes[0]
            .asks(&["events"])
            .ok()
            .out
            .contains(&event)
            .then_some(())
    });
}

#[test]
fn two_servers_exchange_their_addresses() {
    for size in [2, 3] {
        let mut federation = Federation::start(size);
        add_user(&federation.nodes[0], "alice", "1001");
        let [.., one, other] = &mut federation.nodes[..] else {
            unreachable!()
        };
        one.kill();
        other.kill();
        std::mem::swap(&mut one.peer, &mut other.peer);
        one.run();
        other.run();
        federation.settle(size);
        for node in &federation.nodes {
            until("every node has the new addresses", || {
                let status = node.json(&["status"]);
                let members = status["members"].as_array()?.iter().zip(&federation.nodes);
                let mut known =
                    members.map(|(member, real)| member["address"] == real.peer_address() && member["heard"] == true);
                known.all(|is_known| is_known).then_some(())
            });
        }
        add_user(&federation.nodes[1], "bob", "1002");
    }
}

#[test]
fn a_hangup_signal_does_not_end_the_node() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    assert!(
        Command::new("kill")
            .args(["-HUP", &node.pid().to_string()])
            .status()
            .unwrap()
            .success()
    );
    until("it is logged", || {
        node.log().contains("SIGHUP is ignored").then_some(())
    });
    add_user(node, "alice", "1001");
}

#[test]
fn a_member_that_returns_after_a_recovery_is_not_advised_to_recover() {
    let mut federation = Federation::start(2);
    federation.nodes.iter_mut().for_each(Node::kill);
    federation.nodes[0].setup(&["recover", "--yes"]).ok();
    federation.nodes.iter_mut().for_each(Node::run);
    let remedy = finding(&federation.nodes[1], "quorum")["mend"].to_string();
    assert!(
        remedy.contains("join again") && !remedy.contains("fed-node recover"),
        "{remedy}"
    );
}

/// Gives the node a wall clock that can be set while it runs.
fn own_clock(node: &mut Node) -> ClockFile {
    let clock = ClockFile::make(&node.dir.join("clock"), Clock::Wall).unwrap();
    let variable = |word: &String| {
        word.split_once('=')
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
    };
    node.environment.extend(clock.through().iter().filter_map(variable));
    clock
}

/// Sets the clock of a running node, and waits for its warning.
fn set_running(node: &Node, clock: &ClockFile, offset_s: i64) {
    let warnings = || ["the clock has jumped", "the clock was set back"].map(|text| node.log().matches(text).count());
    let before = warnings();
    clock.jump(offset_s).unwrap();
    until("the node warns of the jump", || (warnings() != before).then_some(()));
}

/// Stores a call record and a recording of this age. Returns the recording's file.
fn store(node: &Node, records: &rusqlite::Connection, id: i64, age_s: i64) -> PathBuf {
    let started = UNIX_EPOCH.elapsed().unwrap().as_secs() as i64 - age_s;
    records
        .execute(
            "INSERT INTO cdr (id, started, call_id) VALUES (?, ?, 'c')",
            (id, started),
        )
        .unwrap();
    let file = node.data_dir().join(format!(
        "recordings/{started:010}000-1~1-7.1~gone~30~user~ann~1001~1002.wav"
    ));
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::fs::write(&file, [0; 100]).unwrap();
    file
}

#[test]
fn a_clock_that_is_years_off_deletes_nothing_that_is_not_due() {
    let mut clock = None;
    let mut federation = Federation::start_with(1, |_, node| clock = Some(own_clock(node)));
    let (node, clock) = (&mut federation.nodes[0], clock.unwrap());
    let records = install_fixture(node);
    records.execute("DELETE FROM cdr", []).unwrap();
    node.asks(&["setting", "unset", "cdr_retention_days"]).ok();
    node.asks(&["ban", "add", "192.0.2.7", "--until", "1h"]).ok();
    let mut kept = vec![store(node, &records, 1, 86_400)];
    // While it runs, at its start, and right again. Each start deletes what is due, which the old pair shows.
    for (offset_s, is_set_at_boot) in [(5 * YEAR, false), (9 * YEAR, true), (-25 * YEAR, false), (0, false)] {
        if is_set_at_boot {
            node.terminate();
            clock.jump(offset_s).unwrap();
        } else {
            set_running(node, &clock, offset_s);
        }
        kept.push(store(node, &records, kept.len() as i64 + 1, -offset_s));
        let due = store(node, &records, 99, 40 * YEAR);
        if !is_set_at_boot {
            node.terminate();
        }
        node.run();
        let ids = || node.json(&["sql", "SELECT id FROM cdr ORDER BY id"])["rows"].take();
        until("what is due is deleted", || {
            (!due.exists() && !ids().to_string().contains("99")).then_some(())
        });
        assert_eq!(
            ids(),
            json!(Vec::from_iter((1..=kept.len()).map(|id| [id]))),
            "{offset_s}"
        );
        assert!(kept.iter().all(|file| file.exists()), "{offset_s}");
        node.asks(&["ban", "show", "192.0.2.7"]).ok();
    }
}

#[test]
fn a_federation_founded_on_a_wrong_clock_grows_and_rotates_its_ca_once_the_clock_is_right() {
    for offset_s in [5 * YEAR, -25 * YEAR] {
        let root = tempfile::tempdir().unwrap();
        let (mut first, mut second) = (Node::new(root.path(), "n1"), Node::new(root.path(), "n2"));
        let clock = own_clock(&mut first);
        clock.jump(offset_s).unwrap();
        let mut init = fed_node();
        init.arg("init").args(first.config()).envs(first.environment.clone());
        Said::of(init.output().unwrap()).ok();
        first.spawn();
        until("it serves", || first.log().contains("serving").then_some(()));
        clock.jump(0).unwrap();
        second.setup(&["join", &first.invitation()]).ok();
        second.run();
        add_user(&second, "alice", "1001");
        std::fs::write(first.data_dir().join("security/new-authority"), "").unwrap();
        until("the CA is replaced", || {
            first.log().contains("CA rotation complete").then_some(())
        });
        add_user(&first, "bob", "1002");
    }
}
