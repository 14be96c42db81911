//! Destinations, schedules, and the checks of records that name each other.

use fed_core::call::{Action, Call, Checker, Destination, Live, LocalTime, Origin, Plan};
use fed_core::command::{Command, Expect};
use fed_core::ids::{NodeId, Revision, UserId};
use fed_core::kinds::{self, Schedule};
use fed_core::route::Caller;
use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::{Value, json};

use crate::common::{Federation, user, user_id};
use crate::services::office;

/// Monday, 2029-12-31, at this minute.
pub(crate) struct At(pub(crate) u16);

impl Live for At {
    fn calls(&self, _: &UserId) -> usize {
        0
    }

    fn turn(&self, _: &str) -> usize {
        0
    }

    fn local_time(&self, _: &str) -> Option<LocalTime> {
        Some(LocalTime::new((2029, 12, 31), 0, self.0))
    }
}

pub(crate) fn noon(zone: &str) -> Option<LocalTime> {
    At(720).local_time(zone)
}

/// The first step of a call that a record sends to `to`.
fn first_step(federation: &Federation, to: &str, minute: u16) -> String {
    let (nobody, clock) = (Caller::default(), At(minute));
    let mut call = Call::new(NodeId(1), &nobody, to);
    call.origin = Origin::Inbound;
    call.live = Some(&clock);
    let plan = Plan::of(&federation.view(), &call).unwrap();
    match plan.steps.first().map(|step| &step.action) {
        Some(Action::Ring(targets)) => targets[0].device.to_string(),
        Some(Action::Enter(service)) => service.to_string(),
        _ => "refused".to_owned(),
    }
}

pub(crate) fn with_schedule(switch: Option<&str>) -> Federation {
    let mut federation = office();
    let hours = ["mon-fri/09:00-17:00"];
    let body = json!({"number": ["800"], "open_to": "101", "closed_to": "bob", "hours": hours, "time_zone": "UTC", "switch": switch});
    federation.put("schedule", "day", body);
    federation
}

#[test]
fn a_switch_overrides_the_hours_until_its_time() {
    for (switch, expected) in [
        (None, ["bob", "ann", "ann", "bob"]),
        (Some("open"), ["ann"; 4]),
        (Some("closed until 2029-12-31 12:00"), ["bob", "bob", "ann", "bob"]),
    ] {
        let federation = with_schedule(switch);
        let reached = [539, 540, 720, 1_020].map(|minute| first_step(&federation, "schedule:day", minute));
        assert_eq!(reached, expected, "{switch:?}");
    }
}

#[test]
fn a_time_that_has_passed_today_means_tomorrow() {
    let federation = with_schedule(None);
    for (keys, expected) in [("800*1800", "2029-12-31 18:00"), ("800*0800", "2030-01-01 08:00")] {
        let (put, is_open) = Schedule::toggle(&federation.view(), keys, noon).unwrap().unwrap();
        assert_eq!(
            put.value::<Schedule>().unwrap().switch,
            Some(format!("closed until {expected}"))
        );
        assert!(!is_open);
    }
}

#[test]
fn a_schedule_that_is_opened_early_closes_with_its_hours() {
    let mut federation = office();
    let body = json!({"number": ["800"], "open_to": "101", "hours": ["mon/13:00-17:00"], "time_zone": "UTC"});
    federation.put("schedule", "day", body);
    let (put, is_open) = Schedule::toggle(&federation.view(), "800", noon).unwrap().unwrap();
    let switch = put.value::<Schedule>().unwrap().switch;
    assert_eq!(
        (is_open, switch.as_deref()),
        (true, Some("open until 2029-12-31 13:00"))
    );
}

