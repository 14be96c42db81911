//! An edge node's partial map against the full one.

use crate::common::{Federation, device, device_id, node, number, user, user_id};
use fed_core::command::{Command, Expect};
use fed_core::edge::{self, PartialMap, Projection, has_digest};
use fed_core::event::{Change, UnboundWhy};
use fed_core::ids::{NodeId, Revision};
use fed_core::kinds::{RecordCommand, VoiceMessage};
use fed_core::map::MapView;
use fed_core::route::{Caller, route};
use fed_core::{kinds, machine};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const EDGE: NodeId = NodeId(2);
const DAY: u64 = 24 * 3600;
const SAVED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/edge-map-1");

struct Pair {
    core: Federation,
    projection: Projection,
    map: PartialMap,
}

impl Pair {
    /// Users `u0` to `u4` with the numbers 100 to 104; `u0` is registered at the edge.
    fn new() -> Self {
        let mut core = Federation::of(2);
        (0..5).for_each(|n| core.provision(&format!("u{n}"), &[&format!("10{n}")]));
        core.register("u0", EDGE.0);
        let mut pair = Self {
            core,
            projection: Projection::new(EDGE),
            map: PartialMap::default(),
        };
        pair.reconnect();
        pair
    }

    fn reconnect(&mut self) -> Vec<Change> {
        self.projection = Projection::new(EDGE);
        self.projection
            .subscribe(&self.core.view(), self.map.subscription(Vec::new()))
            .unwrap();
        self.sync()
    }

    fn run(&mut self, command: Command) {
        self.core
            .run(command)
            .events
            .into_iter()
            .for_each(|change| self.projection.changed(change));
    }

    fn sync(&mut self) -> Vec<Change> {
        let revision = machine::revision(&self.core.store).unwrap();
        let update = self.projection.update(&self.core.view(), revision).unwrap();
        self.map.apply(update, EDGE, 0).unwrap()
    }

    fn dial(&mut self, name: &str) {
        self.projection
            .look_up(&self.core.view(), vec![name.to_owned()])
            .unwrap();
        self.sync();
    }
}

/// The devices in the map; `*` marks a digest.
fn devices(map: &PartialMap) -> Vec<String> {
    let all = MapView::new(&*map.store()).devices(None, 100).unwrap().into_iter();
    all.map(|found| format!("{}{}", found.value.id, if has_digest(&found.value) { "*" } else { "" }))
        .collect()
}

