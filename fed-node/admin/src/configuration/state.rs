//! Reads the map in the form of a configuration file.

use std::collections::BTreeMap;

use fed_core::features::blocklist::{Blocklist, BlocklistPart};
use fed_core::features::home::HomeExtension;
use fed_core::kinds::Schema;
use fed_core::kinds::{Body, DeviceOptions, Iax2Secret, Kind};
use fed_core::records::setting;
use fed_node_base::Outcome;
use fed_node_base::records::settings::SETUP_FEATURE_CODES;
use fed_node_base::records::shape::{self, DEVICE, SETTING, Shape, USER};
use fed_proto::client as pb;

use super::document::{Document, sections};
use crate::client::nodes::name_of_node;
use crate::client::reads::{all_devices, all_nodes, all_users, realm};
use crate::client::records::{self, Fetched};
use crate::client::{Api, Client};
use crate::engine::Context;
use crate::features::phone::admitting;

#[derive(Default)]
pub struct State {
    /// The objects of each section that was read, by id, with every field.
    pub(super) sections: BTreeMap<&'static str, BTreeMap<String, Fetched>>,
    pub(super) context: Context,
}

impl State {
    /// Every section, from a node.
    pub async fn read(client: &Client, with_secrets: bool) -> Outcome<Self> {
        read(client, sections().map(|shape| (shape, with_secrets)).collect()).await
    }

    /// Every section, from what a stopped node has stored.
    pub fn of(
        nodes: &[pb::Node],
        (all_settings, all_users, all_devices): (Vec<pb::SettingRecord>, Vec<pb::UserRecord>, Vec<pb::DeviceRecord>),
        stored: impl Fn(&'static Schema) -> Outcome<Vec<pb::Record>>,
    ) -> Outcome<Self> {
        let read = |schema| {
            stored(schema)?
                .into_iter()
                .map(Fetched::parse)
                .collect::<Outcome<Vec<_>>>()
        };
        let built_in = [
            (SETTING, settings(all_settings)),
            (USER, users(all_users, nodes)),
            (DEVICE, devices(all_devices)),
        ];
        let mut state = Self {
            sections: built_in.map(|(name, objects)| (name, by_id(objects))).into(),
            ..Self::default()
        };
        for schema in sections().filter_map(|shape| shape.schema) {
            let mut objects = read(schema)?;
            if schema.name == Blocklist::NAME {
                records::join(&mut objects, &read(Schema::of::<BlocklistPart>())?);
            }
            state.sections.insert(schema.name, by_id(objects));
        }
        Ok(state.without(&read(Schema::of::<HomeExtension>())?))
    }

    /// Leaves out mirrored extensions, which their homes configure.
    fn without(mut self, mirrored: &[Fetched]) -> Self {
        for section in [USER, DEVICE, DeviceOptions::NAME] {
            if let Some(objects) = self.sections.get_mut(section) {
                mirrored.iter().for_each(|of| drop(objects.remove(&of.id)));
            }
        }
        self
    }

    pub(super) fn get(&self, section: &str, id: &str) -> Option<&Body> {
        Some(&self.sections.get(section)?.get(id)?.body)
    }
}

/// Whether the nodes or `setup` manage the setting, or it is never shown.
pub(super) fn is_managed(key: &str) -> bool {
    [setting::CAPABILITY_KEY, SETUP_FEATURE_CODES].contains(&key) || setting::KEPT_BY_THE_LEADER.contains(&key)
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
async fn read(client: &Client, wanted: Vec<(&'static Shape, bool)>) -> Outcome<State> {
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
        sections.insert(shape.name, by_id(objects(client, shape, with_secrets, &context).await?));
    }
    let mirrored = records::if_known(client, Schema::of::<HomeExtension>()).await?;
    Ok(State { sections, context }.without(&mirrored))
}

async fn objects(client: &Client, shape: &Shape, with_secrets: bool, context: &Context) -> Outcome<Vec<Fetched>> {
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
            settings(client.read(list).await?.settings)
        }
        (None, USER) => users(all_users(client).await?, &context.nodes),
        (None, _) => devices(all_devices(client, "", with_secrets).await?),
    })
}

fn by_id(objects: Vec<Fetched>) -> BTreeMap<String, Fetched> {
    objects.into_iter().map(|object| (object.id.clone(), object)).collect()
}

fn settings(all: Vec<pb::SettingRecord>) -> Vec<Fetched> {
    let own = all
        .into_iter()
        .filter(|setting| setting.set && !is_managed(&setting.key));
    let body = |value: String| Body::from_iter([("value".to_owned(), value.into())]);
    own.map(|setting| Fetched::new(&setting.key, body(setting.value), setting.stamp))
        .collect()
}

fn users(all: Vec<pb::UserRecord>, nodes: &[pb::Node]) -> Vec<Fetched> {
    let users = all.into_iter().filter_map(|record| Some((record.user?, record.stamp)));
    let body = |user: &pb::User| shape::user_body(user, |node| name_of_node(nodes, node));
    users
        .map(|(user, stamp)| Fetched::new(&user.id, body(&user), stamp))
        .collect()
}

fn devices(all: Vec<pb::DeviceRecord>) -> Vec<Fetched> {
    let devices = all
        .into_iter()
        .filter_map(|record| Some((record.device?, record.stamp)));
    devices
        .map(|(device, stamp)| Fetched::new(&device.id, shape::device_body(&device), stamp))
        .collect()
}
