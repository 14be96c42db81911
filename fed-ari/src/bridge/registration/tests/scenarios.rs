//! Exact interleavings, as tables.
//!
//! A script is a list of words. `0` and `1` select a node; `+a`, `-a`, `&a` and `?a` register, unregister, add and
//! announce contact `a`. After `|`, the jobs of node 0 are recorded. `offer` is a bind that supersedes no other node.

use super::model::{Move, World};

/// Name, script, the jobs of node 0 until the script ends, and the final registrations.
type Case = (&'static str, &'static str, &'static str, &'static str);

/// Races that occur on real Asterisk under load.
const RACES: &[Case] = &[
    (
        "a contact is not deleted while its refresh is being told from a qualify",
        "+a settle wait:11000 1 +b events run 0 | replicate +a doubt run ?a",
        "sync a",
        "0a",
    ),
    (
        "a contact that a resync deletes before its event arrives is restored",
        "1 +b settle 0 reconnect +a | check run events run",
        "offer a, sync a, read a, expire a, delete a, read a, restore a",
        "0a",
    ),
    (
        "a listing that a registration overtakes does not unbind it",
        "+a settle | -a list +b events run replicate apply run",
        "unbind a, bind b, read b, offer b",
        "0b",
    ),
    (
        "a contact replaced before its details are read is unbound after its successor is bound",
        "| +a events +b run check run",
        "bind a, read a, offer b, unbind a",
        "0b",
    ),
    (
        "an event after the removal does not bring a contact back",
        "+a settle 1 +b settle 0 | ?a settle",
        "read a",
        "1b",
    ),
    (
        "late details do not recreate a superseded binding",
        "+a events job 1 replicate +b events run -b events run 0 replicate | settle",
        "sync a, read a, expire a, delete a",
        "",
    ),
    (
        "a contact replaced during a resync is not bound over its successor",
        "reconnect | +a +b +a +b events run settle",
        "read a, read b, bind b",
        "0b",
    ),
    (
        "a registration does not wait for a running check",
        "list | +a events",
        "bind a",
        "0a",
    ),
    (
        "one check does not delete a contact whose event is late",
        "1 +b settle 0 | +a check run wait:1000 settle",
        "offer a, bind a",
        "0a",
    ),
    (
        "an event that a check has already bound is not replayed after the phone has moved on",
        "+a check run 1 replicate +b events run 0 replicate | events settle",
        "offer a, sync a, ask a, read a, expire a, delete a",
        "1b",
    ),
    (
        "the tombstone outlasts an event that is seconds late",
        "+a settle 1 +b settle 0 | wait:2500 check ?a settle",
        "read a",
        "1b",
    ),
    (
        "a replaced contact that a slow listing reports does not displace its successor",
        "+a settle +b settle | wait:30000 check ?a settle",
        "read a",
        "0b",
    ),
    (
        "a contact whose deletion failed does not return when its successor's session lapses",
        "+a settle wait:11000 1 +b events run 0 replicate job fail 1 reconnect 0 replicate | check run",
        "sync a, read a, expire a, delete a",
        "1b",
    ),
    (
        "a registration that an older one displaced while neither node had a session is bound again",
        "1 +b settle wait:11000 reconnect 0 +a events run wait:11000 reconnect 1 replicate check run 0 replicate | check run",
        "bind a",
        "0a",
    ),
];

