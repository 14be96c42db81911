//! The merge of presence, and the decisions that use it.

use crate::common::{Federation, device, device_id, user_id};
use fed_core::command::Expect;
use fed_core::ids::{NodeId, SessionId};
use fed_core::kinds;
use fed_core::presence::CallState::{self, Calling, Held, Ringing, Up};
use fed_core::presence::{
    Entry, Key, Lamp, Slot, Subject, Table, Update, directed_pickup, group_pickup, has_call_limit, pull,
};
use fed_core::services::{Undeliverable, route_text};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const PEER: NodeId = NodeId(2);
const SESSION: SessionId = SessionId(5);

fn slot(number: u32) -> Key {
    (Subject::Slot(number), String::new())
}

/// A table with these calls, oldest first. Each channel is named by its position.
fn with_calls(calls: &[(&str, CallState)]) -> Table {
    let mut table = Table::new(NodeId(1));
    for ((device, state), at) in calls.iter().zip(0_u64..) {
        table.set(
            (Subject::Device(device_id(device)), at.to_string()),
            Some(Entry::Call(*state, at)),
        );
    }
    table
}

fn office(records: &[(&str, &str, &str)]) -> Federation {
    let mut federation = Federation::of(2);
    for (user, number) in [("ann", "1"), ("bob", "2"), ("cid", "3")] {
        federation.provision(user, &[number]);
    }
    federation.put_device(device("mobile", "ann"));
    federation.register("mobile", 2);
    for (kind, id, body) in records {
        federation.done(kinds::named(kind).unwrap().put(id, body, Expect::Any).unwrap().into());
    }
    federation
}

#[test]
fn entries_count_only_while_their_session_is_open() {
    let (mut here, mut peer) = (Table::new(NodeId(1)), Table::new(PEER));
    peer.set(slot(7), Some(Entry::Parked));
    here.merge(PEER, peer.update(SESSION, None, [])).unwrap();
    assert_eq!(here.parked_at(7), None, "the session is not known yet");
    for (session, expected) in [(SESSION, Some(PEER)), (SessionId(6), None)] {
        assert_eq!(here.set_sessions([(PEER, session)].into()), [Subject::Slot(7)]);
        assert_eq!(here.parked_at(7), expected);
    }
    here.merge(PEER, peer.update(SESSION, None, []));
    assert_eq!(here.parked_at(7), None, "a late update of the old session");
}

/// Nodes of different versions exchange this.
#[test]
fn the_wire_format_is_stable_and_only_remote_messages_are_added() {
    let json = r#"{"session":5,"sequence":1,"base":null,"entries":[[[{"Device":"ann"},"0"],{"Call":["Up",0]}],[[{"Slot":7},""],"Parked"],[[{"Mailbox":"1@a"},""],{"Messages":[1,2]}]]}"#;
    let mut table = with_calls(&[("ann", Up)]);
    table.set(slot(7), Some(Entry::Parked));
    table.set(
        (Subject::Mailbox("1@a".into()), String::new()),
        Some(Entry::Messages(1, 2)),
    );
    assert_eq!(serde_json::to_string(&table.update(SESSION, None, [])).unwrap(), json);
    table.set_sessions([(PEER, SESSION)].into());
    table.merge(PEER, serde_json::from_str(json).unwrap()).unwrap();
    assert_eq!(table.add_remote_messages("1@a", (10, 20)), (11, 22));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(31), failure_persistence: None, ..Default::default() })]

    #[test]
    fn an_accepted_update_leaves_both_nodes_equal_despite_loss_replays_and_restarts(
        steps in prop::collection::vec((0..4_u32, any::<bool>(), 0..8_u8, any::<prop::sample::Index>()), 1..40),
    ) {
        let (mut here, mut peer) = (Table::new(NodeId(1)), Table::new(PEER));
        let (mut base, mut sent) = (None, Vec::<Update>::new());
        for (number, is_parked, fate, replayed) in steps {
            let [request_lost, reply_lost, restarted] = [0, 1, 2].map(|case| fate == case);
            if restarted {
                here = Table::new(NodeId(1));
            }
            here.set_sessions([(PEER, SESSION)].into());
            peer.set(slot(number), is_parked.then_some(Entry::Parked));
            let update = peer.update(SESSION, base, [slot(number)]);
            let accepted = !request_lost && here.merge(PEER, update.clone()).is_some();
            prop_assert!(accepted || request_lost || restarted);
            base = (accepted && !reply_lost).then_some(update.sequence());
            sent.push(update);
            here.merge(PEER, replayed.get(&sent).clone());
            prop_assert!(!accepted || (0..4).all(|number| here.parked_at(number) == peer.parked_at(number)));
        }
    }
}

