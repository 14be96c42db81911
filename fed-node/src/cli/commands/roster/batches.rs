//! Splits an import into batches. Pure.

use std::collections::HashMap;

use fed_proto::client as pb;
use pb::change::What;

/// Batches of at least `size` changes, but for the last, that can be under way at the same time, in any order. Whoever is in one of them is there whole, with
/// all devices: an import that breaks off leaves no user whom nobody can reach.
pub(super) fn batches(changes: Vec<pb::Change>, size: usize) -> Vec<Vec<pb::Change>> {
    let mut places: HashMap<String, usize> = HashMap::new();
    let mut users: Vec<Vec<pb::Change>> = Vec::new();
    for change in changes {
        let place = *places.entry(user_of(&change)).or_insert(users.len());
        if place == users.len() {
            users.push(Vec::new());
        }
        users[place].push(change);
    }
    let mut batches: Vec<Vec<pb::Change>> = Vec::new();
    for user in users {
        match batches.last_mut() {
            Some(batch) if batch.len() < size => batch.extend(user),
            _ => batches.push(user),
        }
    }
    batches
}

fn user_of(change: &pb::Change) -> String {
    match &change.what {
        Some(What::PutUser(put)) => put.user.as_ref().map(|user| user.id.clone()),
        Some(What::PutDevice(put)) => put.device.as_ref().map(|device| device.user.clone()),
        _ => None,
    }
    .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(id: &str) -> pb::Change {
        let user = pb::User {
            id: id.to_owned(),
            ..pb::User::default()
        };
        let put = pb::PutUserRequest {
            user: Some(user),
            ..pb::PutUserRequest::default()
        };
        pb::Change {
            what: Some(What::PutUser(put)),
        }
    }

    fn device(user: &str) -> pb::Change {
        let device = pb::Device {
            user: user.to_owned(),
            ..pb::Device::default()
        };
        let put = pb::PutDeviceRequest {
            device: Some(device),
            ..pb::PutDeviceRequest::default()
        };
        pb::Change {
            what: Some(What::PutDevice(put)),
        }
    }

    #[test]
    fn a_user_and_the_devices_are_in_one_batch_in_this_order() {
        let changes = vec![user("a"), user("b"), user("c"), device("b"), device("a"), device("d")];
        let made = batches(changes, 3);
        assert_eq!(
            made,
            [
                vec![user("a"), device("a"), user("b"), device("b")],
                vec![user("c"), device("d")]
            ]
        );
        assert!(batches(Vec::new(), 3).is_empty());
    }
}
