//! REGISTERs: two Asterisks of one version, one with a fed-node beside it and one without, take turns every fraction of a second, since a shared
//! machine is slower in one second than in the next by more than a fed-node costs; then the other of them has the fed-node. The other hosts'
//! fed-nodes run all the time, and so does that of the Asterisk that is alone, as one without an Asterisk: they stand for other machines.

use std::thread::available_parallelism;
use std::time::Duration;

use anyhow::{Result, bail};
use fed_tests::figures::median_within;
use fed_tests::lab::{FedNode, Lab};
use fed_tests::load::fleet::{Fleet, Kind, Rate};
use fed_tests::machine::processor_time;
use fed_tests::phone::Transport;

use crate::median;

pub(crate) const DEVICES: usize = 200;
pub(crate) const WORKERS: usize = 8;
pub(crate) const KINDS: [(Kind, &str); 2] = [(Kind::Refresh, "refreshing"), (Kind::Change, "changing place")];
/// Two hosts of each version.
const SERVERS: [[usize; 2]; 2] = [[0, 1], [2, 3]];
const READY: Duration = Duration::from_secs(30);
/// How long nodes are looked at: who only lives takes less than a sixth of it, all four together.
const QUIET: Duration = Duration::from_millis(500);

pub(crate) fn compare(lab: &mut Lab, kinds: &[(Kind, &str)], rounds: usize, time: Duration) -> Result<()> {
    let devices = register_load(lab, 2 * DEVICES)?;
    println!(
        "REGISTERs a second, {WORKERS} at a time, 2 x {rounds} rounds of {time:?} in turns, and processor time for each\n"
    );
    println!(
        "{:<8} {:<20} {:>7} {:>14} {:>6} {:>13} {:>9} {:>18} {:>15} {:>13}",
        "server",
        "phones",
        "alone",
        "with fed-node",
        "ratio",
        "95 % sure",
        "failed",
        "Asterisk alone, us",
        "with fed-node",
        "fed-node, us"
    );
    for servers in SERVERS {
        for &(kind, words) in kinds {
            let open = |at: usize, devices| Fleet::open(lab, lab.hosts[at].sip(), devices, WORKERS);
            let (first, second) = devices.split_at(DEVICES);
            let mut fleets = [open(servers[0], first)?, open(servers[1], second)?];
            let (mut beside, mut alone) = (Rounds::default(), Rounds::default());
            for without in [1, 0] {
                // It stays a member, without its Asterisk: a dead one would keep the others busy.
                let node = lab.hosts[servers[without]].node_mut()?;
                node.kill()?;
                node.start_with(&["--asterisk-enabled=false"])?;
                node.wait_ready(READY)?;
                // The first one warms up, and brings the phones here.
                for round in 0..=rounds {
                    // Each goes first in every second round.
                    for turn in [round % 2, 1 - round % 2] {
                        let measured = one_round(
                            lab,
                            [servers[turn], servers[1 - without]],
                            &mut fleets[turn],
                            kind,
                            time,
                        )?;
                        // What changes of place bring a fed-node goes on for a while.
                        if round == 0 || kind == Kind::Change {
                            wait_quiet(lab)?;
                        }
                        if round > 0 {
                            let rounds = if turn == without { &mut alone } else { &mut beside };
                            rounds.add(&measured);
                        }
                    }
                }
                lab.hosts[servers[without]].node_mut()?.kill()?;
                lab.hosts[servers[without]].restart_node()?;
                lab.wait_healthy(Duration::from_secs(30))?;
                wait_quiet(lab)?;
            }
            // While the one server was measured, the other's fed-node had this share of the machine, which an Asterisk alone has for itself.
            let all = time.as_secs_f64() * (2 * rounds * available_parallelism()?.get()) as f64;
            let idle = alone.node.as_secs_f64() / all;
            let alone_rate = |round: usize| alone.rate[round] / (1.0 - idle);
            let version = lab.hosts[servers[0]].asterisk.version().number();
            // A round of the first half and the one at its place in the second: whichever server is the quicker one was each of both once.
            let ratios: Vec<f64> = (0..rounds)
                .map(|round| {
                    let ratio = |at: usize| beside.rate[at] / alone_rate(at);
                    (ratio(round) * ratio(rounds + round)).sqrt()
                })
                .collect();
            let within = median_within(ratios.clone()).map_or_else(
                || "of 6 rounds".to_owned(),
                |(low, high)| format!("{low:.2} to {high:.2}"),
            );
            println!(
                "{version:<8} {words:<20} {:>7.0} {:>14.0} {:>6.2} {within:>13} {:>9} {:>18.0} {:>15.0} {:>13.0}",
                median((0..2 * rounds).map(alone_rate).collect()),
                median(beside.rate.clone()),
                median(ratios),
                format!("{} : {}", alone.failed, beside.failed),
                alone.each(alone.asterisk),
                beside.each(beside.asterisk),
                beside.each(beside.node),
            );
        }
    }
    println!("\ngoal: a ratio of at least 0.95 (refreshing)");
    Ok(())
}

