//! Resolves the forwards, preferred nodes and service classes that users refer to, and the nodes that records name.

use std::collections::{BTreeMap, BTreeSet};

use fed_core::kinds::{Assignment, Class, Domain, Queue, Room, Schema, Trunk};
use fed_node_base::Outcome;
use fed_proto::client as pb;
use serde_json::Value;

use crate::client::reads::{all_nodes, all_users, leads_somewhere};
use crate::client::{Client, records};

/// More users than this are not gone through.
const MOST_USERS: u64 = 20_000;
/// Most forwards that are asked about one by one.
const MOST_ASKED: usize = 200;

/// What is named and is not there, or why it was not looked for.
pub(super) async fn loose_ends(client: &Client, users: u64) -> Result<Vec<String>, String> {
    let nodes = all_nodes(client).await.map_err(|failure| failure.to_string())?;
    let nodes: Vec<pb::Node> = nodes.into_iter().filter_map(|record| record.node).collect();
    let mut ends = missing_nodes(client, &nodes)
        .await
        .map_err(|failure| failure.to_string())?;
    if users > MOST_USERS {
        return match ends.is_empty() {
            true => Err(format!("skipped because there are more than {MOST_USERS} users")),
            false => Ok(ends),
        };
    }
    let users = all_users(client).await.map_err(|failure| failure.to_string())?;
    let users: Vec<pb::User> = users.into_iter().filter_map(|record| record.user).collect();
    let mut nobody = BTreeSet::new();
    let unknown = unknown(&users);
    let unasked = unknown.len().saturating_sub(MOST_ASKED);
    for to in unknown.into_iter().take(MOST_ASKED) {
        // A device, perhaps.
        if !leads_somewhere(client, to)
            .await
            .map_err(|failure| failure.to_string())?
        {
            nobody.insert(to);
        }
    }
    let nodes = nodes.iter().map(|node| node.id).collect();
    let classes = records::list(client, Schema::of::<Class>(), false)
        .await
        .map_err(|failure| failure.to_string())?;
    let defined: Vec<&str> = classes.iter().map(|class| class.id.as_str()).collect();
    ends.extend(found(&users, &nobody, &nodes, &defined));
    if unasked > 0 {
        let rest = format!("{unasked} targets of forwards beyond the first {MOST_ASKED} were not checked");
        if ends.is_empty() {
            return Err(rest);
        }
        ends.insert(0, rest);
    }
    Ok(ends)
}

/// The records that name a node which was renamed or removed.
async fn missing_nodes(client: &Client, nodes: &[pb::Node]) -> Outcome<Vec<String>> {
    let mut ends = Vec::new();
    for (schema, fields) in [
        (Schema::of::<Trunk>(), &["node"][..]),
        (Schema::of::<Domain>(), &["exclude", "addresses"]),
        (Schema::of::<Queue>(), &["node"]),
        (Schema::of::<Room>(), &["node"]),
        (Schema::of::<Assignment>(), &["node"]),
    ] {
        let records = records::list(client, schema, false).await?;
        let mut by_node: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for record in &records {
            for name in fields
                .iter()
                .filter_map(|field| record.body.get(*field))
                .flat_map(names)
            {
                by_node.entry(name).or_default().insert(&record.id);
            }
        }
        by_node.retain(|name, _| nodes.iter().all(|node| node.name != *name));
        ends.extend(by_node.into_iter().map(|(name, mut ids)| {
            let (kind, first) = (schema.name, ids.pop_first().unwrap_or_default());
            match ids.len() {
                0 => format!("{kind} {first} names node {name}, which does not exist"),
                more => format!("{kind} {first} and {more} more name node {name}, which does not exist"),
            }
        }));
    }
    Ok(ends)
}

/// A text, the items of a list, or the keys of a map.
fn names(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
        Value::Object(map) => map.keys().map(String::as_str).collect(),
        text => Vec::from_iter(text.as_str()),
    }
}

fn forwards(user: &pb::User) -> impl Iterator<Item = (&'static str, &str)> {
    [
        ("always", &user.forward_always),
        ("when busy", &user.forward_busy),
        ("unanswered", &user.forward_no_answer),
        ("when offline", &user.forward_offline),
    ]
    .into_iter()
    .filter_map(|(when, to)| Some((when, to.as_deref().filter(|to| !to.is_empty())?)))
}

/// Where calls are forwarded that is neither a number nor a user.
fn unknown(users: &[pb::User]) -> BTreeSet<&str> {
    let known: BTreeSet<&str> = users
        .iter()
        .flat_map(|user| user.numbers.iter().chain([&user.id]))
        .map(String::as_str)
        .collect();
    let targets = users.iter().flat_map(forwards).map(|(_, to)| to);
    targets.filter(|to| !known.contains(to)).collect()
}

/// In words, with who names it.
fn found(users: &[pb::User], nobody: &BTreeSet<&str>, nodes: &BTreeSet<u64>, defined: &[&str]) -> Vec<String> {
    let mut ends = Vec::new();
    let mut classes: BTreeMap<&str, usize> = BTreeMap::new();
    for user in users {
        for (when, to) in forwards(user).filter(|(_, to)| nobody.contains(to)) {
            ends.push(format!(
                "user {} forwards calls {when} to {to}, which does not exist",
                user.id
            ));
        }
        for node in user.preferred_nodes.iter().filter(|node| !nodes.contains(node)) {
            ends.push(format!("user {} prefers node {node}, which does not exist", user.id));
        }
        if let Some(class) = user.service_class.as_deref().filter(|class| !class.is_empty()) {
            *classes.entry(class).or_default() += 1;
        }
    }
    let classes = classes.into_iter().filter(|(class, _)| !defined.contains(class));
    ends.extend(classes.map(|(class, users)| {
        let users = if users == 1 {
            "1 user".to_owned()
        } else {
            format!("{users} users")
        };
        format!("service class {class} ({users}) is not defined, so it has no effect")
    }));
    ends
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_named_and_is_not_there_is_told_with_its_user() {
        let alice = pb::User {
            id: "alice".to_owned(),
            numbers: vec!["1001".to_owned()],
            forward_busy: Some("bob".to_owned()),
            forward_no_answer: Some("5555".to_owned()),
            forward_always: Some(String::new()),
            preferred_nodes: vec![1, 9],
            service_class: Some("silver".to_owned()),
            ..pb::User::default()
        };
        let bob = pb::User {
            id: "bob".to_owned(),
            forward_offline: Some("1001".to_owned()),
            service_class: Some("gold".to_owned()),
            ..pb::User::default()
        };
        let users = [alice, bob];
        let nobody = unknown(&users);
        assert_eq!(nobody, BTreeSet::from(["5555"]));
        assert_eq!(
            found(&users, &nobody, &BTreeSet::from([1, 2]), &["silver"]),
            [
                "user alice forwards calls unanswered to 5555, which does not exist",
                "user alice prefers node 9, which does not exist",
                "service class gold (1 user) is not defined, so it has no effect",
            ]
        );
    }
}
