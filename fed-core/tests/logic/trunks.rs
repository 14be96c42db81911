//! Outbound and inbound routes, and the placement of trunks.

use std::time::{Duration, Instant};

use crate::common::{Federation, device_id, node, number, user};
use fed_core::command::{Command, Expect, Reply};
use fed_core::ids::NodeId;
use fed_core::kinds::{Trunk, named};
use fed_core::records::{Node, NodeState};
use fed_core::route::Caller;
use fed_core::services::{Call, Origin, Pattern, plan};
use fed_core::trunks::{Inbound, LocalTime, Outbound, Servers, emergency_routes, objection, outbound_regex};
use proptest::prelude::*;
use serde_json::{Value, json};

/// Stores a record, with all the checks of the API.
pub(crate) fn put(map: &mut Federation, kind: &str, id: &str, body: Value) -> Result<(), String> {
    let command = named(kind)
        .unwrap()
        .put(id, &body.to_string(), Expect::Any)
        .map_err(|why| why.to_string())?;
    if let Reply::Refused(why) = map.reply(command.clone().into()) {
        return Err(why.to_string());
    }
    objection(&map.view(), &command.record).unwrap().map_or(Ok(()), Err)
}

fn route(map: &mut Federation, id: &str, patterns: Value) -> Result<(), String> {
    put(map, "outbound-route", id, json!({"pattern": patterns, "trunk": ["a"]}))
}

fn put_node(map: &mut Federation, node: Node) {
    map.done(Command::PutNode {
        node,
        expect: Expect::Any,
    });
}

/// Three nodes; the trunks `a` at the first, `b` at the second, and `all`, which registers.
pub(crate) fn office() -> Federation {
    let mut map = Federation::of(3);
    map.provision("alice", &["1001"]);
    put(&mut map, "provider", "p", json!({"host": "192.0.2.1"})).unwrap();
    for (id, body) in [
        ("a", json!({"provider": "p", "node": ["n1"], "caller_id": "111"})),
        ("b", json!({"provider": "p", "node": ["n2"], "caller_id": "222"})),
        (
            "all",
            json!({"provider": "p", "username": "u", "password": "x", "register": true}),
        ),
    ] {
        put(&mut map, "trunk", id, body).unwrap();
    }
    map
}

/// As `trunk@node caller-ID`.
fn attempts(map: &Federation, here: u64, dialled: &str, seed: u64) -> Vec<String> {
    let (view, servers) = (map.view(), Servers::read(&map.view(), NodeId(here)).unwrap());
    let attempts = Outbound::find(&view, dialled)
        .unwrap()
        .unwrap()
        .attempts(&view, &servers, "alice", seed)
        .unwrap();
    attempts
        .into_iter()
        .map(|one| format!("{}@{} {}", one.trunk, one.node, one.caller_id.unwrap_or_default()))
        .collect()
}

pub(crate) fn explain(map: &Federation, actor: Option<&str>, origin: Origin, dialled: &str) -> String {
    let caller = Caller::default();
    let mut call = Call::new(NodeId(1), &caller, dialled);
    (call.actor, call.origin) = (actor.map(device_id), origin);
    plan(&map.view(), &call).unwrap().explanation.join("\n")
}

#[test]
fn a_blocklist_matches_a_caller_in_any_form_and_no_other_caller() {
    let map = &mut office();
    let list = json!({"caller": ["+4930123456", "0049405550100", "+1.", "00."]});
    put(map, "blocklist", "spam", list).unwrap();
    let is_blocked = |map: &Federation, number: &str| {
        let caller = Caller {
            number: Some(number.to_owned()),
            ..Caller::default()
        };
        let plan = plan(&map.view(), &Call::new(NodeId(1), &caller, "1001")).unwrap();
        plan.explanation.concat().contains("blocks")
    };
    assert!(!is_blocked(map, "030123456"));
    map.done(Command::PutSetting {
        key: "national_prefix".to_owned(),
        value: "+49=0".into(),
        expect: Expect::Any,
    });
    for blocked in ["030123456", "0405550100", "49405550100", "+33155550100"] {
        assert!(is_blocked(map, blocked), "{blocked}");
    }
    assert!(!is_blocked(map, "01715550100") && !is_blocked(map, "+491715550100"));
}