fn put(kind: &str, id: &str, json: &str) -> Command {
    kinds::named(kind).unwrap().put(id, json, Expect::Any).unwrap().into()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64, rng_seed: RngSeed::Fixed(34), failure_persistence: None, ..Default::default()
    })]

    #[test]
    fn after_a_lookup_an_edge_routes_like_a_member(steps in prop::collection::vec((0..10, 0..6_u64, 0..7_u64), 40)) {
        let (mut pair, expect) = (Pair::new(), Expect::Any);
        for (step, a, b) in steps {
            let (id, dialled) = (format!("u{a}"), format!("10{b}"));
            match step {
                0 => pair.run(Command::PutUser { user: user(&id, &[&dialled]), expect }),
                1 => {
                    let mut user = user(&id, &[&format!("10{a}")]);
                    user.forwards.offline = Some(number(&dialled));
                    pair.run(Command::PutUser { user, expect });
                }
                2 => pair.run(Command::DeleteUser { id: user_id(&id), expect }),
                3 => pair.run(Command::PutDevice { device: device("spare", &id), expect }),
                4 => pair.run(pair.core.bind(if b > 4 { "spare" } else { &id }, "sip:a@192.0.2.1", 1 + b % 2, true)),
                5 => pair.run(put("group", "g", &format!(r#"{{"number":["106"],"member":["{id}"]}}"#))),
                6 => pair.run(Command::OpenSession { node: NodeId(1) }),
                7 => drop(pair.reconnect()),
                _ => {
                    pair.dial(&dialled);
                    let plan = |view| route(&view, EDGE, &Caller::default(), &dialled).unwrap();
                    let store = pair.map.store();
                    prop_assert_eq!(plan(MapView::new(&*store)), plan(pair.core.view()));
                }
            }
        }
    }
}

#[test]
fn only_own_users_have_digests_and_unused_users_are_evicted() {
    let mut pair = Pair::new();
    pair.run(put("voicemail", "u0", r#"{"pin":"918273"}"#));
    pair.projection.adopt(&pair.core.view(), &device_id("u1")).unwrap();
    pair.dial("102");
    pair.run(pair.core.bind("u0", "sip:a@192.0.2.1", 1, true));
    pair.reconnect();
    assert_eq!(devices(&pair.map), ["u0*", "u1*", "u2"]);
    assert!(!String::from_utf8_lossy(&pair.map.encode().unwrap()).contains("918273"));
    for (now, left) in [(1, &["u0*", "u1*"][..]), (DAY, &["u0*"]), (31 * DAY, &[])] {
        pair.projection
            .subscribe(&pair.core.view(), pair.map.eviction(Vec::new(), now))
            .unwrap();
        pair.sync();
        assert_eq!(devices(&pair.map), left);
    }
}

#[test]
fn a_move_is_reported_with_its_reason_or_as_dead_after_a_gap() {
    for reason in [UnboundWhy::Superseded, UnboundWhy::Dead] {
        let mut pair = Pair::new();
        pair.run(pair.core.bind("u0", "sip:a@192.0.2.1", 1, true));
        let changes = if reason == UnboundWhy::Dead {
            pair.reconnect()
        } else {
            pair.sync()
        };
        let as_expected = matches!(changes[..], [Change::Unbound { why, .. }, Change::Bound { .. }] if why == reason);
        assert!(as_expected, "{changes:?}");
        assert_eq!(pair.reconnect(), []);
    }
}

#[test]
fn an_edge_changes_only_users_who_are_registered_there() {
    let (core, expect) = (Pair::new().core, Expect::Revision(Revision(1)));
    let mut record = node(2);
    record.capabilities.push(edge::CAPABILITY.to_owned());
    for (command, allowed) in [
        (put("user-options", "u0", "{}"), true),
        (put("user-options", "u1", "{}"), false),
        (put("voicemail", "u0", "{}"), false),
        (
            Command::PutUser {
                user: user("u1", &[]),
                expect,
            },
            false,
        ),
        (Command::Batch(vec![put("user-options", "u1", "{}")]), false),
        (
            Command::PutNode {
                node: record.clone(),
                expect,
            },
            true,
        ),
        (
            Command::PutNode {
                node: record,
                expect: Expect::Absent,
            },
            false,
        ),
        (Command::PutNode { node: node(2), expect }, false),
    ] {
        assert_eq!(edge::permits(&core.view(), EDGE, &command), Ok(allowed), "{command:?}");
    }
}

#[test]
fn a_saved_map_of_format_1_opens() {
    let mut pair = Pair::new();
    pair.dial("101");
    if std::env::var("FED_GOLDEN").as_deref() == Ok("write") && !std::path::Path::new(SAVED).exists() {
        std::fs::write(SAVED, pair.map.encode().unwrap()).unwrap();
    }
    pair.map = PartialMap::decode(&std::fs::read(SAVED).unwrap()).unwrap();
    assert_eq!(devices(&pair.map), ["u0*", "u1"]);
    assert_eq!(pair.reconnect(), []);
}

#[test]
fn fuzzed_saved_maps_are_refused() {
    crate::fuzzing::fuzz("edge map", &[Pair::new().map.encode().unwrap()], &[], |bytes| {
        PartialMap::decode(bytes).is_ok()
    });
}

#[test]
fn a_guest_at_an_own_users_desk_has_messages_but_no_digest() {
    let mut pair = Pair::new();
    let guest = user_id("u3");
    let (id, message) = (VoiceMessage::id(&guest, "first"), VoiceMessage::new(&guest, b"audio"));
    let messages = |pair: &Pair| VoiceMessage::of_user(&MapView::new(&*pair.map.store()), &guest).map(|all| all.len());
    pair.run(put("voicemail", "u3", "{}"));
    pair.run(RecordCommand::put(&id, &message, Expect::Any).unwrap().into());
    pair.run(put("desk-login", "u1", r#"{"user":"u3"}"#));
    pair.dial("103");
    assert_eq!(messages(&pair).unwrap(), 0, "the desk is elsewhere");

    pair.projection.adopt(&pair.core.view(), &device_id("u1")).unwrap();
    pair.sync();
    assert_eq!(messages(&pair).unwrap(), 1);
    assert_eq!(devices(&pair.map), ["u0*", "u1*", "u3"]);
}
