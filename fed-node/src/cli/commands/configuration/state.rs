//! Reads the map in the form of a configuration file.

use std::collections::BTreeMap;

use fed_core::kinds::{Body, DeviceOptions, Iax2Secret, Kind};
use fed_core::records::setting;
use fed_proto::client as pb;

use super::document::{Document, sections};
use crate::base::Outcome;
use crate::cli::batches::Context;
use crate::cli::commands::phone::admitting;
use crate::cli::records::{self, Fetched};
use crate::cli::{Api, Client, all_devices, all_nodes, all_users, name_of_node, realm};
use crate::service::records::shape::{self, DEVICE, SETTING, Shape, USER};

#[derive(Default)]
pub(super) struct State {
    /// The objects of each section that was read, by id, with every field.
    pub(super) sections: BTreeMap<&'static str, BTreeMap<String, Fetched>>,
    pub(super) context: Context,
}

impl State {
    pub(super) fn get(&self, section: &str, id: &str) -> Option<&Body> {
        Some(&self.sections.get(section)?.get(id)?.body)
    }
}

/// Whether the nodes manage the setting, or never show it.
pub(super) fn is_managed(key: &str) -> bool {
    key == setting::CAPABILITY_KEY || setting::KEPT_BY_THE_LEADER.contains(&key)
}

/// Reads no more than the comparison needs, so that a file without secrets needs no admin.
pub(super) async fn for_document(client: &Client, document: &Document, prune: bool) -> Outcome<State> {
    let names_secret = |shape: &Shape| {
        let mut named = document
            .get(shape.name)
            .into_iter()
            .flatten()
            .flat_map(|(_, entry)| entry.body.keys());
        named.any(|name| shape.field(name).is_some_and(|field| field.is_secret()))
    };
    // The password of a device is also that of its phone and its IAX2 record.
    let has_passwords = names_secret(Shape::of(DEVICE));
    let wanted = sections().filter_map(|shape| {
        let goes_with_password =
            has_passwords && [DeviceOptions::NAME, Iax2Secret::NAME, "phone"].contains(&shape.name);
        // Only its secrets show that a phone is locked out.
        let mut entries = document.get(shape.name).into_iter().flatten();
        let admits = shape.name == "phone" && entries.any(|(_, entry)| admitting(&entry.body).next().is_some());
        (prune || goes_with_password || document.contains_key(shape.name))
            .then(|| (shape, goes_with_password || admits || names_secret(shape)))
    });
    read(client, wanted.collect()).await
}

/// Reads these sections, each with or without its secrets.
pub(super) async fn read(client: &Client, wanted: Vec<(&'static Shape, bool)>) -> Outcome<State> {
    let nodes = all_nodes(client)
        .await?
        .into_iter()
        .filter_map(|record| record.node)
        .collect();
    let context = Context {
        nodes,
        realm: realm(client).await?,
    };
    let mut sections = BTreeMap::new();
    for (shape, with_secrets) in wanted {
        let objects = objects(client, shape, with_secrets, &context).await?.into_iter();
        sections.insert(shape.name, objects.map(|object| (object.id.clone(), object)).collect());
    }
    Ok(State { sections, context })
}

async fn objects(client: &Client, shape: &Shape, with_secrets: bool, context: &Context) -> Outcome<Vec<Fetched>> {
    let fetched = |id, body, stamp: Option<pb::Stamp>| Fetched {
        id,
        body,
        revision: stamp.unwrap_or_default().modified,
    };
    Ok(match (shape.schema, shape.name) {
        (Some(schema), _) => records::list(client, schema, with_secrets).await?,
        (None, SETTING) => {
            let list = |mut api: Api, consistency| async move {
                api.list_settings(pb::ListRequest {
                    consistency,
                    ..pb::ListRequest::default()
                })
                .await
            };
            let settings = client.read(list).await?.settings.into_iter();
            let own = settings.filter(|setting| setting.set && !is_managed(&setting.key));
            own.map(|setting| {
                fetched(
                    setting.key,
                    Body::from_iter([("value".to_owned(), setting.value.into())]),
                    setting.stamp,
                )
            })
            .collect()
        }
        (None, USER) => {
            let users = all_users(client)
                .await?
                .into_iter()
                .filter_map(|record| Some((record.user?, record.stamp)));
            let body = |user: &pb::User| shape::user_body(user, |node| name_of_node(&context.nodes, node));
            users
                .map(|(user, stamp)| fetched(user.id.clone(), body(&user), stamp))
                .collect()
        }
        (None, _) => {
            let devices = all_devices(client, "", with_secrets)
                .await?
                .into_iter()
                .filter_map(|record| Some((record.device?, record.stamp)));
            devices
                .map(|(device, stamp)| fetched(device.id.clone(), shape::device_body(&device), stamp))
                .collect()
        }
    })
}