/// Exchanges snapshots, and returns the devices whose calls `here` then knows.
fn exchange(here: &mut Table, peer: &mut Table) -> Vec<String> {
    let wire = |update: Update| serde_json::from_str(&serde_json::to_string(&update).unwrap()).unwrap();
    peer.merge(NodeId(3), wire(here.update_for(PEER, SESSION, None, [], [])))
        .unwrap();
    here.merge(PEER, wire(peer.update_for(NodeId(3), SESSION, None, [], [])))
        .unwrap();
    here.active_devices().map(ToString::to_string).collect()
}

#[test]
fn a_node_is_sent_the_calls_that_it_reads_or_that_count_towards_a_limit() {
    let (mut here, mut peer) = (Table::new(NodeId(3)), with_calls(&[("ann", Up), ("bob", Ringing)]));
    here.set_sessions([(PEER, SESSION)].into());
    peer.set(slot(7), Some(Entry::Parked));
    assert_eq!(exchange(&mut here, &mut peer), ["ann", "bob"], "as an earlier release");
    here.set_selective(true);
    assert_eq!(exchange(&mut here, &mut peer), [""; 0]);
    assert_eq!(here.parked_at(7), Some(PEER));

    let ann = device_id("ann");
    assert_eq!(
        [true, true, false].map(|reads| here.set_reader(&ann, reads)),
        [true, false, false]
    );
    assert_eq!(exchange(&mut here, &mut peer), ["ann"]);
    assert_eq!(peer.set_broadcast(&device_id("bob"), true).len(), 1);
    assert!(here.set_reader(&ann, false));
    assert_eq!(exchange(&mut here, &mut peer), ["bob"]);
}

#[test]
fn a_delta_changes_the_interest_and_withdraws_what_is_no_longer_read() {
    let (mut here, mut peer) = (Table::new(NodeId(3)), with_calls(&[("ann", Up)]));
    here.set_selective(true);
    let (ann, mut update) = (device_id("ann"), here.update(SESSION, None, []));
    peer.merge(NodeId(3), update.clone()).unwrap();
    for reads in [true, false] {
        here.set_reader(&ann, reads);
        update = here.update_for(PEER, SESSION, Some(update.sequence()), [], [ann.clone()]);
        assert!(update.changes_interest());
        peer.merge(NodeId(3), update.clone()).unwrap();
        let keys = Vec::from_iter(peer.own().keys().cloned());
        let sent = serde_json::to_string(&peer.update_for(NodeId(3), SESSION, Some(0), keys, [])).unwrap();
        assert_eq!(
            (peer.sent_to(NodeId(3)).len(), sent.contains("Up")),
            (reads.into(), reads)
        );
    }
}

#[test]
fn a_report_replaces_the_copy_of_that_node_only() {
    let mut here = with_calls(&[("own", Up)]);
    here.set_sessions([(PEER, SESSION), (NodeId(3), SESSION)].into());
    for (node, device) in [(PEER, "stale"), (NodeId(3), "older")] {
        here.merge(node, with_calls(&[(device, Up)]).update(SESSION, None, []))
            .unwrap();
    }
    let report = with_calls(&[("fresh", Up)]).own().clone().into_iter().collect();
    let table = here.with_reports([(PEER, report)].into());
    assert!(
        table
            .active_devices()
            .map(|id| id.as_str())
            .eq(["own", "fresh", "older"])
    );
}

