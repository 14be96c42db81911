//! Facts of several nodes, in the orders in which they can arrive.

use std::collections::BTreeMap;

use fed_ari::services::{Cursor, Fact, Past};
use fed_core::ids::NodeId;
use serde_json::json;

use super::board::Board;
use super::call::{Tag, Tagged};
use super::position::{Place, Position};
use super::replay::{Replay, clock_at};

/// Reads `call kind [user or -] [detail]`.
pub(super) fn fact(text: &str) -> Fact {
    let mut words = text.split(' ');
    let [call, kind, user, detail] = [(); 4].map(|()| words.next().unwrap_or_default());
    let party = (!["", "-"].contains(&user)).then(|| json!([format!("PJSIP/{user}-{call}"), { "user": user }]));
    let outcome = [("ringing", "missed"), ("answered", "answered")]
        .into_iter()
        .find(|(of, _)| *of == kind);
    let fact = json!({
        "call": call, "at_ms": 1, "kind": kind, "party": party, "detail": detail,
        "outcome": outcome.map(|(_, outcome)| outcome), "is_restated": false,
    });
    serde_json::from_value(fact).unwrap()
}

fn names() -> BTreeMap<NodeId, String> {
    (1..=3).map(|id| (NodeId(id), format!("n{id}"))).collect()
}

fn cursor(next: u64) -> Cursor {
    let series = "s".to_owned();
    Cursor { series, next }
}

fn board() -> Board {
    let mut board = Board::default();
    board.at(0, |board| board.tick(&names()));
    board.position = Position(names().into_keys().map(|node| (node, Place::at(cursor(0)))).collect());
    board
}

fn lines(events: &[Tagged]) -> Vec<String> {
    let line = |Tagged { event, .. }: &Tagged| {
        let users = Vec::from_iter(event.parties.iter().map(|party| party.user.as_str())).join(",");
        let party = event.party.as_ref().map_or("", |party| &party.user);
        let words = [
            &event.call_id,
            &event.kind,
            party,
            &event.outcome,
            &event.joined_into,
            &format!("[{users}]"),
        ];
        Vec::from_iter(words.into_iter().filter(|word| !word.is_empty())).join(" ")
    };
    events.iter().map(line).collect()
}

/// Each fact follows the id of its node.
fn feed(board: &mut Board, facts: &[&str]) -> Vec<Tagged> {
    let receive = |board: &mut Board, text: &str| {
        let node = NodeId(text[..1].parse().unwrap());
        board.receive((node, board.position.0[&node].cursor.next, fact(&text[2..])));
    };
    board.at(0, |board| facts.iter().for_each(|text| receive(board, text)))
}

#[test]
fn a_call_starts_first_and_ends_once_whichever_node_is_faster() {
    let mut board = board();
    let facts = [
        "2 1-a ringing bob",
        "1 1-a started ann",
        "2 1-a answered bob",
        "2 1-a hung_up bob",
        "1 1-a released ann",
        "1 1-a ended",
        "2 1-a ended",
        "3 1-a ringing cat",
    ];
    assert_eq!(
        lines(&feed(&mut board, &facts)),
        [
            "1-a started ann [ann]",
            "1-a ringing bob [ann,bob]",
            "1-a answered bob [ann,bob]",
            "1-a left bob [ann]",
            "1-a left ann []",
            "1-a ended bob answered []",
        ]
    );
    assert!(board.at(9_000, |board| board.tick(&names())).is_empty() && board.overview(None).len() == 1);
}

#[test]
fn a_consultation_continues_in_the_older_call_with_its_parties_and_filters() {
    let mut board = board();
    let before = [
        "1 1-a started ann",
        "2 1-a answered bob",
        "2 2-b started bob",
        "3 2-b answered cat",
    ];
    feed(&mut board, &before);
    let events = feed(
        &mut board,
        &[
            "2 2-b released bob",
            "2 1-a transferred bob",
            "2 2-b merged - 1-a",
            "3 2-b held cat",
            "3 2-b merged - 1-a",
            "1 1-a ended",
            "2 1-a ended",
            "3 1-a ended",
        ],
    );
    assert_eq!(
        lines(&events),
        [
            "2-b left bob [cat]",
            "1-a transferred bob [ann]",
            "2-b ended answered 1-a []",
            "1-a joined [ann,cat]",
            "1-a held cat [ann,cat]",
            "1-a ended answered []",
        ]
    );
    assert!(events[5].tags.as_ref().unwrap().contains(&Tag::User("cat".to_owned())));
}

