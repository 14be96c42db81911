//! `recording list|save|erase`.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use clap::{Command, Subcommand};
use fed_node_admin::client::Client;
use fed_node_base::{Exit, Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::recordings_client::RecordingsClient;
use serde_json::json;

use super::sql::Rows;
use crate::cli::change::say;
use crate::cli::change::{Intent, tell};
use crate::cli::output::{Rendered, print};
use crate::cli::table;

const NAME: &str = "recording";

#[derive(Debug, Subcommand)]
pub(crate) enum RecordingCommand {
    /// List the latest 100 recordings; the SQL table `recordings` has all
    #[command(after_help = "Example:\n  fed-node recording list 1001")]
    List {
        /// Only those of this number, user, queue, trunk or call id
        of: Option<String>,
    },
    /// Save a recording as a WAV file
    #[command(after_help = "Example:\n  fed-node recording save 1798450000123-2 call.wav")]
    Save {
        /// Id of the recording
        id: String,
        /// File to create
        file: PathBuf,
    },
    /// Delete a recording
    #[command(after_help = "Example:\n  fed-node recording erase 1798450000123-2")]
    Erase {
        /// Id of the recording
        id: String,
    },
}

fn command() -> Command {
    RecordingCommand::augment_subcommands(Command::new(NAME))
        .about("Recordings of calls")
        .subcommand_required(true)
        .arg_required_else_help(true)
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    root.subcommand(command())
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<RecordingCommand> {
    table::subcommand(matches, NAME)
}

pub(crate) async fn run(client: &Client, command: RecordingCommand, intent: Intent) -> Outcome {
    let (text, data) = match command {
        RecordingCommand::List { of } => {
            // At a node of an earlier release, `all_numbers` is the outer column.
            let sql = "SELECT id, datetime(started, 'unixepoch') AS started_utc, seconds, kind, subject, number, other_number, node \
                       FROM recordings WHERE ?1 IN ('', subject, number, other_number, call_id) OR id IN (\
                       SELECT value FROM json_each((SELECT (SELECT json_group_array(id) FROM recordings \
                       WHERE instr(all_numbers, json_quote(?1))) FROM (SELECT '' AS all_numbers)))) ORDER BY id DESC LIMIT 101";
            let mut rows = Rows::query(client, sql, &[&of.unwrap_or_default()]).await?;
            if rows.truncate(100) {
                say(&["only the latest 100 are listed; the table `recordings` of `fed-node sql` has all".to_owned()]);
            }
            return rows.print(intent.output);
        }
        RecordingCommand::Save { id, file } if intent.dry_run => {
            return preview(client, intent, &id, format!("file {}", file.display()), "made").await;
        }
        RecordingCommand::Erase { id } if intent.dry_run => {
            return preview(client, intent, &id, format!("recording {id}"), "deleted").await;
        }
        RecordingCommand::Save { id, file } => {
            fed_node_daemon::backup::file::Writing::may_begin(&file)?;
            let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&file);
            let out = created.map_err(|error| Failure::failed(format!("{}: {error}", file.display())))?;
            let bytes = download(client, id, out)
                .await
                .inspect_err(|_| drop(fs::remove_file(&file)))?;
            let file = file.display().to_string();
            (
                format!("{file}: saved {bytes} bytes"),
                json!({ "file": file, "bytes": bytes }),
            )
        }
        RecordingCommand::Erase { id } => {
            intent.confirm(&format!("Delete the recording {id}?"))?;
            RecordingsClient::new(client.channel())
                .delete_recording(pb::DeleteRecordingRequest { id: id.clone() })
                .await?;
            (format!("recording {id} deleted"), json!({ "id": id }))
        }
    };
    print(intent.output, &Rendered { text, data })
}

async fn preview(client: &Client, intent: Intent, id: &str, object: String, kind: &str) -> Outcome {
    if Rows::query(client, "SELECT id FROM recordings WHERE id = ?", &[id])
        .await?
        .objects()
        .is_empty()
    {
        return Err(Failure::new(Exit::NotFound, format!("recording {id:?} does not exist")));
    }
    tell(
        intent.output,
        vec![pb::WouldChange {
            object,
            kind: kind.to_owned(),
            fields: Vec::new(),
        }],
    )
}

async fn download(client: &Client, id: String, mut out: File) -> Outcome<u64> {
    let mut offset = 0;
    loop {
        let request = pb::GetRecordingRequest { id: id.clone(), offset };
        let part = RecordingsClient::new(client.channel())
            .get_recording(request)
            .await
            .map_err(Failure::of_read)?
            .into_inner();
        out.write_all(&part.wav)?;
        offset += part.wav.len() as u64;
        if part.next == 0 {
            return Ok(offset);
        }
    }
}
