//! Finds reserved names in use, and device ids that differ only in case.

use std::collections::BTreeMap;

use fed_node_base::Failure;
use fed_node_base::records::reserved::RESERVED;
use fed_proto::client as pb;
use tonic::{Code, Response, Status};

use crate::client::Client;

/// Each in words, or why it was not looked for.
pub(super) async fn reserved(client: &Client) -> Result<Vec<String>, String> {
    let mut held = Vec::new();
    for name in RESERVED {
        // A number, a user or a device; one question where there is none of them.
        let Some(place) = there(client.api.clone().r#where(get(name)).await)? else {
            continue;
        };
        let leads_to = place.user;
        let user = there(client.api.clone().get_user(get(&leads_to)).await)?.and_then(|record| record.user);
        if user.is_some_and(|user| user.numbers.iter().any(|number| number == name)) {
            held.push(format!("number {name} of user {leads_to}"));
        }
        if there(client.api.clone().get_user(get(name)).await)?.is_some() {
            held.push(format!("user {name}"));
        }
        let device = there(client.api.clone().get_device(get(name)).await)?.and_then(|record| record.device);
        held.extend(device.map(|device| format!("device {name} of user {}", device.user)));
    }
    Ok(held)
}

/// Devices whose ids differ in upper and lower case alone, each time all of them together.
pub(super) fn alike(devices: &[pb::DeviceRecord]) -> Vec<String> {
    let mut spelt: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for device in devices.iter().filter_map(|record| record.device.as_ref()) {
        let same = spelt.entry(device.id.to_ascii_lowercase()).or_default();
        same.push(&device.id);
    }
    let several = spelt.into_values().filter(|same| same.len() > 1);
    several.map(|same| same.join(" and ")).collect()
}

fn get(id: &str) -> pb::GetRequest {
    pb::GetRequest {
        id: id.to_owned(),
        consistency: pb::Consistency::Local as i32,
        ..pb::GetRequest::default()
    }
}

fn there<T>(answer: Result<Response<T>, Status>) -> Result<Option<T>, String> {
    match answer {
        Ok(found) => Ok(Some(found.into_inner())),
        Err(status) if status.code() == Code::NotFound => Ok(None),
        Err(status) => Err(Failure::from(status).to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices_that_are_one_to_asterisk_are_found() {
        let devices = ["Alice", "bob", "alice", "bob-2", "ALICE"].map(|id| pb::DeviceRecord {
            device: Some(pb::Device {
                id: id.to_owned(),
                ..pb::Device::default()
            }),
            ..pb::DeviceRecord::default()
        });
        assert_eq!(alike(&devices), ["Alice and alice and ALICE"]);
        assert!(alike(&devices[..2]).is_empty());
    }
}