#[test]
fn the_most_specific_pattern_wins_and_wildcards_match_only_digits() {
    let map = &mut office();
    for (id, pattern) in [
        ("any", "0."),
        ("home", "0Z."),
        ("city", "030."),
        ("short", "030X"),
        ("plus", "+."),
    ] {
        route(map, id, json!([pattern])).unwrap();
    }
    let find = |dialled| {
        Outbound::find(&map.view(), dialled)
            .unwrap()
            .map(|found| found.id)
            .unwrap_or_default()
    };
    assert_eq!(
        ["001", "040", "0-3012", "0301", "+1"].map(find),
        ["any", "home", "city", "short", "plus"]
    );
    assert_eq!(["0", "0*31#1", "03a", "0&1", "0é", ""].map(find), [""; 6]);
    assert!(outbound_regex(&map.view(), 900).unwrap().contains("030[0-9]"));
    assert_eq!(outbound_regex(&map.view(), 10).unwrap(), "[0+].*");
}

#[test]
fn patterns_that_do_not_fit_keep_as_many_leading_digits_as_do() {
    let map = &mut office();
    let areas = Vec::from_iter((0..200).map(|area| format!("0{}XXXX", 3000 + area)));
    route(map, "areas", json!(areas)).unwrap();
    route(map, "short", json!(["0N"])).unwrap();
    let regex = outbound_regex(&map.view(), 900).unwrap();
    assert!(
        regex.starts_with("0[2-9]|0300.*|0301.*|") && regex.ends_with("|0319.*"),
        "{regex}"
    );
}

#[test]
fn only_a_pattern_of_fixed_length_rewrites_an_emergency_number() {
    let map = &mut office();
    for (id, pattern, strip, prepend) in [
        ("nine", "9X.", 1, "+1"),
        ("any", "X.", 0, "+49"),
        ("police", "110", 0, "0"),
    ] {
        let body = json!({"pattern": [pattern], "strip": strip, "prepend": prepend, "trunk": ["a"]});
        put(map, "outbound-route", id, body).unwrap();
    }
    let sent = |dialled| Outbound::find(&map.view(), dialled).unwrap().unwrap().number;
    assert_eq!(["911", "112", "110", "9202"].map(sent), ["911", "112", "0110", "+1202"]);
}

#[test]
fn bad_records_are_refused_with_a_remedy() {
    let map = &mut office();
    route(map, "old", json!(["01.", "02.", "5X"])).unwrap();
    for (pattern, why) in [
        ("0[9-1]", "use digits"),
        ("0+1", "can never match"),
        ("_5[0-9]", "the pattern 5X is in use by outbound-route old"),
        ("0[12]X", "of route old takes precedence"),
        ("1001", "the internal number 1001"),
    ] {
        let error = route(map, "new", json!([pattern])).unwrap_err();
        assert!(error.contains(why), "{pattern}: {error}");
    }
    route(map, "old", json!(["01."])).unwrap();
    route(map, "new", json!(["5X", "0[12]X", "100[12]"])).unwrap();
    put(map, "inbound-route", "old", json!({"did": ["+4930"], "to": "alice"})).unwrap();
    put(map, "feature-codes", "default", json!({})).unwrap();
    for (kind, body, why) in [
        (
            "inbound-route",
            json!({"did": ["4930"], "to": "alice"}),
            "DID 4930 is in use by inbound-route old",
        ),
        ("inbound-route", json!({"did": ["1"], "to": "0123"}), "forward:NUMBER"),
        ("inbound-route", json!({"did": ["1"], "to": "*97"}), "cannot be reached"),
        ("inbound-route", json!({"did": ["1"], "to": "forward:01XX"}), "digits"),
        (
            "inbound-route",
            json!({"did": ["1"], "to": "alice", "holiday": ["02-30"]}),
            "write a date",
        ),
        (
            "inbound-route",
            json!({"did": ["1"], "to": "alice", "holiday": ["02-29"]}),
            "time_zone",
        ),
        (
            "outbound-route",
            json!({"pattern": ["77"], "trunk": ["a"], "strip": 2}),
            "lower strip",
        ),
        (
            "outbound-route",
            json!({"pattern": ["77"], "trunk": ["a:0+b"]}),
            "weights",
        ),
        (
            "provider",
            json!({"host": "a.example", "source": ["0.0.0.0/0"]}),
            "own network",
        ),
        ("provider", json!({"host": "a.example;lr"}), "host name"),
        (
            "trunk",
            json!({"provider": "p", "node": ["n9"]}),
            "node n9 does not exist",
        ),
    ] {
        let error = put(map, kind, "bad", body).unwrap_err();
        assert!(error.contains(why), "{why}: {error}");
    }
}

