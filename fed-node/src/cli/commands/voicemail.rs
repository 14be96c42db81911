//! `voicemail messages|save|erase`. The other verbs of `voicemail` are those of every record kind.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use fed_core::kinds::{Kind, Mailbox, VoiceMessage};
use fed_node_admin::client::Client;
use fed_node_admin::client::reads::messages;
use fed_node_base::{Exit, Failure, Outcome, time};
use fed_proto::client as pb;
use fed_proto::client::voicemail_client::VoicemailClient;
use serde::Serialize;

use crate::cli::change::{Intent, change_with_records, tell_made};
use crate::cli::output::{Show, print, table};
use crate::cli::table;

#[derive(Debug, Subcommand)]
pub(crate) enum MessageCommand {
    /// List a user's messages and greetings, and the nodes that have their audio
    #[command(after_help = "Example:\n  fed-node voicemail messages alice")]
    Messages {
        /// Id of the user
        user: String,
    },
    /// Save a message as a WAV file
    #[command(after_help = "Example:\n  fed-node voicemail save 2bd806c9-5f1c07a2d94e3b68 message.wav")]
    Save {
        /// Id of the message
        message: String,
        /// File to create
        file: PathBuf,
    },
    /// Delete messages or greetings
    #[command(after_help = "Example:\n  fed-node voicemail erase alice --all")]
    Erase {
        /// Id of the user
        user: String,
        /// Ids of the messages
        #[arg(required_unless_present = "all", conflicts_with = "all")]
        messages: Vec<String>,
        /// Every message and greeting of the user
        #[arg(long)]
        all: bool,
    },
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &[Mailbox::NAME], MessageCommand::augment_subcommands)
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<MessageCommand> {
    table::subcommand(matches, Mailbox::NAME)
}

pub(crate) async fn run(client: &Client, command: MessageCommand, intent: Intent) -> Outcome {
    match command {
        MessageCommand::Messages { user } => print(intent.output, &list(client, &user).await?),
        MessageCommand::Save { message, file } => save(client, &message, &file, intent).await,
        MessageCommand::Erase { user, messages, all } => {
            let mut ids: Vec<String> = list(client, &user)
                .await?
                .0
                .into_iter()
                .map(|message| message.id)
                .collect();
            if let Some(unknown) = messages.iter().find(|id| !ids.contains(id)) {
                let text = format!("user {user} has no message {unknown:?}; nothing was changed");
                return Err(Failure::new(Exit::NotFound, text));
            }
            ids.retain(|id| all || messages.contains(id));
            intent.confirm(&format!("Delete {} of the recordings of {user}?", ids.len()))?;
            let done = format!("recordings of {user} deleted: {}", ids.len());
            let delete = |id| {
                let kind = VoiceMessage::NAME.to_owned();
                pb::record_write::What::Delete(pb::DeleteRecordRequest { kind, id, expect: None })
            };
            change_with_records(client, intent, Vec::new(), ids.into_iter().map(delete).collect(), done).await
        }
    }
}

#[derive(Serialize)]
struct Listed {
    id: String,
    state: String,
    received: String,
    caller: String,
    seconds: u64,
    email_due: bool,
    copies: Vec<String>,
}

#[derive(Serialize)]
struct Listing(Vec<Listed>);

impl Show for Listing {
    fn text(&self) -> String {
        let rows = self.0.iter().map(|message| {
            [
                message.id.clone(),
                message.state.clone() + if message.email_due { ", e-mail due" } else { "" },
                message.received.clone(),
                message.caller.clone(),
                message.seconds.to_string(),
                message.copies.join(" "),
            ]
        });
        table(["MESSAGE", "STATE", "RECEIVED", "CALLER", "SECONDS", "COPIES"], rows)
    }
}

async fn list(client: &Client, user: &str) -> Outcome<Listing> {
    let messages = messages(client, user).await?.into_iter().map(|message| Listed {
        id: message.id,
        state: message.state,
        received: time::utc(message.received),
        caller: message.caller,
        seconds: message.seconds,
        email_due: message.email_due,
        copies: message.copies,
    });
    Ok(Listing(messages.collect()))
}

#[derive(Serialize)]
struct Saved {
    file: String,
    bytes: usize,
}

impl Show for Saved {
    fn text(&self) -> String {
        format!("{}: saved {} bytes", self.file, self.bytes)
    }
}

async fn save(client: &Client, id: &str, path: &Path, intent: Intent) -> Outcome {
    let call = |_, consistency| async move {
        let request = pb::GetAudioRequest {
            id: id.to_owned(),
            consistency,
        };
        VoicemailClient::new(client.channel())
            .max_decoding_message_size(fed_client::LARGEST_REPLY)
            .get_audio(request)
            .await
    };
    fed_node_daemon::backup::file::Writing::may_begin(path)?;
    save_wav(path, &client.read(call).await?.wav, intent)
}

/// Writes a new private file, and reports it.
pub(super) fn save_wav(path: &Path, wav: &[u8], intent: Intent) -> Outcome {
    let (file, bytes) = (path.display().to_string(), wav.len());
    if intent.dry_run {
        return tell_made(
            intent.output,
            format!("file {file}"),
            vec![("bytes", bytes.to_string())],
        );
    }
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = created.and_then(|mut out| out.write_all(wav).inspect_err(|_| drop(fs::remove_file(path))));
    written.map_err(|error| Failure::failed(format!("{file}: {error}")))?;
    print(intent.output, &Saved { file, bytes })
}
