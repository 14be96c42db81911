//! The idle work of each kind of node as a federation grows: `make bench-nodes`.

use std::collections::HashSet;
use std::fs;
use std::time::{Duration, Instant};

use fed_ari::sim::SimVersion;

use crate::asterisk::Asterisks;
use crate::call_cost;
use crate::support::{Federation, Node, scrape, until};

/// Longer than the connections from the start stay open.
const SETTLING: Duration = Duration::from_secs(22);
const WINDOW: Duration = Duration::from_secs(12);

pub(crate) fn cpu_ms(node: &Node) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{}/stat", node.pid())).unwrap();
    let ticks = stat.rsplit_once(") ").unwrap().1.split(' ').skip(11).take(2);
    10.0 * ticks.map(|ticks| ticks.parse::<f64>().unwrap()).sum::<f64>()
}

/// The requests from other nodes that a member has answered, without those of Raft.
fn requests(node: &Node) -> f64 {
    let page = scrape(node);
    page.lines()
        .find_map(|line| line.strip_prefix("fed_raft_questions_total ")?.parse().ok())
        .unwrap()
}

/// The node's established connections to and from the ports of fed-nodes.
fn connections(node: &Node, all: &[Node]) -> usize {
    let files = fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().flatten();
    let links: HashSet<_> = files
        .filter_map(|file| Some(fs::read_link(file.path()).ok()?.display().to_string()))
        .collect();
    let ports: Vec<_> = all
        .iter()
        .flat_map(|node| [node.peer, node.client])
        .map(|port| format!(":{port:04X}"))
        .collect();
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let own = rows.filter(|row| row[3] == "01" && links.contains(&format!("socket:[{}]", row[9])));
    own.filter(|row| {
        ports
            .iter()
            .any(|port| row[1].ends_with(port) || row[2].ends_with(port))
    })
    .count()
}

/// Prints a row per role. Returns the most connections at a node that does not lead, and its name.
fn measure(nodes: &[Node]) -> (usize, String) {
    let healthy = || {
        let status = nodes[0].json_if_ok(&["status"])?;
        let up = status["members"]
            .as_array()?
            .iter()
            .filter(|member| member["up"] == true);
        (status["quorum"] == true && up.count() == nodes.len()).then_some(status)
    };
    let status = until("every node is up", healthy);
    let role_of = |node: &Node| {
        let member = status["members"]
            .as_array()
            .unwrap()
            .iter()
            .find(|member| member["name"] == node.name)
            .unwrap();
        if member["id"] == status["leader"] {
            "leader"
        } else {
            member["role"].as_str().unwrap()
        }
    };
    let roles = ["leader", "voter", "learner", "edge"];
    let groups = roles.map(|role| {
        (
            role,
            nodes.iter().filter(|node| role_of(node) == role).collect::<Vec<_>>(),
        )
    });
    let mean = |group: &[&Node], of: &dyn Fn(&Node) -> f64| {
        group.iter().map(|node| of(node)).sum::<f64>() / group.len() as f64
    };
    let cpu = || (groups.each_ref().map(|(_, group)| mean(group, &cpu_ms)), Instant::now());
    let asked = || {
        let first = groups
            .each_ref()
            .map(|(role, group)| group.first().filter(|_| *role != "edge").map(|node| requests(node)));
        (first, Instant::now())
    };
    // Idleness is what is measured.
    std::thread::sleep(SETTLING);
    let (asked_before, cpu_before) = (asked(), cpu());
    std::thread::sleep(WINDOW);
    let (cpu_after, asked_after) = (cpu(), asked());
    for (index, (role, group)) in groups.iter().enumerate().filter(|(_, (_, group))| !group.is_empty()) {
        let cpu = (cpu_after.0[index] - cpu_before.0[index]) / (cpu_after.1 - cpu_before.1).as_secs_f64();
        let asked = asked_after.0[index]
            .zip(asked_before.0[index])
            .map_or("-".to_owned(), |(after, before)| {
                format!(
                    "{:.1}",
                    (after - before) / (asked_after.1 - asked_before.1).as_secs_f64()
                )
            });
        let open = mean(group, &|node| connections(node, nodes) as f64);
        println!(
            "| {} | {} {role} | {cpu:.1} | {open:.1} | {asked} |",
            nodes.len(),
            group.len()
        );
    }
    let most = groups[1..]
        .iter()
        .flat_map(|(_, group)| group)
        .map(|node| (connections(node, nodes), node.name.clone()))
        .max();
    let after = until("every node is still up", healthy);
    if after["term"] != status["term"] {
        println!("not idle: an election happened meanwhile");
    }
    most.unwrap()
}

/// `FED_BENCH_NODES` lists the sizes. Nodes after the first `FED_BENCH_MEMBERS` join as edges.
#[test]
#[ignore = "a benchmark of several minutes"]
fn idle_work_by_number_of_nodes() {
    let setting = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let sizes = setting("FED_BENCH_NODES").unwrap_or_else(|| "5,20,50".to_owned());
    let sizes: Vec<usize> = sizes.split(',').map(|size| size.parse().unwrap()).collect();
    let members = setting("FED_BENCH_MEMBERS").map_or(usize::MAX, |count| count.parse().unwrap());
    let asterisks = Asterisks::start(&vec![SimVersion::V22; *sizes.iter().max().unwrap()]);
    let root = tempfile::tempdir().unwrap();
    let prepare = |index: usize, node: &mut Node| asterisks.give(index, node);
    let mut federation = Federation::start_with(3, prepare);
    for size in sizes {
        for index in federation.nodes.len()..size {
            let mut node = Node::new(root.path(), &format!("n{}", index + 1));
            prepare(index, &mut node);
            let join = ["join", &federation.nodes[0].invitation(), "--edge"];
            node.setup(&join[..if index < members { 2 } else { 3 }]).ok();
            // One at a time: thirty nodes that start together overload a small machine.
            node.spawn();
            until("the node has a session", || {
                node.log().contains("Asterisk and map agree").then_some(())
            });
            federation.nodes.push(node);
        }
        println!("| Nodes | Role | CPU, ms/s | Connections | Status requests/s |\n| --- | --- | --- | --- | --- |");
        // Twelve between the voters, and about five each way for the probes in rotation.
        let (most, name) = measure(&federation.nodes);
        call_cost::measure(&federation.nodes, &asterisks);
        assert!(most <= 35, "follower {name} has {most} connections among {size} nodes");
    }
}
