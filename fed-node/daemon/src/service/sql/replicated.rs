//! The map as tables. Digests and secret fields have no column, and settings and tokens no table.

use std::fmt::Debug;

use fed_core::features::site::Sites;
use fed_core::ids::{DeviceId, NodeId, Number, UserId};
use fed_core::kinds::{self, Body, Field, FieldType, Schema};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::records::{Binding, Device, Node, Record, User};
use serde_json::Value;

use super::Column;
use super::catalog::{Source, Table, row};
use super::protocol::Row;

type Read<T> = Result<T, StoreError>;

const PAGE: usize = 1_000;

const REVISION: Column = Column::integer("revision", "The revision that last changed it");

const USERS: &[Column] = &[
    Column::text("id", "User id"),
    Column::text("name", "Display name"),
    Column::text("number", "The first number"),
    Column::text("numbers", "JSON array of all numbers and aliases"),
    Column::text("service_class", "Service class"),
    Column::text("ring", "all or sequential"),
    Column::integer("ring_timeout", "Seconds until a call counts as unanswered"),
    Column::integer("do_not_disturb", "1 if calls are refused as busy"),
    Column::text("forward_always", "Target for every call"),
    Column::text("forward_busy", "Target when busy"),
    Column::text("forward_no_answer", "Target when nobody answers"),
    Column::text("forward_offline", "Target when no device is registered"),
    Column::text("mailbox", "Mailbox"),
    Column::text("preferred_nodes", "JSON array of the servers whose devices ring first"),
    REVISION,
];

const DEVICES: &[Column] = &[
    Column::text("id", "Device id"),
    Column::text("user", "Its user"),
    Column::text("technology", "pjsip, sip or iax2"),
    Column::text("transport", "any, udp, tcp, tls or webrtc"),
    Column::text("codecs", "JSON array, in order of preference"),
    Column::integer("max_contacts", "How many contacts may be bound"),
    REVISION,
];

const BINDINGS: &[Column] = &[
    Column::text("device", "Device id"),
    Column::text("contact", "Contact URI"),
    Column::text("node", "The server at which it registered"),
    Column::text("user", "The device's user"),
    Column::integer("live", "1 while that server's session is open"),
    Column::text("user_agent", "User-Agent header"),
    Column::text("path", "Path header"),
    REVISION,
    Column::text("site", "The phone's site, if it has one"),
];

const NODES: &[Column] = &[
    Column::text("name", "The value of `node` in other tables"),
    Column::integer("id", "Node id"),
    Column::integer("live", "1 while its session is open"),
    Column::text("state", "up or draining"),
    Column::text("zone", "Zone"),
    Column::integer("weight", "Its share of the load"),
    Column::text("asterisk_version", "Version of its Asterisk"),
    Column::text("sip_address", "Address for SIP"),
    Column::text("client_address", "Address for clients"),
    Column::text("peer_address", "Address for other nodes"),
    Column::text("capabilities", "JSON array"),
    REVISION,
];

#[derive(Clone, Copy)]
pub(super) enum Replicated {
    Users,
    Devices,
    Bindings,
    Nodes,
    Kind(&'static Schema),
}

pub(super) fn tables() -> Vec<Table> {
    let table = |name, help, columns, source| Table::new(name, help, columns, Source::Replicated(source));
    let mut tables = vec![
        table("users", "Users", USERS, Replicated::Users),
        table("devices", "Devices", DEVICES, Replicated::Devices),
        Table {
            key: 3,
            ..table(
                "bindings",
                "Where devices are registered",
                BINDINGS,
                Replicated::Bindings,
            )
        },
        table("nodes", "Servers", NODES, Replicated::Nodes),
    ];
    tables.extend(kinds::all().iter().map(kind_table));
    tables
}

fn kind_table(schema: &'static Schema) -> Table {
    let mut columns = vec![Column::text("id", "Record id")];
    columns.extend(public_fields(schema).map(|field| match field.ty {
        FieldType::Integer | FieldType::Boolean => Column::integer(field.name, field.help),
        _ => Column::text(field.name, field.help),
    }));
    columns.push(REVISION);
    // In the plural, like `users`. The singular `group` is a keyword.
    let name = match schema.name.replace('-', "_") {
        name if name.ends_with("ss") => name + "es",
        name if name.ends_with('s') || name == "smtp" => name,
        name => name + "s",
    };
    let source = Source::Replicated(Replicated::Kind(schema));
    Table {
        role: schema.access.read,
        ..Table::new(&name, schema.help, &columns, source)
    }
}

fn public_fields(schema: &Schema) -> impl Iterator<Item = &'static Field> {
    schema.fields.iter().filter(|field| !field.is_secret())
}