#[test]
fn after_a_gap_each_call_of_the_node_goes_on_or_ends() {
    let mut board = board();
    feed(
        &mut board,
        &["1 1-a started ann", "1 1-b started bob", "2 2-c started cat"],
    );
    let interrupt = |board: &mut Board| [1, 1, 2].into_iter().for_each(|id| board.interrupt(NodeId(id), "away"));
    assert_eq!(lines(&board.at(0, interrupt)), ["gap []", "gap []"]);
    assert_eq!(board.overview(None).len(), 6);
    let back = board.at(1, |board| {
        board.replace(
            NodeId(1),
            vec![fact("1-a started ann"), fact("1-a answered dan")],
            cursor(9),
        )
    });
    assert_eq!(lines(&back), ["1-a ongoing [ann,dan]", "1-b ended failed []"]);
    assert_eq!(
        lines(&board.at(40_000, |board| board.tick(&names()))),
        ["2-c ended failed []"]
    );
    let late = board.at(50_000, |board| {
        board.replace(NodeId(2), vec![fact("2-c started cat")], cursor(9))
    });
    assert_eq!(lines(&late), ["2-c ongoing [cat]"]);
}

#[test]
fn a_call_whose_origin_says_nothing_is_reported_after_a_second() {
    let mut board = board();
    assert!(feed(&mut board, &["2 1-a ringing bob"]).is_empty());
    assert_eq!(
        lines(&board.at(1_500, |board| board.tick(&names()))),
        ["1-a ringing bob [bob]"]
    );
}

#[test]
fn a_providers_call_starts_with_its_did_and_never_shows_a_withheld_number() {
    for (is_withheld, shown) in [(false, "5550100"), (true, "")] {
        let mut board = board();
        let facts = [
            ("1-a started - s", false),
            ("1-a inbound - 600", is_withheld),
            ("1-a hung_up", is_withheld),
        ]
        .map(|(text, is_withheld)| {
            let party =
                json!(["PJSIP/fed-line-t-1", { "trunk": "t", "number": "5550100", "is_withheld": is_withheld }]);
            Fact {
                party: serde_json::from_value(party).unwrap(),
                ..fact(text)
            }
        });
        let events = board.at(0, |board| {
            facts.into_iter().for_each(|fact| board.receive((NodeId(1), 0, fact)))
        });
        assert_eq!(lines(&events), ["1-a started []", "1-a left []"]);
        for Tagged { event, .. } in events {
            let numbers = [event.party, event.caller].map(|party| party.unwrap().number);
            assert_eq!(
                (event.dialled.as_str(), numbers),
                ("600", [shown; 2].map(str::to_owned))
            );
        }
    }
}

#[test]
fn a_refusal_at_another_server_is_told_even_if_the_callers_end_overtakes_it() {
    let facts = [
        "1 1-a started ann",
        "1 1-a released ann",
        "1 1-a ended - 2",
        "2 1-a hung_up bob",
        "2 1-a ended",
    ];
    let expected = [
        "1-a started ann [ann]",
        "1-a left ann []",
        "1-a left bob []",
        "1-a ended failed []",
    ];
    assert_eq!(lines(&feed(&mut board(), &facts)), expected);
}