#[test]
fn a_write_that_leaves_a_dead_end_or_a_loop_is_refused() {
    let mut federation = with_schedule(None);
    federation.put("sound", "hello", json!({"audio": "0".repeat(64)}));
    federation.put("sound", "mute", json!({"number": ["790"], "pin": "4711"}));
    federation.put("menu", "main", json!({"greeting": "hello", "key": ["1=800"]}));
    assert_eq!(first_step(&federation, "menu:main", 0), "enter menu main");
    let put = |kind, body: Value| {
        kinds::named(kind)
            .unwrap()
            .put("day", &body.to_string(), Expect::Any)
            .unwrap()
    };
    for (command, expected) in [
        (
            put("schedule", json!({"open_to": "101"})),
            "the number 800 is in use by menu main",
        ),
        (put("schedule", json!({"number": ["800"], "open_to": "menu:main"})), ""),
        (
            put("schedule", json!({"number": ["800"], "open_to": "schedule:day"})),
            "loop",
        ),
        (
            put("schedule", json!({"number": ["800"], "open_to": "queue:none"})),
            "cannot be reached",
        ),
        (
            put("schedule", json!({"number": ["800"], "open_to": "790"})),
            "cannot be reached",
        ),
        (
            put("schedule", json!({"number": ["800"], "open_to": "announcement:mute"})),
            "has no audio",
        ),
        (put("menu", json!({"greeting": "mute"})), "has no audio"),
        (
            kinds::named("schedule").unwrap().delete("day", Expect::Any).unwrap(),
            "in use by menu main",
        ),
    ] {
        let commands = [Command::from(command)];
        let why = Checker::new(&federation.store, Revision(1_000), &commands, noon).objection(&commands[0]);
        let why = why.unwrap().unwrap_or_default();
        assert!(
            why.contains(expected) && why.is_empty() == expected.is_empty(),
            "{expected}: {why}"
        );
    }
}

/// The first objection to a request; empty if there is none.
fn objection(federation: &Federation, commands: &[Command]) -> String {
    let mut checker = Checker::new(&federation.store, Revision(1_000), commands, noon);
    let first = commands.iter().find_map(|command| checker.objection(command).unwrap());
    first.unwrap_or_default()
}

fn put(kind: &str, id: &str, body: &Value) -> Command {
    let schema = kinds::named(kind).unwrap();
    schema.put(id, &body.to_string(), Expect::Any).unwrap().into()
}

#[test]
fn deletions_and_new_numbers_are_judged_by_the_outcome_of_the_request() {
    let mut federation = with_schedule(None);
    federation.put("schedule", "outer", json!({"open_to": "schedule:day"}));
    let expect = Expect::Any;
    let renumber = |id, number| Command::PutUser {
        user: user(id, &[number]),
        expect,
    };
    let delete = |id| Command::from(kinds::named("schedule").unwrap().delete(id, expect).unwrap());
    let delete_bob = Command::DeleteUser {
        id: user_id("bob"),
        expect,
    };
    let without_bob = put("schedule", "day", &json!({"open_to": "101"}));
    for (first, holder, unrelated, remedy) in [
        (
            renumber("ann", "111"),
            "day",
            renumber("cat", "113"),
            renumber("cat", "101"),
        ),
        (delete("day"), "outer", renumber("cat", "113"), delete("outer")),
        (delete_bob, "day", delete("outer"), without_bob),
    ] {
        for refused in [vec![first.clone()], vec![first.clone(), unrelated]] {
            let why = objection(&federation, &refused);
            assert!(
                why.contains(&format!("in use by schedule {holder}")),
                "{refused:?}: {why}"
            );
        }
        assert_eq!(objection(&federation, &[first, remedy]), "");
    }
}

#[test]
fn the_id_of_a_group_must_differ_in_more_than_case() {
    let (mut federation, body) = (office(), json!({"member": ["ann"]}));
    for id in ["Sales-1a", "sales-2", "SALES-10"] {
        federation.put("group", id, body.clone());
    }
    let why = |id| objection(&federation, &[put("group", id, &body)]);
    for (id, twin) in [
        ("sales-1A", "Sales-1a"),
        ("Sales-2", "sales-2"),
        ("sAlEs-10", "SALES-10"),
    ] {
        assert!(why(id).contains(&format!("only in case from {twin},")), "{id}");
    }
    for id in ["Sales-1a", "sales-1", "SALES-20", "sales", "1"] {
        assert_eq!(why(id), "");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(43), failure_persistence: None, ..Default::default() })]

    #[test]
    fn a_destination_keeps_its_text(text in "(mailbox|forward|announcement|queue|menu|closed|x|):?[a-z0-9:]{0,4}") {
        prop_assert_eq!(Destination::parse(&text).text(), text);
    }

    #[test]
    fn the_night_switch_code_stores_only_valid_schedules(keys in "(800)?[*0-9]{0,6}") {
        if let Some((put, _)) = Schedule::toggle(&with_schedule(None).view(), &keys, noon).unwrap() {
            prop_assert!(put.value::<Schedule>().unwrap().switch.unwrap().starts_with("closed"));
        }
    }
}
