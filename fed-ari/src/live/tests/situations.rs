//! What needs several servers, a handler or a forger.

use fed_core::ids::NodeId;

use super::{NOW_MS, apply, facts};
use crate::{
    ami::{genuine, tests::packets},
    live::{
        Change, End, Event, Kind, Model, Next, Note, Report, Side, State,
        event::{BridgeKind, Snapshot},
        key_of,
    },
};

/// Creates an answered channel. One whose id is its linked id has placed the call.
fn create(model: &mut Model, name: &str, [id, linked]: [&str; 2]) -> Vec<Change> {
    let snapshot = |state| Snapshot {
        state,
        id: id.to_owned(),
        linked: linked.to_owned(),
        ..Snapshot::default()
    };
    let first = if id == linked { State::Calling } else { State::Down };
    [Event::Created(snapshot(first)), Event::Changed(snapshot(State::Up))]
        .into_iter()
        .flat_map(|event| apply(model, NOW_MS, name, event))
        .collect()
}

fn bridge(model: &mut Model, id: &str, names: &[&str]) -> Vec<Change> {
    let enter = |name: &&str| apply(model, NOW_MS, name, Event::Entered(id.to_owned(), BridgeKind::Basic));
    names.iter().flat_map(enter).collect()
}

/// Lets the servers 1, 2 and 3 exchange reports until there is nothing new, and returns what that has changed.
fn exchange(servers: &mut [Model; 3]) -> Vec<Change> {
    let mut changes = Vec::new();
    for from in (0..3).cycle().take(12) {
        for name in servers[from].take_changed() {
            if let Some((to, key, report)) = servers[from].next_report(&name) {
                let receive = |model: &mut Model| model.receive(NodeId(from as u64 + 1), key, report);
                changes.extend(servers[to.0 as usize - 1].at(NOW_MS, receive).1);
            }
        }
    }
    changes
}

fn user_of(end: End) -> String {
    match end {
        End::Party(party) => party.user,
        other => format!("{other:?}"),
    }
}

#[test]
fn after_an_attended_transfer_both_other_servers_know_the_parties_and_the_older_id() {
    let mut servers = [1, 2, 3].map(|id| Model::new(NodeId(id)));
    for (from, caller, callee, id) in [
        (0, "PJSIP/ann-1", "PJSIP/bob-2", "1798620760.1"),
        (1, "PJSIP/bob-3", "PJSIP/cat-4", "1798620765.1"),
    ] {
        let (out, arrival) = (
            format!("PJSIP/fed-node-{}-a", from + 2),
            format!("PJSIP/fed-node-{}-b", from + 1),
        );
        create(&mut servers[from], caller, [id, id]);
        create(&mut servers[from], &out, ["out", id]);
        create(&mut servers[from + 1], &arrival, ["in", "in"]);
        apply(
            &mut servers[from + 1],
            NOW_MS,
            &arrival,
            Event::Arrived(format!("{}-{id}", from + 1)),
        );
        create(&mut servers[from + 1], callee, ["callee", "in"]);
        for (server, phone, leg) in [(from, caller, &out), (from + 1, callee, &arrival)] {
            servers[server].set_dialog(leg, id);
            bridge(&mut servers[server], id, &[phone, leg]);
        }
    }
    exchange(&mut servers);
    assert_eq!(user_of(servers[0].end("PJSIP/ann-1", Side::Bridge)), "bob");

    let joined = bridge(&mut servers[1], "joined", &["PJSIP/fed-node-1-b", "PJSIP/fed-node-3-a"]);
    let merged = "2-1798620765.1 Merged 1-1798620760.1";
    assert_eq!(facts(&joined), ["1-1798620760.1 Joined 2-1798620765.1", merged]);
    let told = [merged, "1-1798620760.1 Connected cat", "1-1798620760.1 Reached cat"];
    let [mut found, mut told] = [facts(&exchange(&mut servers)), told.map(str::to_owned).into()];
    found.sort();
    told.sort();
    assert_eq!(found, told);
    assert_eq!(user_of(servers[0].end("PJSIP/ann-1", Side::Bridge)), "cat");
    assert_eq!(user_of(servers[2].end("PJSIP/cat-4", Side::Bridge)), "ann");
    assert_eq!(servers[2].channels["PJSIP/cat-4"].call, "1-1798620760.1");
    let route = servers[0].report("PJSIP/fed-node-2-a").expect("reported").route();
    let cat = Next::Phone("cat".parse().expect("an id"));
    assert_eq!(
        Vec::from_iter(route),
        [&Next::Leg(NodeId(3), key_of("1798620765.1")), &cat]
    );

    let forged = Report {
        call: "../${x}".to_owned(),
        merged: vec!["1-1798620760.1".to_owned()],
        ..Report::default()
    };
    let ((), changes) = servers[0].at(NOW_MS, |model| model.receive(NodeId(2), key_of("1798620760.1"), forged));
    assert_eq!(changes, []);
}