#[test]
fn a_reader_resumes_after_any_event_on_a_new_board_and_gets_each_later_one_once() {
    let facts = [
        "2 1-a ringing bob",
        "1 1-c started dan",
        "1 1-a started ann",
        "2 1-a answered bob",
        "2 2-b started bob",
        "1 1-c ended - 3",
        "3 2-b answered cat",
        "3 1-c ended",
        "2 2-b released bob",
        "2 1-a transferred bob",
        "2 2-b merged - 1-a",
        "3 2-b merged - 1-a",
        "3 1-a connected cat",
        "3 1-a hung_up cat",
        "1 1-a ended - 2",
        "2 1-a ended - 3",
        "3 1-a ended",
    ];
    let past = |node: NodeId| {
        let own = (0..).zip(facts).filter(|(_, text)| text.starts_with(&node.to_string()));
        let dated = own.map(|(at_ms, text)| Fact {
            at_ms,
            ..fact(&text[2..])
        });
        let mut facts = Vec::from_iter((0..).zip(dated));
        facts.reverse();
        let (end, is_resumed) = (cursor(facts.len() as u64), true);
        (
            node,
            Past {
                facts,
                is_resumed,
                end,
                now_ms: 100,
            },
        )
    };
    let all = feed(&mut board(), &facts);
    assert_eq!(all.len(), 13, "{:#?}", lines(&all));
    for (index, last) in all.iter().enumerate() {
        let (position, _) = Position::parse(&last.event.id).unwrap();
        let resumed = board().at(0, |board| {
            let replay = Replay::begin(board, position, names().into_keys().map(past).collect());
            assert!(replay.lost.is_empty());
            replay.missed.into_iter().for_each(|fact| board.receive(fact));
        });
        let [mut resumed, mut expected] = [&resumed[..], &all[index + 1..]].map(lines);
        // The calls are independent, but the events of each keep their order.
        for lines in [&mut resumed, &mut expected] {
            lines.sort_by_key(|line| line.starts_with("1-c"));
        }
        assert_eq!(resumed, expected, "after {}", last.event.id);
    }
}

#[test]
fn a_node_that_cannot_resume_does_not_hide_the_missed_calls_of_the_others() {
    let past = |is_resumed, facts: &[&str]| Past {
        facts: (0..facts.len()).rev().map(|at| (at as u64, fact(facts[at]))).collect(),
        is_resumed,
        end: cursor(facts.len() as u64),
        now_ms: 100,
    };
    let pasts = BTreeMap::from([
        (NodeId(1), past(true, &["1-a started ann", "1-a answered cat"])),
        (
            NodeId(2),
            past(false, &["1-a ringing bob", "1-a released bob", "1-a ended"]),
        ),
    ]);
    let events = board().at(0, |board| {
        let replay = Replay::begin(board, board.position.clone(), pasts);
        assert_eq!(replay.lost, [NodeId(3), NodeId(2)]);
        replay.missed.into_iter().for_each(|fact| board.receive(fact));
    });
    assert_eq!(lines(&events), ["1-a started ann [ann]", "1-a answered cat [ann,cat]"]);
}

#[test]
fn a_members_answer_ends_the_wait_in_its_own_event_and_the_callers_does_not() {
    let facts = [
        "1 1-a started ann",
        "2 1-a queued - q",
        "1 1-a answered ann",
        "3 1-a answered bob",
    ];
    let events = feed(&mut board(), &facts);
    assert!(events.iter().map(|of| of.event.queued).eq([false, true, true, false]));
}

#[test]
fn a_missed_end_has_the_time_at_which_it_happened() {
    let events = board().at(60_000, |board| {
        for (number, text) in (0..).zip(["1-a started ann", "1-a hung_up ann", "1-a ended"]) {
            board.receive((NodeId(1), number, fact(text)));
        }
    });
    let last = &events.last().unwrap().event;
    assert_eq!((last.kind.as_str(), last.at_unix_ms), ("ended", 1));
}

#[test]
fn clocks_that_agree_are_read_alike_however_late_a_node_replies() {
    for (read, exchange) in [(1_001, (1_000, 1_002)), (1_040, (1_000, 1_050))] {
        assert_eq!(clock_at(read, exchange, 1_050), 1_050);
    }
    assert_eq!(clock_at(9_002, (1_000, 1_002), 1_050), 9_050);
    assert_eq!(clock_at(500, (1_000, 1_002), 1_050), 550);
}
