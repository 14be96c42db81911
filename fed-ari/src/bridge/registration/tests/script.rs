//! Plays the scripts of the scenarios.
//!
//! A script is a list of words. A digit selects a node; `+a`, `-a`, `&a`, `?a` and `!a` register, unregister, add,
//! announce and load contact `a`. After `|`, the jobs of node 0 are recorded. `offer` is a bind that supersedes no
//! other node.

use std::time::Duration;

use super::model::{Move, World};

/// Name, script, the jobs of node 0 until the script ends, and the final registrations.
pub(super) type Case = (&'static str, &'static str, &'static str, &'static str);

fn run(max_contacts: u8, (name, script, jobs, registered): &Case) -> Option<String> {
    let (mut world, mut n, mut from) = (World::new(max_contacts), 0, 0);
    for word in script.split(' ') {
        let contact = word.chars().last().expect("a word");
        let mut play = |moves: &[Move]| moves.iter().all(|step| world.play(n, *step).is_some());
        let mut must = |moves: &[Move]| assert!(play(moves), "{name}: nothing to do for `{word}`");
        match word {
            "0" | "1" | "2" => n = word.parse().expect("a digit"),
            "silent" => world.nodes[n].asterisk.reports_refreshes = false,
            "untracked" => world.nodes[n].asterisk.deliveries = 0,
            "tracked" => world.nodes[n].asterisk.deliveries = 1,
            "copies" => world.nodes[n].asterisk.deliveries = 2,
            "classic" => world.nodes[n].asterisk.is_classic = true,
            "short" => world.nodes[n].asterisk.interval = 60,
            "released" => world.nodes[n].is_released_version = true,
            "freeze" => world.tick = Duration::from_micros(1),
            "thaw" => world.tick = Duration::from_millis(1),
            "qualify" => must(&[Move::Qualify(true)]),
            "unreachable" => must(&[Move::Qualify(false)]),
            "delay" => must(&[Move::DelayEvents]),
            "poll" => must(&[Move::Poll]),
            "update" => must(&[Move::UpdateAor]),
            "restart" => must(&[Move::RestartAsterisk]),
            "stop" => must(&[Move::Stop]),
            "start" => must(&[Move::Start]),
            "isolate" => must(&[Move::Isolate]),
            "heal" => must(&[Move::Heal]),
            "gain" => must(&[Move::Hold(true)]),
            "release" => must(&[Move::Hold(false)]),
            "claims" => must(&[Move::Claims]),
            "|" => from = world.trace.len(),
            "settle" => world.settle(),
            "watermark" => world.record_watermark(n),
            "events" => while play(&[Move::Event]) {},
            "replicate" => while play(&[Move::Replicate]) {},
            "run" => while play(&[Move::Work]) {},
            "event" => must(&[Move::Event]),
            "work" => must(&[Move::Work]),
            "job" => must(&[Move::Work, Move::Work]),
            "fail" => must(&[Move::Fail]),
            "lose" => must(&[Move::LoseEvent]),
            "reconnect" => must(&[Move::Reconnect]),
            "list" => must(&[Move::RequestCheck, Move::Check]),
            "apply" => must(&[Move::Check]),
            "check" => must(&[Move::RequestCheck, Move::Check, Move::Check]),
            "one" => world.limit(1),
            _ if word.starts_with("fail:") => {
                for _ in 0..word.trim_start_matches("fail:").parse().expect("a count") {
                    let is_binding = |world: &World| world.trace.last().is_some_and(|line| line.contains(" bind "));
                    while !is_binding(&world) && world.play(n, Move::Work).is_some() {}
                    for step in [
                        Move::Fail,
                        Move::Wait(1_000),
                        Move::RequestCheck,
                        Move::Check,
                        Move::Check,
                    ] {
                        world.play(n, step);
                    }
                }
            }
            _ if word.starts_with("until:") => {
                let job = format!("{n} {} ", word.trim_start_matches("until:"));
                while !world.trace.last().is_some_and(|line| line.starts_with(&job)) {
                    assert!(world.play(n, Move::Work).is_some(), "{name}: no `{word}`");
                }
            }
            _ => must(&[match &word[..1] {
                "+" => Move::Register(contact),
                "-" => Move::Unregister(contact),
                "&" => Move::Add(contact),
                "?" => Move::Announce(contact),
                "!" => Move::Load(contact),
                _ => Move::Wait(word.trim_start_matches("wait:").parse().expect("milliseconds")),
            }]),
        }
    }
    let started: Vec<_> = world.trace[from..]
        .iter()
        .filter_map(|line| line.strip_prefix("0 "))
        .collect();
    let started = started.join(", ");
    world.settle();
    let show = |places: Vec<(usize, char)>| {
        places
            .iter()
            .map(|(n, c)| format!("{n}{c}"))
            .collect::<Vec<_>>()
            .join(" ")
    };
    let found = [started, show(world.registered()), show(world.bound())];
    let jobs = if script.contains('|') { jobs } else { found[0].as_str() };
    (found != [jobs, *registered, *registered]).then(|| format!("{name}: {found:?}"))
}

pub(super) fn run_all(max_contacts: u8, cases: &[Case]) {
    let failures: Vec<_> = cases.iter().filter_map(|case| run(max_contacts, case)).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
