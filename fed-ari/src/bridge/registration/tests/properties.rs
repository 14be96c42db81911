//! Seeded random interleavings with late, repeated and lost events. `FED_FUZZ_RUNS` sets the number of seeds.

use proptest::{
    prelude::Rng,
    test_runner::{RngAlgorithm, TestRng},
};

use super::model::{Move, World};
use crate::bridge::registration::state::Action;

struct Run {
    world: World,
    random: TestRng,
    /// The last acknowledged registration.
    phone: (usize, char),
}

impl Run {
    fn below(&mut self, bound: usize) -> usize {
        self.random.next_u32() as usize % bound
    }

    fn register(&mut self, n: usize, contact: char) {
        self.phone = (n, contact);
        self.world.play(n, Move::Register(contact));
    }

    /// Makes some random moves. One kind of move is stalled at one node throughout, so that it falls far behind.
    fn interleave(&mut self, faults: &[Move]) {
        let kinds = [Move::Event, Move::Work, Move::Replicate, Move::Check];
        let stalled = (self.below(2), self.below(kinds.len()));
        for _ in 0..self.below(120) {
            let (n, kind) = (self.below(2), self.below(kinds.len()));
            let proposes = self.world.nodes[n]
                .job
                .as_ref()
                .is_some_and(|job| matches!(job.action, Action::Propose(_)));
            let step = match self.below(50) {
                0 => Move::RequestCheck,
                1 if proposes => Move::Fail,
                2 | 3 if !faults.is_empty() => faults[self.below(faults.len())],
                _ if (n, kind) == stalled => continue,
                _ => kinds[kind],
            };
            self.world.play(n, step);
        }
    }

    /// A random node, if its replica knows where the phone is. Nothing orders moves that are faster than that.
    fn next_node(&mut self) -> usize {
        let n = self.below(2);
        if self.world.nodes[n].bound() == [self.phone] {
            n
        } else {
            self.phone.0
        }
    }

    /// Whether, once settled, both registrars and the map hold exactly the last registration.
    fn phone_is_found(&mut self) -> bool {
        self.world.settle();
        self.world.registered() == [self.phone] && self.world.nodes[0].bound() == [self.phone]
    }
}

/// Reports the shortest trace among the seeds for which the property fails.
fn for_all_seeds(property: impl Fn(&mut Run) -> bool) {
    let seeds = std::env::var("FED_FUZZ_RUNS").map_or(300, |runs| runs.parse::<u64>().expect("a number"));
    let failure = |seed: u64| {
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let mut run = Run {
            world: World::new(1),
            random,
            phone: (0, 'a'),
        };
        run.register(0, 'a');
        (!property(&mut run)).then(|| {
            let (registered, bound) = (run.world.registered(), run.world.nodes[0].bound());
            format!(
                "seed {seed}: registered {registered:?}, bound {bound:?}: {}",
                run.world.trace.join(", ")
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
    for_all_seeds(|run| {
        for contact in ('b'..).take(1 + run.below(6)) {
            run.interleave(&[]);
            let (n, previous) = (run.next_node(), run.phone);
            run.register(n, contact);
            let repeated = match run.below(4) {
                0 => contact,
                1 if previous.0 == n => previous.1,
                _ => continue,
            };
            run.world.play(n, Move::Announce(repeated));
        }
        run.interleave(&[]);
        run.phone_is_found()
    });
}

#[test]
fn a_phone_that_returns_to_its_old_contact_keeps_it() {
    for_all_seeds(|run| {
        for _ in 0..=run.below(6) {
            run.interleave(&[]);
            let n = run.next_node();
            run.register(n, ['a', 'b'][n]);
        }
        run.interleave(&[]);
        run.phone_is_found()
    });
}

#[test]
fn a_move_whose_events_are_lost_with_the_link_is_found() {
    for_all_seeds(|run| {
        run.world.settle();
        run.world.nodes[1].watermark = Some(run.world.map.snapshot().revision);
        for contact in ('b'..).take(1 + run.below(4)) {
            run.register(1, contact);
            if run.below(2) == 0 {
                run.world.play(1, Move::Reconnect);
            }
            run.interleave(&[]);
        }
        run.phone_is_found()
    });
}

#[test]
fn after_any_faults_a_check_restores_agreement_and_the_next_register_wins() {
    for_all_seeds(|run| {
        for _ in 0..=run.below(6) {
            let (n, contact) = (run.below(2), ['a', 'b', 'c'][run.below(3)]);
            run.register(n, contact);
            run.interleave(&[
                Move::LoseEvent,
                Move::Fail,
                Move::Reconnect,
                Move::Announce(contact),
                Move::Unregister(contact),
                Move::Wait(2_000),
            ]);
        }
        run.world.settle();
        for n in [0, 1] {
            run.world.play(n, Move::Wait(60_000));
            run.world.play(n, Move::RequestCheck);
        }
        run.world.settle();
        let agree = run.world.registered() == run.world.nodes[0].bound();
        run.register(run.phone.0, run.phone.1);
        agree && run.phone_is_found()
    });
}