/// The devices that register, once registered at the first host.
pub(crate) fn register_load(lab: &Lab, devices: usize) -> Result<Vec<String>> {
    fed_tests::load::disable_qualify(lab)?;
    let devices: Vec<String> = (0..devices).map(|n| format!("load{n}")).collect();
    lab.import_users(&devices)?;
    for device in &devices {
        lab.registered(device, Transport::Udp, 0)?;
    }
    Ok(devices)
}

/// What the rounds of one kind gave.
#[derive(Default)]
struct Rounds {
    rate: Vec<f64>,
    accepted: u64,
    failed: u64,
    asterisk: Duration,
    node: Duration,
}

impl Rounds {
    fn add(&mut self, round: &Round) {
        self.rate.push(round.rate.per_second);
        self.accepted += round.rate.accepted;
        self.failed += round.rate.failed;
        self.asterisk += round.asterisk;
        self.node += round.node;
    }

    /// That time for each accepted REGISTER, in microseconds.
    fn each(&self, time: Duration) -> f64 {
        time.as_secs_f64() * 1e6 / self.accepted as f64
    }
}

struct Round {
    rate: Rate,
    asterisk: Duration,
    node: Duration,
}

/// One round at this host's Asterisk, and what it and the fed-node of another (or the same) host took.
fn one_round(lab: &mut Lab, [at, node]: [usize; 2], fleet: &mut Fleet, kind: Kind, time: Duration) -> Result<Round> {
    let asterisk = lab.hosts[at].asterisk.process()?.pid();
    let node = lab.hosts[node].node_mut()?.process()?.pid();
    let used = || (processor_time(asterisk), processor_time(node));
    let before = used();
    let rate = fleet.register(kind, time)?;
    let after = used();
    Ok(Round {
        rate,
        asterisk: after.0.saturating_sub(before.0),
        node: after.1.saturating_sub(before.1),
    })
}

/// Waits until no fed-node works off what a start or a move brings.
fn wait_quiet(lab: &mut Lab) -> Result<()> {
    let mut busy = true;
    for _ in 0..60 {
        let before = time_of_nodes(lab)?;
        std::thread::sleep(QUIET);
        let was_busy = std::mem::replace(&mut busy, time_of_nodes(lab)? - before > QUIET / 6);
        if !busy && !was_busy {
            return Ok(());
        }
    }
    bail!("the nodes are still busy after {:?}", QUIET * 60)
}

fn time_of_nodes(lab: &mut Lab) -> Result<Duration> {
    // One that was killed has no process.
    let used = |node: &mut FedNode| {
        node.process()
            .map_or(Duration::ZERO, |process| processor_time(process.pid()))
    };
    lab.hosts.iter_mut().map(|host| Ok(used(host.node_mut()?))).sum()
}
