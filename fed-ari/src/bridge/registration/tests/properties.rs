//! Seeded random interleavings with late, repeated and lost events. `FED_FUZZ_RUNS` sets the number of seeds.

use std::time::Duration;

use proptest::{
    prelude::Rng,
    test_runner::{RngAlgorithm, TestRng},
};

use super::model::{Move, NODES, World, sorted};
use crate::bridge::registration::state::Action;

/// What happens to a healthy server.
const ORDINARY: &[Move] = &[Move::Qualify(true), Move::Qualify(false)];

struct Run {
    world: World,
    random: TestRng,
    /// The last acknowledged registration of each phone.
    phones: Vec<(usize, char)>,
}

impl Run {
    fn below(&mut self, bound: usize) -> usize {
        self.random.next_u32() as usize % bound
    }

    fn register(&mut self, n: usize, contact: char) {
        self.phones[0] = (n, contact);
        self.world.play(n, Move::Register(contact));
    }

    /// Makes some random moves. One kind of move is stalled at one node throughout, so that it falls far behind.
    fn interleave(&mut self, faults: &[Move]) {
        let kinds = [Move::Event, Move::Work, Move::Replicate, Move::Check];
        let stalled = (self.below(NODES), self.below(kinds.len()));
        for _ in 0..self.below(240) {
            let (n, kind) = (self.below(NODES), self.below(kinds.len()));
            let job = self.world.nodes[n].job.as_ref();
            let proposes = job.is_some_and(|job| matches!(job.action, Action::Propose(_)));
            let step = match self.below(50) {
                0 => Move::RequestCheck,
                1 if proposes => Move::Fail,
                2 | 3 => faults[self.below(faults.len())],
                _ if (n, kind) == stalled => continue,
                _ => kinds[kind],
            };
            // After a reconnect, the first qualify during a deletion cannot be told from a REGISTER.
            if matches!(step, Move::Qualify(_)) && faults.iter().any(|fault| matches!(fault, Move::RestartAsterisk)) {
                while self.world.play(n, Move::Work).is_some() {}
                self.world.play(n, step);
                while self.world.play(n, Move::Event).is_some() {}
            } else {
                self.world.play(n, step);
            }
        }
    }

    /// Whether, once settled, the registrars and the map hold exactly the last registrations.
    fn phones_are_found(&mut self) -> bool {
        for n in 0..NODES {
            self.world.play(n, Move::Start);
            self.world.play(n, Move::Heal);
        }
        self.world.settle();
        let expected = sorted(self.phones.clone());
        self.world.registered() == expected && self.world.bound() == expected
    }
}

/// Reports the shortest trace among the seeds for which the property fails.
fn for_all_seeds(max_contacts: u8, property: impl Fn(&mut Run) -> bool) {
    let seeds = std::env::var("FED_FUZZ_RUNS").map_or(300, |runs| runs.parse::<u64>().expect("a number"));
    let failure = |seed: u64| {
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let mut run = Run {
            world: World::new(max_contacts),
            random,
            phones: vec![(0, 'a')],
        };
        // Events share a millisecond, or are far apart.
        run.world.tick = Duration::from_micros([1_000, 1_000, 300, 5_000][run.below(4)]);
        for n in 0..NODES {
            run.world.nodes[n].asterisk.deliveries = [1, 1, 2][run.below(3)];
        }
        run.register(0, 'a');
        (!property(&mut run)).then(|| {
            let World { trace, tick, nodes, .. } = &run.world;
            let deliveries = nodes.each_ref().map(|node| node.asterisk.deliveries);
            let (registered, bound) = (run.world.registered(), run.world.bound());
            format!(
                "seed {seed}, {tick:?}, {deliveries:?}: phones {:?}, registered {registered:?}, bound {bound:?}: {}",
                run.phones,
                trace.join(", ")
            )
        })
    };
    let failures: Vec<_> = (0..seeds).filter_map(failure).collect();
    if let Some(shortest) = failures.iter().min_by_key(|trace| trace.len()) {
        panic!("{} of {seeds} seeds fail; {shortest}", failures.len());
    }
}

#[test]
fn late_and_repeated_events_lose_no_registration() {
    for_all_seeds(1, |run| {
        for contact in ('b'..).take(1 + run.below(6)) {
            run.interleave(ORDINARY);
            let (n, previous) = (run.below(NODES), run.phones[0]);
            run.register(n, contact);
            if run.below(4) == 0 {
                run.world.play(previous.0, Move::Announce(previous.1));
            }
        }
        run.interleave(ORDINARY);
        run.phones_are_found()
    });
}

#[test]
fn a_phone_that_returns_to_its_old_contact_keeps_it() {
    for_all_seeds(1, |run| {
        for _ in 0..=run.below(6) {
            run.interleave(ORDINARY);
            let n = run.below(NODES);
            run.register(n, ['a', 'b', 'c'][n]);
        }
        run.interleave(ORDINARY);
        run.phones_are_found()
    });
}