impl Replicated {
    /// The rows for `key`, or without one the page after `after`; and the `after` of the next page, if there is one.
    pub(super) fn page(self, view: &MapView<'_>, key: Option<&str>, after: &str) -> Read<(Vec<Row>, Option<String>)> {
        let (mut rows, mut ids) = (Vec::new(), Vec::new());
        match self {
            Self::Users => {
                let users = match key.map(|key| UserId::try_from(key.to_owned())) {
                    None => view.users(UserId::try_from(after.to_owned()).ok().as_ref(), PAGE)?,
                    Some(Ok(id)) => Vec::from_iter(view.user(&id)?),
                    Some(Err(_)) => Vec::new(),
                };
                for record in users {
                    ids.push(record.value.id.to_string());
                    rows.push(user(view, record)?);
                }
            }
            Self::Devices => {
                for record in devices(view, key, after)? {
                    ids.push(record.value.id.to_string());
                    rows.push(device(record));
                }
            }
            Self::Bindings => {
                let sites = Sites::read(view)?;
                for Record { value: device, .. } in devices(view, key, after)? {
                    ids.push(device.id.to_string());
                    for record in view.bindings_of(&device.id)? {
                        rows.push(binding(view, &sites, &device.user, record)?);
                    }
                }
            }
            Self::Nodes => {
                for record in view.nodes()? {
                    rows.push(node(view, record)?);
                }
            }
            Self::Kind(schema) => {
                let records = match key {
                    None => view.record_bodies(schema, after, PAGE)?,
                    Some(id) => Vec::from_iter(view.record_body(schema, id)?.map(|body| (id.to_owned(), body))),
                };
                for (id, mut body) in records {
                    crate::service::records::blocklists::join(view, schema.name, &id, &mut body.value)?;
                    rows.push(record(schema, &id, &body));
                    ids.push(id);
                }
            }
        }
        Ok((rows, ids.into_iter().nth(PAGE - 1)))
    }
}

fn devices(view: &MapView<'_>, key: Option<&str>, after: &str) -> Read<Vec<Record<Device>>> {
    match key.map(|key| DeviceId::try_from(key.to_owned())) {
        None => view.devices(DeviceId::try_from(after.to_owned()).ok().as_ref(), PAGE),
        Some(Ok(id)) => Ok(Vec::from_iter(view.device(&id)?)),
        Some(Err(_)) => Ok(Vec::new()),
    }
}

fn variant_name(variant: impl Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

fn node_name(view: &MapView<'_>, id: NodeId) -> Read<String> {
    Ok(view.node(id)?.map_or_else(|| id.to_string(), |node| node.value.name))
}

fn user(view: &MapView<'_>, record: Record<User>) -> Read<Row> {
    let user = record.value;
    let preferred = user.preferred_nodes.iter().map(|id| node_name(view, *id));
    Ok(row![
        user.id.as_str(),
        user.display_name,
        user.numbers.first().map(Number::as_str),
        Value::from_iter(user.numbers.iter().map(Number::as_str)),
        user.service_class,
        variant_name(user.ring),
        user.ring_timeout_s,
        user.do_not_disturb,
        user.forwards.always.as_ref().map(Number::as_str),
        user.forwards.busy.as_ref().map(Number::as_str),
        user.forwards.no_answer.as_ref().map(Number::as_str),
        user.forwards.offline.as_ref().map(Number::as_str),
        user.mailbox,
        preferred.collect::<Read<Vec<_>>>()?,
        record.modified.0,
    ])
}

fn device(record: Record<Device>) -> Row {
    let device = record.value;
    row![
        device.id.as_str(),
        device.user.as_str(),
        variant_name(device.technology),
        variant_name(device.transport),
        device.codecs,
        device.max_contacts,
        record.modified.0,
    ]
}

fn binding(view: &MapView<'_>, sites: &Sites, user: &UserId, record: Record<Binding>) -> Read<Row> {
    let binding = record.value;
    let site = sites.of_binding(view, &binding)?.map(|(id, _)| id);
    Ok(row![
        binding.device.as_str(),
        binding.contact.as_str(),
        node_name(view, binding.node)?,
        user.as_str(),
        view.session(binding.session)?.is_some(),
        binding.user_agent,
        binding.path,
        record.modified.0,
        site,
    ])
}

fn node(view: &MapView<'_>, record: Record<Node>) -> Read<Row> {
    let node = record.value;
    Ok(row![
        node.name,
        node.id.0,
        view.session_of(node.id)?.is_some(),
        variant_name(node.state),
        node.zone,
        node.weight,
        node.asterisk_version,
        node.sip_address,
        node.client_address,
        node.peer_address,
        node.capabilities,
        record.modified.0,
    ])
}

fn record(schema: &Schema, id: &str, body: &Record<Body>) -> Row {
    let mut row = row![id];
    for field in public_fields(schema) {
        let value = body.value.get(field.name).or_else(|| schema.defaults.get(field.name));
        row.push(value.cloned().unwrap_or_default());
    }
    row.push(body.modified.0.into());
    row
}