const INVARIANTS: &[Case] = &[
    (
        "a found contact waits for the node with a newer binding to return",
        "watermark +a lose reconnect 1 +b events run reconnect 0 replicate | check run wait:290000 check run",
        "",
        "1b",
    ),
    (
        "a found contact is bound if the node with a newer binding stays away",
        "watermark 1 +b settle reconnect 0 +a lose reconnect replicate | check run wait:301000 check run",
        "offer a",
        "0a",
    ),
    (
        "nothing is read before an ordinary bind",
        "| +a settle",
        "bind a, read a, offer a",
        "0a",
    ),
    ("a refresh proposes nothing", "+a settle | +a +a settle", "", "0a"),
    (
        "a check that finds no difference proposes nothing",
        "+a settle | check settle",
        "",
        "0a",
    ),
    (
        "a new session confirms its bindings",
        "+a settle | reconnect settle",
        "offer a",
        "0a",
    ),
    (
        "events keep their order",
        "| +a +b -b events run",
        "bind a, bind b, unbind a, unbind b",
        "",
    ),
    (
        "queued refreshes are coalesced",
        "+a events | +b +b +b +b events run",
        "bind b, read b, offer b, unbind a, bind b, read b, offer b",
        "0b",
    ),
    (
        "a refresh costs no request once the contact is known to have returned",
        "+a settle -a events run wait:1 +a events run replicate | +a events run",
        "",
        "0a",
    ),
    (
        "a read that a second removal overtakes leaves the tombstone",
        "+a settle -a events run wait:1 +a events work -a events run replicate | ?a events run",
        "read a",
        "",
    ),
    (
        "a lagging replica does not make a registration look like a refresh",
        "+a settle -a events run wait:61000 | +a events",
        "bind a",
        "0a",
    ),
    (
        "the basis is taken when the event arrives",
        "+a events work +b events 1 replicate +c events run 0 replicate | work",
        "offer b",
        "1c",
    ),
    (
        "the second check deletes a contact that had no event",
        "1 +b settle 0 | +a lose check settle",
        "offer a, offer a, sync a, read a, expire a, delete a",
        "1b",
    ),
    (
        "the watermark dates a contact that had no event",
        "1 +b settle 0 watermark | +a reconnect settle",
        "bind a",
        "0a",
    ),
    (
        "an outdated listing does not displace a newer contact",
        "+a list events +b events run replicate run | apply run",
        "",
        "0b",
    ),
    (
        "a check does not rebind a superseded contact",
        "+a settle 1 +b events run -b events run 0 | check replicate settle",
        "sync a, read a, expire a, delete a",
        "",
    ),
    (
        "a late removal does not outlast a silent return",
        "+a settle | -a +a check event lose settle",
        "unbind a, offer a",
        "0a",
    ),
    (
        "a surplus contact is deleted and the bound one stays",
        "+a settle | &b reconnect settle",
        "offer a, sync b, read b, expire b, delete b",
        "0a",
    ),
    (
        "of two unknown contacts the one that expires later stays",
        "| +b &a reconnect settle",
        "sync b, read b, expire b, delete b, offer a",
        "0a",
    ),
    (
        "a refresh before the write cancels the deletion",
        "+a settle 1 +b events run 0 replicate job job | +a events job",
        "bind a",
        "0a",
    ),
    (
        "a refresh survives a deletion whose response is lost",
        "+a settle 1 +b events run 0 replicate job job job +a work fail | events job",
        "read a, restore a",
        "0a",
    ),
    (
        "a failed bind is repeated by a check",
        "1 +b settle 0 +a events | fail settle",
        "bind a",
        "0a",
    ),
];

fn run(max_contacts: u8, (name, script, jobs, registered): &Case) -> Option<String> {
    let (mut world, mut n, mut from) = (World::new(max_contacts), 0, 0);
    for word in script.split(' ') {
        let contact = word.chars().last().expect("a word");
        let mut play = |moves: &[Move]| moves.iter().all(|step| world.play(n, *step).is_some());
        let mut must = |moves: &[Move]| assert!(play(moves), "{name}: nothing to do for `{word}`");
        match word {
            "0" | "1" => n = usize::from(word == "1"),
            "|" => from = world.trace.len(),
            "settle" => world.settle(),
            "watermark" => world.nodes[n].watermark = Some(world.map.snapshot().revision),
            "events" => while play(&[Move::Event]) {},
            "replicate" => while play(&[Move::Replicate]) {},
            "run" => while play(&[Move::Work]) {},
            "event" => must(&[Move::Event]),
            "work" => must(&[Move::Work]),
            "job" => must(&[Move::Work, Move::Work]),
            "fail" => must(&[Move::Fail]),
            "lose" => must(&[Move::LoseEvent]),
            "doubt" => must(&[Move::DoubtEvent]),
            "reconnect" => must(&[Move::Reconnect]),
            "list" => must(&[Move::RequestCheck, Move::Check]),
            "apply" => must(&[Move::Check]),
            "check" => must(&[Move::RequestCheck, Move::Check, Move::Check]),
            _ => must(&[match &word[..1] {
                "+" => Move::Register(contact),
                "-" => Move::Unregister(contact),
                "&" => Move::Add(contact),
                "?" => Move::Announce(contact),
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
    let found = [started, show(world.registered()), show(world.nodes[0].bound())];
    (found != [*jobs, *registered, *registered]).then(|| format!("{name}: {found:?}"))
}

fn run_all(max_contacts: u8, cases: &[Case]) {
    let failures: Vec<_> = cases.iter().filter_map(|case| run(max_contacts, case)).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn races_seen_under_load_lose_no_registration() {
    run_all(1, RACES);
}

#[test]
fn invariants_hold() {
    run_all(1, INVARIANTS);
}

#[test]
fn a_device_may_have_several_contacts() {
    run_all(
        2,
        &[
            (
                "a found contact leaves room for a newer binding at a node that has yet to return",
                "+a settle watermark &b lose reconnect 1 +c events run reconnect 0 replicate | check run",
                "offer a",
                "0b 1c",
            ),
            (
                "reported contacts are bound after found ones",
                "reconnect | &a events &b lose settle",
                "offer b, bind a",
                "0a 0b",
            ),
            (
                "an unbind makes room before the next bind",
                "1 +c settle 0 +a settle | -a +b events job",
                "unbind a, bind b",
                "0b 1c",
            ),
        ],
    );
}
