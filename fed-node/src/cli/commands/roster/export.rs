//! `user export`: users and devices as CSV, JSON or Asterisk configuration.

use std::collections::{BTreeMap, HashMap};

use fed_core::kinds::{Profile, Schema};
use fed_core::records::setting;
use fed_node_admin::client::device_options::StoredOptions;
use fed_node_admin::client::reads::{all_devices, all_nodes, all_users, value_of};
use fed_node_admin::client::{Client, records};
use fed_node_admin::sheet;
use fed_node_base::{Failure, Outcome, talk};
use fed_proto::client as pb;

use super::numbers::is_grouped;
use super::row::{COLUMNS, Row};
use super::standalone;
use crate::cli::{Output, emit};

#[derive(Debug, Default, clap::Args)]
pub(crate) struct ExportFlags {
    /// pjsip and dialplan are for a stand-alone Asterisk
    #[arg(long)]
    format: Option<Format>,
    /// Leave out the digests; importing the file again keeps the stored passwords
    #[arg(long, conflicts_with = "format")]
    without_secrets: bool,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Format {
    Csv,
    Json,
    Pjsip,
    Dialplan,
}

/// Prints every user and device, as [`import`](super::import()) takes them. Holds digests, which are as good as passwords.
///
/// # Errors
/// When the node cannot be asked or stdout not be written.
pub async fn export(client: &Client, output: Output) -> Outcome {
    export_with(client, &ExportFlags::default(), output).await
}

/// As [`export`], in the chosen format.
pub(crate) async fn export_with(client: &Client, flags: &ExportFlags, output: Output) -> Outcome {
    let format = match (flags.format, output) {
        (format, Output::Table) => format.unwrap_or(Format::Csv),
        (None | Some(Format::Json), Output::Json) => Format::Json,
        (Some(_), Output::Json) => return Err(Failure::usage("this format is not JSON: omit `-o json`")),
    };
    let users = all_users(client)
        .await?
        .into_iter()
        .filter_map(|record| record.user)
        .collect::<Vec<_>>();
    let devices = all_devices(client, "", !flags.without_secrets)
        .await?
        .into_iter()
        .filter_map(|record| record.device)
        .collect::<Vec<_>>();
    let nodes: Vec<pb::Node> = all_nodes(client)
        .await?
        .into_iter()
        .filter_map(|record| record.node)
        .collect();
    if !flags.without_secrets {
        talk!(
            "{} users, {} devices; the digests are equivalent to passwords: keep the file secret",
            users.len(),
            devices.len()
        );
    }
    let stored = StoredOptions::all(client).await?;
    let mut rows = rows(&users, &devices, &nodes);
    for row in &mut rows {
        let options = stored.get(&row.device);
        row.profile = options.profile.unwrap_or_default();
        row.auth_name = options.auth_name.unwrap_or_default();
        if flags.without_secrets {
            row.realm.clear();
        }
    }
    let text = match format {
        Format::Json => serde_json::to_string_pretty(&rows).map_err(Failure::failed)?,
        Format::Csv => write(&rows).map_err(Failure::failed)?,
        Format::Dialplan => standalone::dialplan(&rows),
        Format::Pjsip => {
            let defaults = standalone::Defaults {
                context: value_of(client, setting::DIALPLAN_CONTEXT).await?,
                qualify_frequency: value_of(client, setting::QUALIFY_FREQUENCY).await?,
            };
            standalone::pjsip(&rows, &all_profiles(client).await?, &defaults)
        }
    };
    emit(text.trim_end())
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
        "numbers" if is_grouped(value) => Some(value.replace(' ', " & ")),
        _ => Some(value.to_owned()),
    };
    let header: Vec<&str> = COLUMNS.into_iter().filter(|column| *column != "password").collect();
    sheet::write(
        &header,
        rows.iter()
            .map(|row| COLUMNS.into_iter().zip(row.values()).filter_map(cell).collect()),
    )
}
