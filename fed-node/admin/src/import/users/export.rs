//! `user export`: users and devices as CSV, JSON or Asterisk configuration.

use std::collections::{BTreeMap, HashMap};

use fed_core::kinds::{Profile, Schema};
use fed_core::records::setting;
use fed_node_base::records::numbers::is_ambiguous;
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;

use super::row::{COLUMNS, Row};
use super::standalone;
use crate::client::device_options::StoredOptions;
use crate::client::reads::{all_devices, all_nodes, all_users, value_of};
use crate::client::{Client, records};
use crate::sheet;

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum ExportFormat {
    Csv,
    Json,
    Pjsip,
    Dialplan,
}

/// A file with every user and device, as an import takes it.
pub struct Exported {
    pub text: String,
    pub users: usize,
    pub devices: usize,
}

/// Digests are as good as passwords.
pub async fn export(client: &Client, format: ExportFormat, with_digests: bool) -> Outcome<Exported> {
    let users = all_users(client)
        .await?
        .into_iter()
        .filter_map(|record| record.user)
        .collect::<Vec<_>>();
    let devices = all_devices(client, "", with_digests)
        .await?
        .into_iter()
        .filter_map(|record| record.device)
        .collect::<Vec<_>>();
    let nodes: Vec<pb::Node> = all_nodes(client)
        .await?
        .into_iter()
        .filter_map(|record| record.node)
        .collect();
    let stored = StoredOptions::all(client).await?;
    let mut rows = rows(&users, &devices, &nodes);
    for row in &mut rows {
        let options = stored.get(&row.device);
        row.profile = options.profile.unwrap_or_default();
        row.auth_name = options.auth_name.unwrap_or_default();
        if !with_digests {
            row.realm.clear();
        }
    }
    let text = match format {
        ExportFormat::Json => serde_json::to_string_pretty(&rows).map_err(Failure::failed)?,
        ExportFormat::Csv => write(&rows).map_err(Failure::failed)?,
        ExportFormat::Dialplan => standalone::dialplan(&rows),
        ExportFormat::Pjsip => {
            let defaults = standalone::Defaults {
                context: value_of(client, setting::DIALPLAN_CONTEXT).await?,
                qualify_frequency: value_of(client, setting::QUALIFY_FREQUENCY).await?,
            };
            standalone::pjsip(&rows, &all_profiles(client).await?, &defaults)
        }
    };
    Ok(Exported {
        text,
        users: users.len(),
        devices: devices.len(),
    })
}

pub(super) async fn all_profiles(client: &Client) -> Outcome<BTreeMap<String, Profile>> {
    let records = records::list(client, Schema::of::<Profile>(), false).await?.into_iter();
    records
        .map(|record| {
            Ok((
                record.id,
                serde_json::from_value(record.body.into_iter().collect()).map_err(Failure::failed)?,
            ))
        })
        .collect()
}

/// A line for each device, and one for each user without.
pub(super) fn rows(users: &[pb::User], devices: &[pb::Device], nodes: &[pb::Node]) -> Vec<Row> {
    let mut of_user: HashMap<&str, Vec<&pb::Device>> = HashMap::new();
    for device in devices {
        of_user.entry(&device.user).or_default().push(device);
    }
    let lines = |user: &pb::User| match of_user.get(user.id.as_str()) {
        Some(devices) => devices
            .iter()
            .map(|device| Row::of(user, Some(device), nodes))
            .collect(),
        None => vec![Row::of(user, None, nodes)],
    };
    users.iter().flat_map(lines).collect()
}

/// The file: where nobody is in it, its header alone.
pub(super) fn write(rows: &[Row]) -> Result<String, csv::Error> {
    let cell = |(column, value): (&str, &str)| match column {
        "password" => None,
        "numbers" if is_ambiguous(value) => Some(value.replace(' ', " & ")),
        _ => Some(value.to_owned()),
    };
    let header: Vec<&str> = COLUMNS.into_iter().filter(|column| *column != "password").collect();
    sheet::write(
        &header,
        rows.iter()
            .map(|row| COLUMNS.into_iter().zip(row.values()).filter_map(cell).collect()),
    )
}