#[test]
fn calls_are_limited_by_call_waiting_or_a_class() {
    let mut federation = office(&[
        ("user-options", "ann", r#"{"call_waiting":false}"#),
        ("class", "one", r#"{"max_calls":1}"#),
    ]);
    let mut bob = federation.view().user(&user_id("bob")).unwrap().unwrap().value;
    bob.service_class = Some("one".to_owned());
    federation.put_user(bob);
    for (device, expected) in [("mobile", true), ("bob", true), ("cid", false), ("nobody", false)] {
        assert_eq!(
            has_call_limit(&federation.view(), &device_id(device)),
            Ok(expected),
            "{device}"
        );
    }
}

#[test]
fn a_lamp_combines_the_devices_of_a_user() {
    let mut federation = office(&[("parking-lot", "main", r#"{"first":701,"last":702}"#)]);
    for (name, calls, expected) in [
        ("1", &[][..], Lamp::Idle),
        ("2", &[], Lamp::Unavailable),
        ("nobody", &[], Lamp::Unavailable),
        ("701", &[], Lamp::Idle),
        ("mobile", &[("ann", Up)], Lamp::Idle),
        ("ann", &[("mobile", Calling)], Lamp::InUse),
        ("1", &[("ann", Ringing), ("mobile", Ringing)], Lamp::Ringing),
        ("1", &[("ann", Held), ("mobile", Ringing)], Lamp::RingingInUse),
        ("1", &[("ann", Held), ("ann", Up)], Lamp::InUse),
        ("1", &[("ann", Held), ("bob", Up)], Lamp::OnHold),
    ] {
        assert_eq!(
            Lamp::of_name(&federation.view(), &with_calls(calls), name),
            Ok(expected),
            "{name} {calls:?}"
        );
    }
    federation.end(2);
    assert_eq!(
        Lamp::of_name(&federation.view(), &with_calls(&[]), "1"),
        Ok(Lamp::Unavailable)
    );
}

#[test]
fn pickup_takes_the_oldest_ringing_call_of_a_shared_group() {
    let table = with_calls(&[("bob", Up), ("ann", Ringing), ("cid", Ringing), ("bob", Ringing)]);
    let profile = |options| ("profile", "default", options);
    for (record, expected) in [
        (("pickup-group", "g", r#"{"member":["ann","bob"]}"#), Some("3")),
        (("pickup-group", "g", r#"{"member":["ann","bob","cid"]}"#), Some("2")),
        (("pickup-group", "g", r#"{"member":["bob","cid"]}"#), None),
        (
            profile(r#"{"options":{"call_group":"4","pickup_group":"1,3-5"}}"#),
            Some("2"),
        ),
        (
            profile(r#"{"options":{"named_call_group":"b","named_pickup_group":"a,b"}}"#),
            Some("2"),
        ),
        (
            profile(r#"{"options":{"call_group":"1","named_pickup_group":"1"}}"#),
            None,
        ),
    ] {
        let call = group_pickup(
            &office(&[record]).view(),
            &table,
            &user_id("ann"),
            Some(&device_id("ann")),
        );
        assert_eq!(
            call.unwrap().map(|call| call.channel).as_deref(),
            expected,
            "{record:?}"
        );
    }
    let directed = directed_pickup(&office(&[]).view(), &table, &user_id("bob"));
    assert_eq!(directed.unwrap().unwrap().channel, "3");
}

#[test]
fn pull_takes_an_answered_call_from_another_device_of_the_user() {
    for (calls, expected) in [
        (&[("ann", Up), ("ann", Held)][..], Some("0")),
        (&[("ann", Held), ("ann", Held)], Some("1")),
        (&[("ann", Ringing), ("ann", Calling), ("mobile", Up), ("bob", Up)], None),
    ] {
        let call = pull(
            &office(&[]).view(),
            &with_calls(calls),
            &user_id("ann"),
            Some(&device_id("mobile")),
        );
        assert_eq!(call.unwrap().map(|call| call.channel).as_deref(), expected, "{calls:?}");
    }
}

#[test]
fn members_park_in_their_lot_and_others_in_a_shared_one() {
    let federation = office(&[
        ("parking-lot", "all", r#"{"first":701,"last":702}"#),
        ("parking-lot", "own", r#"{"first":801,"last":801,"member":["ann"]}"#),
    ]);
    for (user, expected) in [("ann", vec![801]), ("bob", vec![701, 702])] {
        let slots = Slot::of_user(&federation.view(), Some(&user_id(user))).unwrap();
        assert!(slots.iter().map(|slot| slot.number).eq(expected), "{user}");
    }
    for bad in [
        "{}",
        r#"{"first":2,"last":1}"#,
        r#"{"first":1,"last":101}"#,
        r#"{"first":99999999999}"#,
    ] {
        let refusal = kinds::named("parking-lot")
            .unwrap()
            .put("x", bad, Expect::Any)
            .unwrap_err();
        assert!(refusal.to_string().contains("parking-lot x"), "{refusal}");
    }
}

#[test]
fn a_text_goes_to_live_bindings_or_is_refused() {
    let federation = office(&[]);
    let route = |sender, dialled| route_text(&federation.view(), &device_id(sender), dialled);
    let (from, bindings) = route("bob", "1").unwrap();
    assert_eq!((from.as_str(), bindings.len(), bindings[0].node), ("2", 1, PEER));
    assert_eq!(route("bob", "3"), Err(Undeliverable::Offline));
    assert_eq!(route("bob", "4"), Err(Undeliverable::Unknown));
    assert_eq!(route("stranger", "1"), Err(Undeliverable::Forbidden));
}
