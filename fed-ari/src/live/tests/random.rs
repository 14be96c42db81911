//! Events in any order, including those that no Asterisk sends.

use std::collections::BTreeSet;

use fed_core::ids::NodeId;
use proptest::{prelude::*, test_runner::RngSeed};

use super::{NOW_MS, apply, assert_empty, facts, identify};
use crate::live::{
    Adopted, Event, Listed, Model, State,
    event::{BridgeKind, Snapshot},
};

const NAMES: [&str; 8] = [
    "PJSIP/ann-1",
    "PJSIP/ann-2",
    "PJSIP/bob-3",
    "PJSIP/fed-line-t-4",
    "PJSIP/fed-node-2-5",
    "PJSIP/fed-node-2-6",
    "Local/ann~0@fed-mobile-7;1",
    "Local/ann~0@fed-mobile-7;2",
];

fn events() -> impl Strategy<Value = Vec<(&'static str, Event)>> {
    let event = (0..NAMES.len(), 0..16, 0..NAMES.len()).prop_map(|(own, kind, other)| {
        let snapshot = Snapshot {
            state: [State::Down, State::Calling, State::Ringing, State::Up][other % 4],
            id: own.to_string(),
            linked: own.min(other).to_string(),
            ..Snapshot::default()
        };
        let bridge = [BridgeKind::Holding, BridgeKind::Conference("fed-r".into())]
            .get(other % 5)
            .cloned();
        let event = match kind {
            0..4 => Event::Created(snapshot),
            4 | 5 => Event::Changed(snapshot),
            6..10 => Event::Entered((other % 5).to_string(), bridge.unwrap_or(BridgeKind::Basic)),
            10 => Event::Left((other % 5).to_string()),
            11 => Event::Holding(other < 4),
            12 => Event::Arrived(format!("2-{}", other % 3)),
            13 => Event::BlindTransfer {
                target: String::new(),
                moved: None,
            },
            14 => Event::AttendedTransfer {
                second: Some(NAMES[other].to_owned()),
                moved: Some(NAMES[(own + other) % NAMES.len()].to_owned()),
            },
            _ => hangup(),
        };
        (NAMES[own], event)
    });
    prop::collection::vec(event, 0..120)
}

fn hangup() -> Event {
    Event::HungUp(16, Snapshot::default())
}

/// What Asterisk would list.
fn list(model: &Model) -> Vec<Listed> {
    let listed = model.channels().map(|(name, channel)| Listed {
        name: name.clone(),
        snapshot: Snapshot {
            state: channel.state,
            id: channel.id.clone(),
            linked: channel.linked.clone(),
            ..Snapshot::default()
        },
        bridge: Some(channel.bridge.clone().unwrap_or_default()),
        kind: channel
            .bridge
            .as_ref()
            .map_or(BridgeKind::Basic, |id| model.bridges[id].kind.clone()),
        queue: None,
    });
    listed.collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(65), failure_persistence: None, ..Default::default() })]

    #[test]
    fn every_call_that_has_a_fact_ends_and_nothing_stays(events in events()) {
        let (mut model, mut open) = (Model::new(NodeId(1)), BTreeSet::new());
        for (name, event) in events.into_iter().chain(NAMES.map(|name| (name, hangup()))) {
            for fact in facts(&apply(&mut model, NOW_MS, name, event)) {
                let (call, rest) = fact.split_once(' ').expect("a fact");
                match rest.starts_with("Ended") || rest.starts_with("Merged") {
                    true => open.remove(call),
                    false => open.insert(call.to_owned()),
                };
            }
        }
        prop_assert!(open.is_empty(), "{open:?}");
        assert_empty(&mut model);
    }

    #[test]
    fn two_audits_make_up_for_any_lost_events(events in events(), lost in any::<u128>()) {
        let [mut whole, mut lossy] = [NodeId(1); 2].map(Model::new);
        for (index, (name, event)) in events.into_iter().enumerate() {
            apply(&mut whole, NOW_MS, name, event.clone());
            if lost >> index & 1 == 0 {
                apply(&mut lossy, NOW_MS, name, event);
            }
        }
        for _ in 0..2 {
            lossy.at(NOW_MS, |lossy| {
                let adopted = |listed| Adopted { listed, call: String::new(), is_holding: false, is_withheld: false };
                let unknown = lossy.audit(list(&whole));
                lossy.adopt(unknown.into_iter().map(adopted).collect(), &identify);
            });
        }
        let view = |model: &Model| Vec::from_iter(model.channels().map(|(name, of)| (name.clone(), of.state, model.peer(name).map(str::to_owned))));
        prop_assert_eq!(view(&lossy), view(&whole));
    }
}
