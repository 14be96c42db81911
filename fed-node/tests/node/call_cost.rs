//! The CPU time and peer traffic that a call costs each node, as part of `make bench-nodes`.

use std::collections::HashMap;
use std::process::Command;
use std::time::{Duration, Instant};

use fed_ari::sim::{CallOutcome, PhoneScript};
use fed_ari::stanzas::{Asking, ConfigFile, StanzaOptions, stanzas};

use crate::asterisk::Asterisks;
use crate::idle::cpu_ms;
use crate::support::{Node, until};

/// Shorter than an unused connection stays open, so that none closes with its counters.
const WINDOW: Duration = Duration::from_secs(10);
const CALLS: u32 = 500;

fn dialplan(node: &Node) -> String {
    let options = StanzaOptions {
        ari_user: "fed".to_owned(),
        ari_password: "secret".to_owned(),
        http: ([127, 0, 0, 1], 0).into(),
        http_prefix: String::new(),
        app: "fed".to_owned(),
        agi: format!("127.0.0.1:{}", node.agi),
        asking: Asking::default(),
        refresh_events: true,
    };
    let all = stanzas(&options, |_| ConfigFile::default()).unwrap();
    all.into_iter()
        .find(|stanza| stanza.file == "extensions.conf")
        .unwrap()
        .text
}

/// The bytes that each connection between nodes has sent and received, by process and addresses.
fn traffic(nodes: &[Node]) -> HashMap<(u32, String), f64> {
    let output = Command::new("ss")
        .args(["-tinpHO", "state", "established"])
        .output()
        .unwrap();
    let ports: Vec<_> = nodes.iter().map(|node| format!(":{}", node.peer)).collect();
    let connection = |line: &str| {
        let number = |name: &str| line.split_once(name)?.1.split([' ', ',']).next()?.parse::<u32>().ok();
        let ends: Vec<_> = line.split_whitespace().skip(2).take(2).collect();
        let bytes = ["bytes_sent:", "bytes_received:"].map(|name| f64::from(number(name).unwrap_or(0)));
        let is_peer = ends.iter().any(|end| ports.iter().any(|port| end.ends_with(port)));
        is_peer.then_some(((number("pid=")?, ends.concat()), bytes.iter().sum()))
    };
    String::from_utf8(output.stdout)
        .unwrap()
        .lines()
        .filter_map(connection)
        .collect()
}

/// Each node's CPU milliseconds and bytes per second while `during` runs, and the seconds that took.
fn usage(nodes: &[Node], during: impl FnOnce()) -> (Vec<[f64; 2]>, f64) {
    let sample = || (traffic(nodes), Vec::from_iter(nodes.iter().map(cpu_ms)), Instant::now());
    let before = sample();
    during();
    let after = sample();
    let seconds = (after.2 - before.2).as_secs_f64();
    let of = |(index, node): (usize, &Node)| {
        let own = after.0.iter().filter(|((pid, _), _)| *pid == node.pid());
        let bytes = own.map(|(key, bytes)| bytes - before.0.get(key).unwrap_or(&0.0)).sum();
        [after.1[index] - before.1[index], bytes].map(|amount| amount / seconds)
    };
    (nodes.iter().enumerate().map(of).collect(), seconds)
}

/// A phone at the last node calls one at the node before it.
pub(crate) fn measure(nodes: &[Node], asterisks: &Asterisks) {
    let ends = [nodes.len() - 1, nodes.len() - 2];
    let [caller, callee] = ends.map(|index| {
        let (id, asterisk) = (format!("user{index}"), &asterisks.all[index]);
        nodes[0].add_user(&id, &(2_000 + index).to_string()).ok();
        asterisk.load_dialplan(&dialplan(&nodes[index]));
        asterisk.phone(&id, PhoneScript::Answer { after: Duration::ZERO });
        asterisk.register(&id, &format!("sip:{id}@127.0.0.1:20001"));
        until("the phone is bound", || {
            nodes[0].asks(&["where", &id]).out.contains("20001").then_some(())
        });
        id
    });
    // The window in which idle work is measured.
    let (idle, _) = usage(nodes, || std::thread::sleep(WINDOW));
    let (busy, seconds) = usage(nodes, || {
        asterisks.runtime.block_on(async {
            let mut pace = tokio::time::interval(WINDOW / CALLS);
            for _ in 0..CALLS {
                pace.tick().await;
                let outcome = asterisks.all[ends[0]].call(&caller, &callee).outcome().await;
                assert!(matches!(outcome, CallOutcome::Answered { .. }), "{outcome:?}");
            }
        });
    });
    let status = nodes[0].json(&["status"]);
    let members = status["members"].as_array().unwrap();
    let role_of = |index: usize| {
        let member = members
            .iter()
            .find(|member| member["name"] == nodes[index].name)
            .unwrap();
        match ends.iter().position(|end| *end == index) {
            Some(end) => ["caller's", "callee's"][end],
            None if member["id"] == status["leader"] => "leader",
            None => member["role"].as_str().unwrap(),
        }
    };
    for role in ["caller's", "callee's", "leader", "voter", "learner", "edge"] {
        let group: Vec<_> = (0..nodes.len()).filter(|index| role_of(*index) == role).collect();
        let [cpu, bytes] = [0, 1].map(|what| {
            let extra: f64 = group.iter().map(|index| busy[*index][what] - idle[*index][what]).sum();
            extra * seconds / f64::from(CALLS) / group.len() as f64
        });
        if !group.is_empty() {
            println!(
                "per call among {} nodes, {} {role}: {cpu:.2} ms, {bytes:.0} bytes",
                nodes.len(),
                group.len()
            );
        }
    }
}
