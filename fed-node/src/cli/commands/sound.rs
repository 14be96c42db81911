//! `sound add|set --file` and `sound save`. The other verbs and flags of `sound` are those of every record kind.

use std::path::{Path, PathBuf};

use clap::{Arg, Command, Subcommand, value_parser};
use fed_core::kinds::{Body, Kind, Schema, Sound};
use fed_node_admin::client::sounds::{convert, download, send};
use fed_node_admin::client::{Client, records};
use fed_node_base::datadir::audio::checksum;
use fed_node_base::{Exit, Failure, Outcome, audio, talk};

use super::voicemail::save_wav;
use crate::cli::change::Intent;
use crate::cli::table;

/// The id of `--file`.
pub(super) const FILE: &str = "audio-file";
const AUDIO: &str = "audio";
#[derive(Debug, Subcommand)]
pub(crate) enum SoundCommand {
    /// Save a sound's audio as a WAV file
    #[command(after_help = "Example:\n  fed-node sound save welcome welcome.wav")]
    Save {
        /// Name of the sound
        name: String,
        /// File to create
        file: PathBuf,
    },
}

/// Extends the generic `sound` command.
fn augment(command: Command) -> Command {
    let file = Arg::new(FILE)
        .long("file")
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .conflicts_with(AUDIO)
        .help("WAV, MP3, M4A, Ogg or Asterisk file to upload; at most 5 minutes and 100 MB");
    let example = |verb: &str| format!("Example:\n  fed-node sound {verb} welcome --file greeting.wav");
    SoundCommand::augment_subcommands(command.mut_subcommands(|verb| match verb.get_name() {
        "add" => verb.arg(file.clone()).after_help(example("add")),
        "set" => verb.arg(file.clone().group("edits")).after_help(example("set")),
        _ => verb,
    }))
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &[Sound::NAME], augment)
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<SoundCommand> {
    table::subcommand(matches, Sound::NAME)
}

pub(crate) async fn run(client: &Client, SoundCommand::Save { name, file }: SoundCommand, intent: Intent) -> Outcome {
    fed_node_daemon::backup::file::Writing::may_begin(&file)?;
    let sound = records::get(client, Schema::of::<Sound>(), &name).await?;
    let audio = sound.body.get(AUDIO).and_then(|audio| audio.as_str());
    let audio = audio.ok_or_else(|| Failure::new(Exit::Refused, format!("sound {name} has not been recorded yet")))?;
    save_wav(&file, &download(client, audio).await?, intent)
}

/// Converts a file, uploads it unless this is a dry run, and makes it the audio of `body`.
///
/// Converting it here lets the source be larger than a request.
pub(super) async fn upload(client: &Client, path: &Path, body: &mut Body, intent: Intent) -> Outcome {
    let invalid = |why: String| Failure::usage(format!("{}: {why}; nothing was changed", path.display()));
    let file = convert(path).map_err(invalid)?;
    talk!("{}: {:.1} s of audio", path.display(), audio::seconds(&file));
    let id = if intent.dry_run {
        checksum(&file)
    } else {
        send(client, file).await?
    };
    body.insert(AUDIO.to_owned(), id.into());
    Ok(())
}