#[test]
fn a_transfer_between_the_answer_and_the_bridge_of_a_consultation_connects_the_transferee() {
    let [ann, held, consulting, cat] = ["PJSIP/ann-1", "PJSIP/bob-2", "PJSIP/bob-3", "PJSIP/cat-4"];
    for is_bridged_first in [false, true] {
        let mut model = Model::new(NodeId(1));
        for (name, ids) in [
            (ann, ["1", "1"]),
            (held, ["2", "1"]),
            (consulting, ["3", "3"]),
            (cat, ["4", "3"]),
        ] {
            create(&mut model, name, ids);
        }
        bridge(&mut model, "a", &[ann, held]);
        let (second, moved) = (Some(consulting.to_owned()), Some(ann.to_owned()));
        let entered = || Event::Entered("b".to_owned(), BridgeKind::Basic);
        let mut events = [
            (ann, Event::Left("a".to_owned())),
            (held, Event::AttendedTransfer { second, moved }),
            (consulting, entered()),
            (cat, entered()),
        ];
        events.rotate_left(if is_bridged_first { 2 } else { 0 });
        events
            .into_iter()
            .for_each(|(name, event)| drop(apply(&mut model, NOW_MS, name, event)));
        assert_eq!((model.peer(ann), model.calls.len()), (Some(cat), 1));
    }
}

#[test]
fn a_note_waits_for_its_channel_and_a_caller_who_leaves_a_queue_has_abandoned_it() {
    let mut model = Model::new(NodeId(1));
    model.at(NOW_MS, |model| {
        model.note("PJSIP/ann-1", Note::Step(Kind::Queued, "q".into()))
    });
    let mut changes = create(&mut model, "PJSIP/ann-1", ["7", "7"]);

    for event in [Event::HangupRequested, Event::HungUp(21, Snapshot::default())] {
        changes.extend(apply(&mut model, NOW_MS, "PJSIP/ann-1", event));
    }
    let expected = [
        "Started ann",
        "Queued ann q",
        "Served",
        "Abandoned ann",
        "HungUp ann 16",
        "Ended Abandoned",
    ];
    assert_eq!(facts(&changes), expected.map(|fact| format!("1-7 {fact}")));
}

#[test]
fn dialled_text_neither_joins_another_call_nor_moves_its_channels() {
    let mut model = Model::new(NodeId(1));
    create(&mut model, "PJSIP/ann-1", ["1798620770.1", "1798620770.1"]);
    for (index, text) in [
        "1|Priority: 1|Uniqueid: 1798620770.1|Linkedid: 1798620770.1||",
        "1|Linkedid: 1798620770.1",
        "1||Event: BridgeEnter|Privilege: call,all|BridgeUniqueid: b|Channel: PJSIP/ann-1|",
    ]
    .into_iter()
    .enumerate()
    {
        let event = format!(
            "Event: Newchannel|Privilege: call,all|Channel: PJSIP/eve-{index}|ChannelState: 4|ChannelStateDesc: Ring|\
             CallerIDNum: 1|CallerIDName: |ConnectedLineNum: |ConnectedLineName: |Language: en|AccountCode: |Context: c|\
             Exten: {text}|Priority: 1|Uniqueid: 1798620770.9{index}|Linkedid: 1798620770.9{index}||"
        );
        for packet in packets(event.replace('|', "\r\n").as_bytes())
            .into_iter()
            .filter_map(genuine::event)
        {
            Event::parse(&packet).map(|(name, event)| apply(&mut model, NOW_MS, name, event));
        }
        assert_eq!((model.calls.len(), model.bridges.len()), (index + 2, 0), "{text}");
    }
}

#[test]
fn a_gateway_with_a_held_call_consults_nobody() {
    let mut model = Model::new(NodeId(1));
    let names = Vec::from_iter((1..=9).map(|line| format!("PJSIP/gateway-0{line}")));
    let mut consulted = Vec::new();
    for name in &names {
        create(&mut model, name, [name, name]);
        apply(&mut model, NOW_MS, name, Event::Holding(true));
        consulted.push(model.consulted(name).len());
    }
    assert_eq!(consulted, [0, 1, 2, 3, 4, 5, 6, 7, 0]);
}

#[test]
fn the_answer_of_a_trunks_hook_is_stated_only_once_the_caller_is_known() {
    let (mut model, line) = (Model::new(NodeId(1)), "PJSIP/fed-line-t-1");
    assert_eq!(facts(&create(&mut model, line, ["7", "7"])), ["1-7 Started t"]);
    let ((), changes) = model.at(NOW_MS, |model| {
        model.note(line, Note::Step(Kind::Inbound, "600".into()))
    });
    assert_eq!(facts(&changes), ["1-7 Inbound t 600", "1-7 Served"]);
}
