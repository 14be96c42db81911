use super::super::super::Grade;
use super::super::super::facts::testing::facts;
use super::*;

fn change(facts: &mut Facts, change: impl FnOnce(&mut NodeFacts)) {
    change(facts.node.as_mut().unwrap());
}

#[test]
fn a_healthy_federation_is_all_well() {
    let facts = facts();
    for check in CHECKS {
        let found = (check.judge)(&facts);
        assert_eq!(found.grade, Grade::Ok, "{}: {found:?}", check.name);
    }
}

#[test]
fn who_holds_a_new_authority_up_is_named() {
    let mut facts = facts();
    let say = |value: &str| pb::SettingRecord {
        key: setting::AUTHORITIES.to_owned(),
        value: value.to_owned(),
        ..pb::SettingRecord::default()
    };
    change(&mut facts, |node| node.settings.push(say("aa:1,2,3 bb:1,2")));
    assert_eq!(authority(&facts).grade, Grade::Warn);
    change(&mut facts, |node| node.status.members[2].heard = false);
    assert!(authority(&facts).seen.contains("no answer from n3"));
    change(&mut facts, |node| *node.settings.last_mut().unwrap() = say("bb:1,2"));
    assert_eq!(authority(&facts).grade, Grade::Ok);
}

#[test]
fn a_silent_member_is_named_and_a_lost_quorum_is_worse() {
    let mut facts = facts();
    change(&mut facts, |node| node.status.members[2].heard = false);
    assert!(members(&facts).seen.contains("n3"));
    assert_eq!(quorum(&facts).grade, Grade::Warn);
    change(&mut facts, |node| node.status.quorum = false);
    let found = quorum(&facts);
    assert!(
        found.grade == Grade::Fail && !found.mend.contains("fed-node recover"),
        "a majority answers: {found:?}"
    );
    change(&mut facts, |node| node.status.members[1].heard = false);
    for (why, remedy) in [
        ("connection refused", "fed-node recover"),
        (
            "its certificate is from another CA: it belongs to another federation",
            "join again",
        ),
        ("its certificate has expired", "set the clocks"),
        ("has expired or is from an untrusted CA", "missed a CA rotation"),
    ] {
        change(&mut facts, |node| node.nodes[1].why = why.to_owned());
        let found = quorum(&facts);
        assert!(found.grade == Grade::Fail && found.mend.contains(remedy), "{found:?}");
        assert_eq!(found.mend.contains("fed-node recover"), why == "connection refused");
    }
    assert_eq!(sessions(&facts).grade, Grade::Skipped);
    change(&mut facts, |node| node.status.quorum = true);
    assert_eq!(quorum(&facts).grade, Grade::Fail, "it only hears the leader");
}

#[test]
fn sessions_lag_and_elections_are_judged() {
    let mut facts = facts();
    change(&mut facts, |node| {
        node.status.members[1].up = false;
        node.status.members[2].lag = 5_000;
        node.nodes[0].about.as_mut().unwrap().leaders_last_hour = 20;
    });
    assert!(sessions(&facts).seen.contains("n2"));
    assert!(lag(&facts).seen.contains("n3 (5000 entries)"));
    assert_eq!(elections(&facts).grade, Grade::Warn);
}

#[test]
fn the_number_of_voters_is_judged_by_what_may_be_lost() {
    for (count, tolerates_none) in [(1, true), (2, true), (3, false)] {
        let mut facts = facts();
        change(&mut facts, |node| node.status.members.truncate(count));
        let found = voters(&facts);
        assert_eq!(
            (found.grade, found.seen.contains("no failure")),
            (Grade::Ok, tolerates_none),
            "{count}"
        );
    }
}

#[test]
fn clocks_are_judged_beyond_what_the_answer_took() {
    for (ahead, within, grade) in [
        (400, 0, Grade::Ok),
        (-1_500, 0, Grade::Warn),
        (-1_500, 700, Grade::Ok),
        (60_000, 100, Grade::Fail),
    ] {
        let mut facts = facts();
        change(&mut facts, |node| {
            node.nodes[1].clock_ahead_ms = ahead;
            node.nodes[1].clock_within_ms = within;
        });
        let found = clocks(&facts);
        assert_eq!(found.grade, grade, "{found:?}");
        assert!(found.seen.contains("n2") || grade == Grade::Ok, "{found:?}");
    }
    let mut facts = facts();
    change(&mut facts, |node| {
        node.nodes[1..]
            .iter_mut()
            .for_each(|other| other.clock_ahead_ms = 60_000)
    });
    assert_eq!(clocks(&facts).seen, "the clock of n1 differs most, by -60.00 s");
}

#[test]
fn round_trips_are_listed_and_long_ones_are_a_warning() {
    for (half, shown, grade) in [(151, "n2 301 ms", Grade::Ok), (301, "n2 601 ms", Grade::Warn)] {
        let mut facts = facts();
        change(&mut facts, |node| node.nodes[1].clock_within_ms = half);
        let found = round_trips(&facts);
        assert!(found.grade == grade && found.seen.contains(shown), "{found:?}");
    }
}

#[test]
fn mixed_versions_and_levels_are_named() {
    let mut facts = facts();
    change(&mut facts, |node| {
        let about = node.nodes[2].about.as_mut().unwrap();
        about.version = "9.9.9".to_owned();
        about.feature_level = 7;
    });
    assert!(versions(&facts).seen.contains("9.9.9 on n3"));
    assert_eq!(level(&facts).grade, Grade::Warn);
}

#[test]
fn replicas_that_differ_are_broken() {
    let mut facts = facts();
    change(&mut facts, |node| {
        node.replicas = Err("no quorum".to_owned());
    });
    assert_eq!(replicas(&facts).grade, Grade::Skipped);
    change(&mut facts, |node| {
        node.replicas = Ok(crate::client::replicas::compare(&[1, 2, 3].map(|id| pb::Replica {
            node: id,
            node_name: format!("n{id}"),
            kept: vec![pb::HashAt {
                revision: 7,
                index: 0,
                hash: if id == 2 { "b" } else { "a" }.to_owned(),
            }],
            ..pb::Replica::default()
        })));
    });
    let found = replicas(&facts);
    assert!(
        found.grade == Grade::Fail && found.seen.ends_with("replicas: n2"),
        "{found:?}"
    );
}

#[test]
fn nothing_that_was_not_compared_is_ok() {
    let mut facts = facts();
    change(&mut facts, |node| {
        node.nodes[1].about = None;
        let replica = |node, why: &str| pb::Replica {
            node,
            why: why.to_owned(),
            kept: vec![pb::HashAt {
                revision: 7,
                index: 9,
                hash: "a".to_owned(),
            }],
            ..pb::Replica::default()
        };
        node.replicas = Ok(crate::client::replicas::compare(&[
            replica(1, ""),
            replica(2, "no answer"),
            replica(3, ""),
        ]));
    });
    for name in [
        "lag",
        "round trips",
        "clocks of the nodes",
        "versions of fed-node",
        "feature level",
        "replicas",
    ] {
        let check = CHECKS.iter().find(|check| check.name == name).unwrap();
        assert_eq!((check.judge)(&facts).grade, Grade::Skipped, "{name}");
    }
}
