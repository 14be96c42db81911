//! Reads what an import must know of the map. A short file costs the same in a federation of any size.

use std::collections::{BTreeSet, HashMap};

use fed_core::kinds::{self, FeatureCodes, Kind, ParkingLot, Schema};
use fed_node_base::{Exit, Outcome};
use fed_proto::client as pb;
use futures::{StreamExt, TryStreamExt, stream};
use pb::change::What;

use super::plan::Present;
use super::source::Source;
use crate::client::device_options::StoredOptions;
use crate::client::reads::{all_devices, all_users};
use crate::client::{Api, Client, records};

/// With more rows in the file or fewer users in the map, listing is cheaper than several requests for each row.
const ROWS: usize = 50;
const USERS: u32 = 200;
const CONCURRENT: usize = 16;

/// At least the users that the names of the file lead to, with their devices and the options of those.
pub(super) async fn present(client: &Client, source: &Source, realm: &str) -> Outcome<Present> {
    if source.entries.len() <= ROWS
        && has_many_users(client).await?
        // It can fail on the token's rate limit, or on a user who is being deleted.
        && let Ok(present) = named(client, source).await
    {
        // Without the column, a device is named after its user.
        let rows = source.entries.iter().map(|entry| &entry.row);
        let ids = rows.map(|row| if row.device.is_empty() { &row.user } else { &row.device });
        if are_available(client, ids.filter(|id| present.device(id).is_none()), realm).await {
            return Ok(present);
        }
    }
    Ok(Present {
        options: StoredOptions::all(client).await?,
        ..Present::new(all_users(client).await?, all_devices(client, "", true).await?)
    })
}

/// See [`Present::services`].
pub(crate) async fn service_numbers(client: &Client) -> Outcome<HashMap<String, String>> {
    let has_numbers = |schema: &&Schema| {
        schema.field("number").is_some() || [ParkingLot::NAME, FeatureCodes::NAME].contains(&schema.name)
    };
    let mut numbers = HashMap::new();
    for schema in kinds::all().iter().filter(has_numbers) {
        for record in records::list(client, schema, false).await? {
            let holder = format!("{} {}", schema.name, record.id);
            numbers.extend(
                schema
                    .numbers(&record.body)
                    .into_iter()
                    .map(|number| (number, holder.clone())),
            );
        }
    }
    Ok(numbers)
}

async fn has_many_users(client: &Client) -> Outcome<bool> {
    let page = |mut api: Api, consistency| {
        let request = pb::ListRequest {
            limit: USERS,
            consistency,
            ..pb::ListRequest::default()
        };
        async move { api.list_users(request).await }
    };
    Ok(!client.read(page).await?.next.is_empty())
}

async fn named(client: &Client, source: &Source) -> Outcome<Present> {
    let mut names = BTreeSet::new();
    for row in source.entries.iter().map(|entry| &entry.row) {
        names.extend([row.user.clone(), row.device.clone()]);
        names.extend(super::row::split_numbers(&row.numbers).unwrap_or_default());
    }
    let holders: BTreeSet<String> = each(names, |name| holder(client, name))
        .await?
        .into_iter()
        .flatten()
        .collect();
    let users = each(holders.clone(), |id| async move {
        let get = |mut api: Api, consistency| {
            let request = get(&id, consistency);
            async move { api.get_user(request).await }
        };
        client.read(get).await
    });
    let devices = each(holders, |id| async move { all_devices(client, &id, true).await });
    let present = Present::new(users.await?, devices.await?.concat());
    let ids = Vec::from_iter(present.devices.keys().cloned());
    let options = each(ids, |id| async move { StoredOptions::of(client, &id).await }).await?;
    Ok(Present {
        options: StoredOptions::merged(options),
        ..present
    })
}

async fn each<T, F: Future<Output = Outcome<T>>>(
    items: impl IntoIterator<Item = String>,
    read: impl Fn(String) -> F,
) -> Outcome<Vec<T>> {
    stream::iter(items).map(read).buffered(CONCURRENT).try_collect().await
}

fn get(id: &str, consistency: i32) -> pb::GetRequest {
    pb::GetRequest {
        id: id.to_owned(),
        consistency,
        ..pb::GetRequest::default()
    }
}

/// The user whose id, number or device this is. An invalid name is reported later, with its line.
async fn holder(client: &Client, name: String) -> Outcome<Option<String>> {
    let locate = |mut api: Api, consistency| {
        let request = get(&name, consistency);
        async move { api.r#where(request).await }
    };
    match client.read(locate).await {
        Ok(reply) => Ok(Some(reply.user)),
        Err(failure) if matches!(failure.exit, Exit::NotFound | Exit::Usage) => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Whether a dry run accepts new devices with these ids. No read finds a device whose id differs only in case.
async fn are_available(client: &Client, ids: impl Iterator<Item = &String>, realm: &str) -> bool {
    let puts = BTreeSet::from_iter(ids).into_iter().flat_map(|id| {
        let user = Some(pb::User {
            id: id.clone(),
            ring: "all".to_owned(),
            ring_timeout_s: 30,
            ..pb::User::default()
        });
        let device = Some(pb::Device {
            id: id.clone(),
            user: id.clone(),
            realm: realm.to_owned(),
            md5_ha1: "0".repeat(32),
            max_contacts: 1,
            ..pb::Device::default()
        });
        [
            What::PutUser(pb::PutUserRequest { user, expect: None }),
            What::PutDevice(pb::PutDeviceRequest { device, expect: None }),
        ]
    });
    let request = pb::WriteManyRequest {
        changes: puts.map(|what| pb::Change { what: Some(what) }).collect(),
        all_or_nothing: true,
        dry_run: true,
    };
    client.api.clone().write(request).await.is_ok()
}