#[test]
fn trunks_share_calls_by_weight_and_present_the_most_specific_caller_id() {
    let map = &mut office();
    let body = json!({"pattern": ["0."], "trunk": ["a:3+b"], "caller_id": "555XX"});
    put(map, "outbound-route", "r", body).unwrap();
    let first = (0..1_000)
        .filter(|seed| attempts(map, 3, "01", *seed) == ["a@1 55501", "b@2 55501"])
        .count();
    assert!((700..800).contains(&first), "{first}");
    put(
        map,
        "inbound-route",
        "own",
        json!({"did": ["+777"], "to": "1001", "caller_id": true}),
    )
    .unwrap();
    map.end(1);
    assert_eq!(attempts(map, 3, "01", 0), ["b@2 +777"]);
}

#[test]
fn emergency_calls_prefer_the_node_then_its_zone() {
    let map = &mut office();
    put(
        map,
        "outbound-route",
        "r",
        json!({"pattern": ["11X"], "trunk": ["a", "all", "b"]}),
    )
    .unwrap();
    let first = |map: &Federation, here| attempts(map, here, "112", 0).remove(0);
    assert_eq!([1, 2, 3].map(|here| first(map, here)), ["a@1 111", "b@2 222", "all@3 "]);
    for id in [2, 3] {
        put_node(
            map,
            Node {
                zone: Some("west".to_owned()),
                ..node(id)
            },
        );
    }
    map.end(2);
    assert_eq!(first(map, 3), "b@2 222", "its Asterisk may still run");
    map.provision("bob", &["110"]);
    assert!(emergency_routes(&map.view()).unwrap().keys().eq(["112"]));
}

#[test]
fn a_registration_leaves_a_dead_or_drained_node_and_does_not_return() {
    let map = &mut office();
    let owner = |map: &Federation| {
        let trunk = map.view().record::<Trunk>("all").unwrap().unwrap();
        Servers::read(&map.view(), NodeId(1))
            .unwrap()
            .owner("all", &trunk)
            .unwrap()
            .0
    };
    let first = owner(map);
    map.end(first);
    let second = owner(map);
    map.open(first);
    assert!(second != first && owner(map) == second);
    put_node(
        map,
        Node {
            state: NodeState::Draining,
            ..node(second)
        },
    );
    assert_eq!(owner(map), 6 - first - second);
}

#[test]
fn only_a_device_or_a_forward_dials_out_and_only_within_its_class() {
    let map = &mut office();
    route(map, "r", json!(["0."])).unwrap();
    put(map, "class", "c", json!({"deny": ["0900."]})).unwrap();
    for (to, allowed) in [("0301", true), ("09001", false)] {
        let mut alice = user("alice", &["1001"]);
        (alice.service_class, alice.forwards.always) = (Some("c".to_owned()), Some(number(to)));
        map.put_user(alice);
        assert_eq!(
            explain(map, None, Origin::Inbound, "1001").contains("context fed-outbound"),
            allowed
        );
        for origin in [Origin::Dialled, Origin::Forwarded, Origin::Transferred] {
            let dials = |actor| explain(map, actor, origin, to).contains("call through a trunk");
            assert_eq!(
                [Some("alice"), Some("stranger"), None].map(dials),
                [allowed, false, false]
            );
        }
    }
}

