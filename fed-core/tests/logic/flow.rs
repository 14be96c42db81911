//! The tree of every way that a call can take from a record.

use fed_core::call::Flow;
use fed_core::ids::NodeId;
use fed_core::kinds;
use serde_json::json;

use crate::common::{Federation, user};
use crate::destinations::{noon, with_schedule};
use crate::services::office;

fn flow(federation: &Federation, kind: &str, id: &str) -> Option<Flow> {
    let record = kinds::named(kind).unwrap().reference(id).unwrap();
    Flow::of(&federation.view(), &record, NodeId(1), noon).unwrap()
}

fn branches(flow: &Flow) -> Vec<String> {
    let branch = |next: &Flow| format!("{}: {} {}", next.via, next.kind, next.id);
    flow.next.iter().map(branch).collect()
}

/// The ids of the places that are marked as dead ends.
fn dead_ends(flow: &Flow) -> Vec<&str> {
    let own = (!flow.dead_ends.is_empty()).then_some(flow.id.as_str());
    own.into_iter().chain(flow.next.iter().flat_map(dead_ends)).collect()
}

fn with_menu(keys: &[&str]) -> Federation {
    let mut federation = office();
    federation.put("sound", "hello", json!({"audio": "0".repeat(64)}));
    federation.put("group", "sales", json!({"member": ["ann", "bob"]}));
    federation.put("menu", "main", json!({"greeting": "hello", "key": keys}));
    federation
}

#[test]
fn a_schedule_has_both_branches_whether_it_is_open_or_not() {
    for (switch, is_open) in [(None, true), (Some("closed"), false)] {
        let day = flow(&with_schedule(switch), "schedule", "day").unwrap();
        assert_eq!(branches(&day), ["Open: user ann", "Closed: user bob"]);
        assert_eq!(day.is_open, Some(is_open));
        assert_eq!(day.numbers, ["800"]);
        assert_eq!(dead_ends(&day), [""; 0]);
    }
    assert!(flow(&office(), "schedule", "day").is_none());
}

#[test]
fn a_menu_has_a_branch_for_each_key() {
    let menu = flow(&with_menu(&["1=103", "2=group:sales"]), "menu", "main").unwrap();
    assert_eq!(branches(&menu), ["Key 1: user cat", "Key 2: group sales"]);
    assert_eq!(
        branches(&menu.next[1]),
        ["Member: user ann", "Member: user bob", "No answer:  "]
    );
    assert_eq!(dead_ends(&menu), [""; 0]);
}

#[test]
fn a_dead_end_is_marked_where_it_is() {
    let mut federation = with_menu(&["1=ann", "2=dan", "3=queue:gone"]);
    federation.put_user(user("dan", &["104"]));
    let menu = flow(&federation, "menu", "main").unwrap();
    let marked = Vec::from_iter(menu.next.iter().map(|next| !next.dead_ends.is_empty()));
    assert_eq!(marked, [false, true, true], "{menu:#?}");
    assert!(menu.dead_ends.is_empty(), "{menu:#?}");
}

#[test]
fn a_loop_is_cut_where_it_returns() {
    let mut federation = with_menu(&["1=menu:more"]);
    federation.put("menu", "more", json!({"greeting": "hello", "key": ["9=menu:main"]}));
    let menu = flow(&federation, "menu", "main").unwrap();
    let (more, back) = (&menu.next[0], &menu.next[0].next[0]);
    assert_eq!(branches(more), ["Key 9: menu main"]);
    assert!(!more.is_cut && back.is_cut && back.next.is_empty());
    assert_eq!(dead_ends(&menu), [""; 0]);
}
