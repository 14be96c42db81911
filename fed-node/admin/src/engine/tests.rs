use fed_node_base::records::shape::{DEVICE, Shape, USER};
use serde_json::{Value, json};

use super::batches::plan;
use super::*;
use crate::client::records::Fetched;

fn change(kind: &'static str, id: &str, before: Value, after: Value) -> Change {
    let shape = Shape::of(kind);
    let body = |value: Value| serde_json::from_value(value).ok().map(|body| shape.complete(body));
    let before = body(before).map(|body| Fetched {
        id: id.to_owned(),
        body,
        revision: 1,
    });
    Change {
        shape,
        id: id.to_owned(),
        line: 0,
        before,
        after: body(after),
    }
}

fn ids(changes: &[Change]) -> Vec<Vec<String>> {
    let batches = plan(changes, &Context::default()).into_iter();
    batches
        .map(|batch| batch.into_iter().map(|write| write.id).collect())
        .collect()
}

#[test]
fn what_is_referenced_is_put_first_and_deleted_last() {
    let bodies = [
        ("group", "outer", json!({"member": ["group:inner"]})),
        ("group", "inner", json!({"member": ["ann"], "overflow": "group:outer"})),
        ("trunk", "line", json!({"provider": "carrier"})),
        ("provider", "carrier", json!({"host": "a"})),
        (USER, "ann", json!({})),
    ];
    let puts = bodies
        .clone()
        .map(|(kind, id, body)| change(kind, id, Value::Null, body));
    assert_eq!(ids(&puts), [["carrier", "line", "ann", "inner", "outer"]]);
    let deletions = bodies.map(|(kind, id, body)| change(kind, id, body, Value::Null));
    assert_eq!(ids(&deletions), [["outer", "inner", "ann", "line", "carrier"]]);
}

#[test]
fn a_profile_is_deleted_after_its_devices_and_before_its_music() {
    let deletions = [
        ("music", "jazz", json!({"sound": ["tune"]})),
        ("sound", "tune", json!({})),
        ("profile", "desk", json!({"options": {"moh_suggest": "jazz"}})),
        (DEVICE, "phone", json!({"user": "ann"})),
        ("device-options", "phone", json!({"profile": "desk"})),
    ]
    .map(|(kind, id, body)| change(kind, id, body, Value::Null));
    assert_eq!(ids(&deletions), [["phone", "desk", "jazz", "tune"]]);
}

#[test]
fn a_renamed_site_gives_up_its_network_and_prefix_first() {
    let site = json!({"network": ["192.0.2.0/24"], "prefix": "81"});
    let changes = [
        change("site", "old", site.clone(), Value::Null),
        change("site", "new", Value::Null, site),
        change("location", "phone", json!({"site": "old"}), json!({"site": "new"})),
    ];
    assert_eq!(ids(&changes), [["old", "new", "phone", "old"]]);
    let steps = order::steps(&changes);
    let interim = steps[0].body.as_ref().unwrap();
    assert_eq!((&interim["network"], &interim["prefix"]), (&json!([]), &Value::Null));
}

#[test]
fn large_plans_keep_cycles_and_a_device_with_its_options_in_one_batch() {
    let mut changes = Vec::new();
    for n in 0..3_000 {
        let new = |kind, id: String, body| change(kind, &id, Value::Null, body);
        changes.push(new("device-options", format!("d{n}"), json!({"auth_name": "x"})));
        changes.push(new(
            DEVICE,
            format!("d{n}"),
            json!({"user": "ann", "md5_ha1": "0".repeat(32)}),
        ));
        changes.push(new(
            "menu",
            format!("m{n}"),
            json!({"fallback": format!("menu:m{}", (n + 1_500) % 3_000)}),
        ));
    }
    let batches = ids(&changes);
    assert!(batches.len() > 5);
    for batch in &batches {
        let count = |id: &str| batch.iter().filter(|other| *other == id).count();
        for id in batch {
            match id.strip_prefix('m') {
                Some(n) => assert_eq!(
                    count(&format!("m{}", (n.parse::<usize>().unwrap() + 1_500) % 3_000)),
                    1,
                    "{id}"
                ),
                None => assert_eq!(count(id), 2, "{id}"),
            }
        }
    }
}

#[test]
fn a_user_is_written_in_one_batch_with_its_devices() {
    let mut changes = Vec::from_iter((0..3_000).map(|n| change(USER, &format!("u{n}"), Value::Null, json!({}))));
    let device = |n| {
        change(
            DEVICE,
            &format!("d{n}"),
            Value::Null,
            json!({"user": format!("u{n}"), "md5_ha1": "0".repeat(32)}),
        )
    };
    changes.extend((0..3_000).map(device));
    let batches = ids(&changes);
    assert!(batches.len() > 5);
    for batch in batches {
        let with = |prefix| Vec::from_iter(batch.iter().filter_map(|id| id.strip_prefix(prefix)));
        assert_eq!(with('u'), with('d'));
    }
}
