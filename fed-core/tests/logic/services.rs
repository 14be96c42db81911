//! Decisions for classes, feature codes, groups, queues and mailboxes.

use crate::common::{Federation, device_id, number, user_id};
use fed_core::audit::{self, Actor};
use fed_core::command::{Command, Expect};
use fed_core::ids::{NodeId, UserId};
use fed_core::kinds::{self, FeatureCodes, Kind, Owner};
use fed_core::machine::Machine;
use fed_core::map::FederationMap;
use fed_core::records::User;
use fed_core::route::{Caller, Outcome, Stage};
use fed_core::services::{
    Call, Live, Origin, Pattern, Service, ServiceCall, admit, change, find_loop, hosts, plan, return_to_host,
};
use serde_json::{Value, json};

/// Ann (101), Bob (102) and Cat (103), each at a node of their own.
pub(crate) fn office() -> Federation {
    let mut federation = Federation::of(3);
    for (node, id) in (1..).zip(["ann", "bob", "cat"]) {
        federation.provision(id, &[&format!("10{node}")]);
        federation.register(id, node);
    }
    federation
}

/// Bob has one call, and every group has had one.
struct BobTalks;

impl Live for BobTalks {
    fn calls(&self, user: &UserId) -> usize {
        usize::from(user.as_str() == "bob")
    }

    fn turn(&self, _: &str) -> usize {
        1
    }
}

impl Federation {
    pub(crate) fn put(&mut self, kind: &str, id: &str, body: Value) {
        self.done(
            kinds::named(kind)
                .unwrap()
                .put(id, &body.to_string(), Expect::Any)
                .unwrap()
                .into(),
        );
    }

    fn edit(&mut self, id: &str, edit: impl FnOnce(&mut User)) {
        let mut user = self.view().user(&user_id(id)).unwrap().unwrap().value;
        edit(&mut user);
        self.put_user(user);
    }

    /// The stages of a call, or why it is refused.
    fn decide(&self, from: &str, dialled: &str, origin: Origin) -> String {
        let caller = Caller {
            device: Some(device_id(from)),
            ..Caller::default()
        };
        let mut call = Call::new(NodeId(1), &caller, dialled);
        call.origin = origin;
        call.live = Some(&BobTalks);
        if admit(&self.view(), &call)
            .unwrap()
            .is_some_and(|verdict| !verdict.allowed)
        {
            return "barred".to_owned();
        }
        let describe = |stage: &Stage| match stage.outside.as_ref().and_then(ServiceCall::of) {
            Some(call) => format!("{:?}({})", call.service, call.argument),
            None => stage
                .targets
                .iter()
                .map(|target| target.device.as_str())
                .collect::<Vec<_>>()
                .join("&"),
        };
        match plan(&self.view(), &call).unwrap().outcome {
            Outcome::Ring { stages, .. } => stages.iter().map(describe).collect::<Vec<_>>().join(" "),
            Outcome::Refuse(cause) => cause.to_string(),
        }
    }

    fn dial(&self, dialled: &str) -> String {
        self.decide("ann", dialled, Origin::Dialled)
    }
}