#[test]
fn a_phone_that_returns_to_a_restarted_node_keeps_its_contact() {
    for_all_seeds(1, |run| {
        for step in [Move::Qualify(true), Move::Stop, Move::Start, Move::Wait(3_000)] {
            run.world.settle();
            run.world.play(0, step);
        }
        for (n, contact) in [(1, 'b'), (0, 'a')] {
            run.register(n, contact);
            run.interleave(&[Move::RequestCheck]);
        }
        run.phones_are_found()
    });
}

#[test]
fn two_phones_of_a_device_move_independently() {
    for_all_seeds(2, |run| {
        run.phones.push((1, 'x'));
        run.world.play(1, Move::Add('x'));
        for _ in 0..=run.below(6) {
            run.interleave(ORDINARY);
            let (phone, n) = (run.below(2), run.below(NODES));
            run.phones[phone].0 = n;
            run.world.play(n, Move::Add(run.phones[phone].1));
        }
        run.interleave(ORDINARY);
        run.phones_are_found()
    });
}

#[test]
fn a_move_whose_events_are_lost_with_the_link_is_found() {
    for_all_seeds(1, |run| {
        run.world.settle();
        run.world.record_watermark(1);
        for contact in ('b'..).take(1 + run.below(4)) {
            run.register(1, contact);
            if run.below(2) == 0 {
                run.world.play(1, Move::Reconnect);
            }
            run.interleave(ORDINARY);
        }
        run.phones_are_found()
    });
}

#[test]
fn a_register_that_is_seconds_later_wins_after_restarts_partitions_and_updates() {
    use Move::{Heal, Isolate, Qualify, Reconnect, RestartAsterisk, Start, Stop, UpdateAor};
    let faults = [
        Heal,
        Heal,
        Isolate,
        Qualify(true),
        Reconnect,
        RestartAsterisk,
        Start,
        Start,
        Stop,
        UpdateAor,
    ];
    for_all_seeds(1, |run| {
        for n in 0..NODES {
            run.world.nodes[n].asterisk.reports_refreshes = run.below(4) > 0;
        }
        for _ in 0..=run.below(6) {
            run.interleave(&faults);
            let n = run.below(NODES);
            run.world.play(n, Move::Wait(4_000));
            // No REGISTER runs into a write of the bridge whose events may then be lost.
            while run.world.play(n, Move::Work).is_some() {}
            run.register(n, ['a', 'b', 'c'][n]);
        }
        run.interleave(&faults);
        run.phones_are_found()
    });
}

#[test]
fn a_phone_follows_its_floating_address_through_deaths_drains_and_splits() {
    use Move::{Claims, Heal, Hold, Isolate, Reconnect, Start, Stop};
    for_all_seeds(1, |run| {
        let mut holder = 0;
        run.world.play(0, Hold(true));
        run.register(0, 'A');
        run.world.settle();
        for _ in 0..=run.below(5) {
            let heir = (holder + 1 + run.below(NODES - 1)) % NODES;
            let fault = [Stop, Isolate, Reconnect, Claims][run.below(4)];
            run.world.play(holder, fault);
            let mut moves = [(holder, Hold(false)), (heir, Hold(true))];
            moves.rotate_left(run.below(2));
            for (n, step) in moves {
                run.world.play(n, step);
                run.interleave(&[Claims, Heal, Start]);
            }
            (holder, run.phones[0].0) = (heir, heir);
            if run.below(3) == 0 {
                run.world.play(heir, Move::Wait(4_000));
                while run.world.play(heir, Move::Work).is_some() {}
                let contact = ['A', 'B'][run.below(2)];
                run.register(heir, contact);
            }
            if !run.phones_are_found() {
                return false;
            }
        }
        true
    });
}

#[test]
fn after_any_faults_a_check_restores_agreement_and_the_next_register_wins() {
    for_all_seeds(1, |run| {
        for _ in 0..=run.below(6) {
            let (n, contact) = (run.below(NODES), ['a', 'b', 'c'][run.below(3)]);
            run.register(n, contact);
            run.interleave(&[
                Move::LoseEvent,
                Move::DelayEvents,
                Move::Fail,
                Move::Reconnect,
                Move::RestartAsterisk,
                Move::UpdateAor,
                Move::Qualify(true),
                Move::Announce(contact),
                Move::Unregister(contact),
                Move::Wait(2_000),
            ]);
        }
        run.world.settle();
        for n in 0..NODES {
            run.world.play(n, Move::Wait(60_000));
            run.world.play(n, Move::RequestCheck);
        }
        run.world.settle();
        let agree = run.world.registered() == run.world.bound();
        run.register(run.phones[0].0, run.phones[0].1);
        agree && run.phones_are_found()
    });
}