#[test]
fn opening_hours_may_span_midnight_and_the_weekend() {
    let map = &mut office();
    let body = json!({
        "did": ["555XX"], "to": "10XX", "time_zone": "UTC", "holiday": ["12-25", "2030-12-26", "2031-12-27"],
        "hours": ["tue-thu/09:00-17:00", "sun-mon/22:00-02:00"],
    });
    put(map, "inbound-route", "r", body).unwrap();
    for (day, weekday, hour, open) in [
        (1, 1, 9, true),
        (1, 3, 17, false),
        (1, 4, 12, false),
        (1, 6, 1, false),
        (1, 0, 1, true),
        (1, 1, 1, true),
        (25, 2, 12, false),
        (26, 2, 12, false),
        (27, 2, 12, true),
    ] {
        let now = LocalTime::new((2030, 12, day), weekday, hour * 60);
        let to = Inbound::find(&map.view(), "+55501", |_| Some(now)).unwrap().unwrap().to;
        assert_eq!(to.to_string(), if open { "1001" } else { "an announcement" }, "{now:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn the_index_agrees_with_matching_each_pattern(
        patterns in prop::collection::btree_set(r"([012XZN]|\[0-1\]|\[02\]){1,3}[.!]?", 1..4),
        dialled in "[0-3]{1,4}",
    ) {
        let map = &mut office();
        // A hidden pattern is stored before it is objected to.
        let _ = route(map, "r", json!(patterns));
        let matches = patterns.iter().any(|text| Pattern::parse(text).unwrap().matches(&dialled));
        prop_assert_eq!(Outbound::find(&map.view(), &dialled).unwrap().is_some(), matches);
    }
}

#[test]
#[ignore = "a benchmark: make bench-routes"]
fn a_decision_among_many_prefixes_beside_one_among_a_hundred() {
    let sizes: [u64; 2] = [
        100,
        std::env::var("PREFIXES").map_or(100_000, |count| count.parse().unwrap()),
    ];
    let prefix = |index: u64| format!("00{:07}", index * 7_654_321 % 10_000_000);
    let maps = sizes.map(|size| {
        let mut map = office();
        for first in (0..size).step_by(100) {
            let patterns = (first..first + 100).map(|index| prefix(index) + ".").collect();
            route(&mut map, &format!("r{first}"), patterns).unwrap();
        }
        map
    });
    let mut times = [Vec::new(), Vec::new()];
    for call in 0..10_000 {
        for ((map, size), times) in maps.iter().zip(sizes).zip(&mut times) {
            let (dialled, started) = (prefix(call * 7_919 % size) + "12345", Instant::now());
            assert!(explain(map, Some("alice"), Origin::Dialled, &dialled).contains("attempt 1: trunk a"));
            times.push(started.elapsed());
        }
    }
    let [few, many]: [Duration; 2] = times.map(|mut times| *times.select_nth_unstable(5_000).1);
    println!(
        "median among {sizes:?} prefixes: {few:?}, {many:?}; ratio {:.2}",
        many.div_duration_f64(few)
    );
}

#[test]
fn an_emergency_route_keeps_a_trunk_that_is_not_disabled() {
    let mut map = office();
    let disable = |map: &mut Federation, id| put(map, "trunk", id, json!({"provider": "p", "disabled": true}));
    let sos = |map: &mut Federation, trunks| {
        put(
            map,
            "outbound-route",
            "sos",
            json!({"pattern": ["112"], "trunk": trunks}),
        )
    };
    sos(&mut map, json!(["a", "b"])).unwrap();
    disable(&mut map, "a").unwrap();
    assert_eq!(attempts(&map, 1, "112", 0), ["b@2 222"]);
    assert!(disable(&mut map, "b").unwrap_err().contains("112 would have no trunk"));
    sos(&mut map, json!(["a", "all"])).unwrap();
    assert!(
        sos(&mut map, json!(["a"]))
            .unwrap_err()
            .contains("112 would have no trunk")
    );
}