#[test]
fn patterns_follow_the_dialplan() {
    for (text, matching, other) in [
        ("_1XZN", "1012", "1011"),
        ("0.", "0-1", "0"),
        ("0!", "0", "10"),
        ("+[1-3*]", "+*", "+4"),
    ] {
        let pattern = Pattern::parse(text).unwrap();
        assert!(pattern.matches(matching) && !pattern.matches(other), "{text}");
    }
    for invalid in ["", "_", "1.2", "[", "[]", "[5-1]", "[^1]", "${X}", "1|2", "é"] {
        assert!(Pattern::parse(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn a_class_limits_numbers_names_features_and_calls_but_not_emergencies() {
    let mut office = office();
    office.put("feature-codes", "default", json!({}));
    for id in ["ann", "bob"] {
        office.edit(id, |user| user.service_class = Some("lobby".to_owned()));
    }
    assert_eq!(office.dial("103"), "cat", "the class is not defined");
    office.put(
        "class",
        "lobby",
        json!({"allow": ["10X"], "deny": ["103"], "feature": ["dnd"], "max_calls": 1}),
    );
    office.edit("ann", |user| user.forwards.always = Some(number("103")));
    for (from, dialled, origin, expected) in [
        ("ann", "103", Origin::Dialled, "barred"),
        ("ann", "cat", Origin::Dialled, "barred"),
        ("ann", "bob", Origin::Dialled, "busy"),
        ("ann", "102", Origin::Transferred, "barred"),
        ("ann", "102", Origin::Forwarded, "barred"),
        ("ann", "*11", Origin::Dialled, "barred"),
        ("bob", "*78", Origin::Dialled, "DndOn()"),
        ("bob", "101", Origin::Dialled, "barred"),
        ("bob", "112", Origin::Dialled, "unknown user"),
        ("cat", "101", Origin::Dialled, "ann"),
    ] {
        assert_eq!(
            office.decide(from, dialled, origin),
            expected,
            "{from} {dialled} {origin:?}"
        );
    }
}

#[test]
fn codes_exist_only_when_added_and_act_only_for_the_device_that_dials() {
    let mut office = office();
    assert_eq!(office.dial("*78"), "unknown user");
    FeatureCodes::default().validate().unwrap();
    office.put("feature-codes", "default", json!({}));
    for (dialled, expected) in [
        ("*72102", "ForwardAlwaysOn(102)"),
        ("*97", "Voicemail(ann)"),
        ("**102", "DirectedPickup(bob)"),
        ("**9", "unknown user"),
        ("*781", "unknown user"),
    ] {
        assert_eq!(office.dial(dialled), expected);
    }
    assert_eq!(office.decide("stranger", "*78", Origin::Dialled), "Barred()");
    assert_eq!(office.decide("ann", "*97", Origin::Transferred), "unknown user");
    office.edit("bob", |user| user.forwards.always = Some(number("*78")));
    assert_eq!(office.dial("102"), "unknown user");
}

#[test]
fn a_node_may_store_what_a_code_changes_and_nothing_else() {
    let office = office();
    let permitted = |command| {
        let origin = audit::Origin {
            who: Actor::Node(NodeId(1)),
            via: NodeId(1),
            at_unix: 0,
        };
        FederationMap
            .may_propose(
                NodeId(1),
                6,
                &office.store,
                &Command::By {
                    origin,
                    command: Box::new(command),
                },
            )
            .is_ok()
    };
    let dial = |service, number| change(&office.view(), &user_id("ann"), service, number);
    assert!(permitted(dial(Service::CallWaitingOff, "").unwrap()));
    let mut forward = dial(Service::ForwardBusyOn, "102").unwrap();
    assert!(permitted(forward.clone()));
    if let Command::PutUser { user, .. } = &mut forward {
        user.service_class = Some("boss".to_owned());
    }
    assert!(!permitted(forward));
    assert!(
        ["", "101", "999999", "-1"]
            .iter()
            .all(|to| dial(Service::ForwardBusyOn, to).is_err())
    );
}

#[test]
fn groups_skip_the_caller_and_busy_members() {
    let mut office = office();
    office.put("group", "inner", json!({"member": ["bob", "cat"]}));
    for (strategy, expected) in [("in-order", "bob cat"), ("round-robin", "cat bob"), ("all", "bob&cat")] {
        office.put(
            "group",
            "g",
            json!({"number": ["500"], "member": ["ann", "group:inner", "bob"], "strategy": strategy}),
        );
        assert_eq!(office.dial("500"), expected);
    }
    office.put("user-options", "bob", json!({"call_waiting": false}));
    assert_eq!(office.dial("500"), "cat");
    office.edit("cat", |user| user.do_not_disturb = true);
    assert_eq!(office.dial("500"), "busy");
}

#[test]
fn the_first_mailbox_along_the_forwards_takes_the_call_but_not_from_a_queue() {
    let mut office = office();
    for id in ["bob", "cat"] {
        office.edit(id, |user| user.mailbox = Some(id.to_owned()));
    }
    office.edit("bob", |user| user.forwards.always = Some(number("103")));
    assert_eq!(office.dial("102"), "cat MailboxBusy(bob) MailboxUnavailable(bob)");
    assert_eq!(office.decide("ann", "bob", Origin::Queue), "bob");
    office.end(3);
    assert_eq!(office.dial("103"), "MailboxUnavailable(cat)");
    office.put(
        "queue",
        "q",
        json!({"number": ["600"], "member": ["bob"], "mailbox": "cat"}),
    );
    assert_eq!(office.dial("600"), "Queue(q)");
    assert_eq!(office.decide("ann", "600", Origin::Overflow), "MailboxUnavailable(cat)");
}

#[test]
fn a_loop_is_found_and_ends_even_if_it_was_stored() {
    let mut office = office();
    office.edit("bob", |user| user.forwards.always = Some(number("500")));
    office.put(
        "group",
        "g",
        json!({"number": ["500"], "member": ["cat"], "overflow": "102"}),
    );
    let found = find_loop(&office.view(), &Owner::User.reference("bob")).unwrap();
    assert_eq!(found.unwrap(), "user bob -> group g -> user bob");
    assert_eq!(office.dial("102"), "cat");
}

#[test]
fn an_owner_that_returns_takes_nothing_back_until_it_is_given() {
    let mut office = office();
    for mut node in office.view().nodes().unwrap().into_iter().map(|node| node.value) {
        node.capabilities.push(fed_core::services::CAPABILITY.to_owned());
        let expect = Expect::Any;
        office.done(Command::PutNode { node, expect });
    }
    office.put("room", "r", json!({"number": ["900"], "node": "n2"}));
    let room = kinds::named("room").unwrap().reference("r").unwrap();
    let mut order = hosts(&office.view(), &room).unwrap();
    assert_eq!(order[0], NodeId(2));
    office.end(2);
    assert_eq!(hosts(&office.view(), &room).unwrap(), order[1..]);
    office.open(2);
    order.rotate_left(1);
    assert_eq!(hosts(&office.view(), &room).unwrap(), order);
    for _ in 0..2 {
        assert!(return_to_host(&office.view(), &room, order[1]).unwrap().is_none());
        let command = return_to_host(&office.view(), &room, order[0]).unwrap().unwrap();
        office.done(command.into());
        assert_eq!(hosts(&office.view(), &room).unwrap()[0], NodeId(2));
        assert!(return_to_host(&office.view(), &room, NodeId(2)).unwrap().is_none());
        office.end(2);
        office.open(2);
        assert_eq!(hosts(&office.view(), &room).unwrap(), order);
    }
}
