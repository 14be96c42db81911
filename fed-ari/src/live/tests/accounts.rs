//! Accounts of scripted calls, whatever the order in which the nodes tell of them.

use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::json;

use crate::live::{Account, EndCause, Estimate, Fact, Kind, Outcome, Party};

/// Reads `node second kind user [detail]`. The user `line` is a customer.
fn fact(text: &str) -> (&str, Fact) {
    let mut words = text.split(' ');
    let [node, second, kind, user, detail] = [(); 5].map(|()| words.next().unwrap_or_default());
    let kind: Kind = serde_json::from_value(json!(kind)).expect("a kind");
    let party = match user {
        "line" => json!({ "trunk": "t" }),
        _ => json!({ "user": user, "device": user }),
    };
    let channel = if kind == Kind::Reached { "" } else { user };
    let fact = Fact {
        call: "1-a".to_owned(),
        at_ms: second.parse::<u64>().expect("a time") * 1_000,
        kind,
        party: Some((channel.to_owned(), serde_json::from_value(party).expect("a party"))),
        detail: detail.to_owned(),
        seconds: None,
        outcome: kind.outcome(),
        is_restated: false,
    };
    (node, fact)
}

fn account<'a>(facts: impl IntoIterator<Item = &'a str>) -> Account {
    let mut account = Account::default();
    (facts.into_iter().map(fact)).for_each(|(node, fact)| account.add(node, &fact));
    account
}

fn speakers(account: &Account) -> Vec<(&str, Option<u64>)> {
    (account
        .speakers()
        .iter()
        .map(|leg| (leg.party.user.as_str(), leg.answered_ms)))
    .collect()
}

/// A customer waits, talks to bob, and is transferred to cat, who hangs up.
const TRANSFERRED: [&str; 14] = [
    "1 1 started line s",
    "1 1 inbound line 600",
    "2 2 queued line q",
    "2 3 ringing ann",
    "2 4 released ann 26",
    "2 5 answered bob",
    "1 6 reached bob",
    "2 9 transferred bob 1003",
    "3 12 answered cat",
    "1 13 reached cat",
    "3 20 hung_up cat 16",
    "3 20 ended cat",
    "1 21 released line 16",
    "1 21 ended line",
];

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(101), failure_persistence: None, ..Default::default() })]

    #[test]
    fn facts_and_stored_parts_give_one_account_in_any_order_of_nodes(
        turns in Just(TRANSFERRED.map(|text| &text[..1])).prop_shuffle(),
    ) {
        let of = |node: &'static str| TRANSFERRED.into_iter().filter(move |text| text.starts_with(node));
        let mut queues = ["1", "2", "3"].map(of);
        let live = account(turns.iter().filter_map(|node| queues[node.parse::<usize>().ok()? - 1].next()));
        let (mut stored, mut nodes) = (Account::default(), Vec::new());
        for node in turns {
            if !nodes.contains(&node) {
                let part = serde_json::to_string(&account(of(node))).expect("encodes");
                stored.merge(serde_json::from_str::<Account>(&part).expect("decodes").at_node(node));
                nodes.push(node);
            }
        }
        prop_assert_eq!(live.legs(), stored.legs());
        for account in [live, stored] {
            prop_assert_eq!(speakers(&account), [("bob", Some(5_000)), ("cat", Some(12_000))]);
            prop_assert_eq!((account.direction(), account.dialled(), account.queue()), (("inbound", "t"), "600", "q"));
            prop_assert_eq!((account.served_ms(), account.talk_seconds(21_000)), (Some(2_000), 15));
            prop_assert_eq!((account.outcome(), account.end_cause()), (Outcome::Answered, EndCause::HungUp));
        }
    }
}

#[test]
fn the_callers_server_alone_knows_who_answered() {
    let account = account(TRANSFERRED.into_iter().filter(|text| text.starts_with('1')));
    assert_eq!(speakers(&account), [("bob", Some(6_000)), ("cat", Some(13_000))]);
    assert_eq!(account.talk_seconds(21_000), 15);
}

#[test]
fn a_record_supplies_an_end_that_was_missed_and_does_not_answer_an_originated_call() {
    let mut account = account(["1 1 started ann", "1 2 answered ann"]);
    assert!(!account.is_whole());
    account.estimate(Estimate {
        caller: Some((Party::default(), "600".to_owned())),
        answered_ms: Some(2_000),
        ended_ms: Some(8_000),
        ..Estimate::default()
    });
    assert_eq!(
        (account.served_ms(), account.ended_ms(), account.leg_count()),
        (None, 8_000, 1)
    );
}

#[test]
fn of_two_who_hang_up_at_once_every_reader_names_the_same() {
    let [ann, bob] = [
        ["1 1 started ann", "1 3 hung_up ann 16"],
        ["2 2 answered bob", "2 3 hung_up bob 16"],
    ];
    let [one, other] = [[ann, bob], [bob, ann]].map(|facts| account(facts.concat()));
    assert_eq!(one.hung_up_by(), other.hung_up_by());
}

#[test]
fn a_party_who_answers_in_vain_or_leaves_early_does_not_end_the_talk() {
    let (start, end) = (
        ["1 1 started line", "2 2 answered bob"],
        ["2 9 hung_up bob 16", "1 9 ended line"],
    );
    let (bob, cat) = (("bob", Some(2_000)), ("cat", Some(4_000)));
    for (other, expected) in [
        (["1 2 answered ann", "1 2 released ann 16"], &[bob][..]),
        (["3 4 answered cat", "3 6 hung_up cat 16"], &[bob, cat, bob]),
    ] {
        let account = account([start, other, end].concat());
        assert_eq!(
            (&speakers(&account)[..], account.talk_seconds(account.ended_ms())),
            (expected, 7)
        );
    }
}

#[test]
fn a_call_whose_end_nobody_has_seen_lasts_until_its_last_fact_and_keeps_the_last_of_many_legs() {
    let ringing = Vec::from_iter((0..150).map(|phone| format!("1 2 ringing u{phone}")));
    let account = account(ringing.iter().map(String::as_str).chain(["1 5 answered u149"]));
    assert_eq!(speakers(&account), [("u149", Some(5_000))]);
    assert_eq!((account.ended_ms(), account.end_cause()), (5_000, EndCause::Unknown));
}

#[test]
fn a_record_dates_an_answer_that_the_node_has_missed() {
    let (mut account, (node, answered)) = (account(["1 1 started ann"]), fact("2 300 answered bob"));
    account.add(
        node,
        &Fact {
            is_restated: true,
            ..answered.clone()
        },
    );
    account.estimate(Estimate {
        callee: answered.party.map(|(_, party)| party),
        answered_ms: Some(2_000),
        ..Estimate::default()
    });
    assert_eq!(speakers(&account), [("bob", Some(2_000))]);
}

#[test]
fn the_colleague_to_whom_a_caller_hands_the_callee_spoke_last_whoever_hangs_up() {
    let start = [
        "1 1 started ann",
        "2 2 answered line",
        "1 3 transferred ann",
        "3 4 answered bob",
    ];
    for end in [
        ["3 6 hung_up bob 16", "2 9 released line 16"],
        ["2 6 hung_up line 16", "3 7 released bob 16"],
    ] {
        let account = account(start.into_iter().chain(end));
        assert_eq!(speakers(&account), [("", Some(2_000)), ("bob", Some(4_000))]);
    }
}
