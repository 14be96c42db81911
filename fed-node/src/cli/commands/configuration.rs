//! `config export|diff|apply|schema`: the whole federation as one YAML document.

use std::path::{Path, PathBuf};

use clap::{ArgMatches, Args, Command, Subcommand};
use fed_core::map::MapView;
use fed_node_admin::client::{Client, sounds};
use fed_node_admin::configuration::{self, State, listing};
use fed_node_base::config::ConfigFlags;
use fed_node_base::datadir::audio::AudioStore;
use fed_node_base::datadir::{cluster_dir, owner};
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_node_daemon::security::Vault;
use fed_node_daemon::service::records::read::Reader;
use fed_proto::client as pb;
use serde_json::json;

use super::init::start_failure;
use super::{import, record};
use crate::cli::change::say;
use crate::cli::output::Rendered;
use crate::cli::table::{Invocation, subcommand};
use crate::cli::{ChangeView, Intent, Output, emit, print};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum ConfigCommand {
    /// Print the settings, users, devices and records as YAML
    Export(ExportArgs),
    /// Show what `config apply` would change; exits with 7 if anything would
    Diff(FileArgs),
    /// Check the whole file, then add and change what differs
    Apply(FileArgs),
    /// Print the JSON Schema of the file
    Schema,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct FileArgs {
    /// YAML file as `config export` prints it; - for stdin
    file: PathBuf,
    /// Also delete what is not in the file
    #[arg(long)]
    prune: bool,
}

#[derive(Debug, Default, Args)]
pub(in crate::cli) struct ExportArgs {
    /// Include passwords, PINs and digests in clear text, for another federation
    #[arg(long)]
    with_secrets: bool,
    /// Save the audio of the sounds in this folder, and reference those files
    #[arg(long, value_name = "FOLDER")]
    sounds: Option<PathBuf>,
    /// Leave out what changes in daily use: forwards, do-not-disturb, night switches, logins, bans
    #[arg(long)]
    omit_live_state: bool,
    /// Read the data folder of this host's stopped node, such as one that has diverged
    #[arg(long)]
    offline: bool,
    /// The data folder for --offline, if it is not the configured one
    #[arg(long, value_name = "DIR", requires = "offline")]
    data_dir: Option<String>,
}

pub(in crate::cli) fn extend(root: Command) -> Command {
    let command = ConfigCommand::augment_subcommands(Command::new("config"))
        .about("Export, compare and apply the whole configuration as one YAML file")
        .subcommand_required(true)
        .arg_required_else_help(true);
    root.subcommand(command)
}

pub(in crate::cli) fn select(matches: &ArgMatches) -> Option<ConfigCommand> {
    subcommand(matches, "config")
}

pub(in crate::cli) async fn execute(call: &Invocation<'_>, command: ConfigCommand) -> Outcome {
    let intent = call.intent;
    match command {
        ConfigCommand::Schema => emit(&format!("{:#}", configuration::schema())),
        ConfigCommand::Export(args) if args.offline => {
            let flags = ConfigFlags::from_pairs(args.data_dir.as_deref().map(|folder| ("data_dir", folder)));
            let data_dir = call.config(&flags)?.data_dir;
            owner::act_as_owner(&data_dir)?;
            let read = async |audio: &str| {
                let wav = AudioStore::sounds(&data_dir).path(audio).and_then(std::fs::read);
                wav.map_err(|error| Failure::failed(format!("the audio {audio} is not in this data folder: {error}")))
            };
            export(read_stopped(&data_dir, args.with_secrets)?, &args, intent, read).await
        }
        ConfigCommand::Export(args) => {
            let client = call.client().await?;
            let state = State::read(&client, args.with_secrets).await?;
            export(state, &args, intent, async |audio| {
                sounds::download(&client, audio).await
            })
            .await
        }
        ConfigCommand::Apply(args) => apply(&call.client().await?, &args, intent, false).await.map(drop),
        ConfigCommand::Diff(args) => match apply(
            &call.client().await?,
            &args,
            Intent {
                dry_run: true,
                ..intent
            },
            true,
        )
        .await?
        {
            0 => Ok(()),
            _ => Err(Failure::new(Exit::Drift, "")),
        },
    }
}

/// Returns the number of changes.
async fn apply(client: &Client, args: &FileArgs, intent: Intent, only_compares: bool) -> Outcome<usize> {
    let plan = configuration::plan(client, &args.file, args.prune, only_compares).await?;
    import::accepted(&plan, &args.file, "nothing was changed")?;
    say(&plan.notes);
    let differences = Vec::from_iter(plan.differences());
    let (count, listing) = (differences.len(), listing(&differences));
    let deletions = Vec::from_iter(differences.iter().filter(|change| change.kind == "deleted"));
    match intent.output {
        Output::Table => emit(&listing)?,
        Output::Json => deletions
            .iter()
            .for_each(|change| talk!("to delete: {}", change.object)),
    }
    if !deletions.is_empty() {
        intent.confirm(&format!("Delete {} object(s)?", deletions.len()))?;
    }
    let mut revision = None;
    if !intent.dry_run && count > 0 {
        revision = import::apply(client, &plan, 2).await?;
        record::warn(client, "", "").await;
    }
    let changes = Vec::from_iter(differences.into_iter().map(ChangeView::from));
    let data = json!({"dry_run": intent.dry_run, "changes": changes, "revision": revision});
    if revision.is_some() || intent.output == Output::Json {
        print(
            intent.output,
            &Rendered {
                text: "applied".to_owned(),
                data,
            },
        )?;
    }
    Ok(count)
}

async fn export(
    mut state: State,
    args: &ExportArgs,
    intent: Intent,
    read: impl AsyncFn(&str) -> Outcome<Vec<u8>>,
) -> Outcome {
    if let Some(folder) = &args.sounds {
        for (name, audio) in state
            .reference_sounds(&from_output(folder))
            .into_iter()
            .filter(|_| !intent.dry_run)
        {
            let (wav, path) = (read(&audio).await?, folder.join(name));
            let saved = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(&path, wav));
            saved.map_err(|error| Failure::failed(format!("{}: {error}", path.display())))?;
        }
    }
    if args.with_secrets {
        talk!("the output contains secrets in clear text: keep it private");
    }
    let exported = state.export(args.omit_live_state);
    print(
        intent.output,
        &Rendered {
            text: exported.yaml,
            data: exported.json,
        },
    )
}

/// The path of `folder` from the file to which stdout is redirected, because a file's paths are relative to itself.
fn from_output(folder: &Path) -> PathBuf {
    let output = std::fs::read_link("/proc/self/fd/1").ok().filter(|file| file.is_file());
    match (output.as_deref().and_then(Path::parent), std::path::absolute(folder)) {
        (Some(base), _) if std::env::current_dir().is_ok_and(|here| here == base) => folder.to_owned(),
        (Some(base), Ok(whole)) if folder.is_relative() => whole.strip_prefix(base).unwrap_or(&whole).to_owned(),
        _ => folder.to_owned(),
    }
}

/// Reads every section from the data folder of a stopped node.
fn read_stopped(data_dir: &Path, with_secrets: bool) -> Outcome<State> {
    let snapshot = fed_raft::read_stopped(&cluster_dir(data_dir)).map_err(|error| start_failure(&error))?;
    let key = Vault::open(data_dir).map_err(Failure::failed)?.key();
    let reader = Reader {
        view: MapView::new(&snapshot).with_key(key.as_deref()),
        freshness: pb::Freshness::default(),
        with_credentials: with_secrets,
    };
    let nodes = reader.nodes().map_err(Failure::failed)?.nodes;
    let nodes = Vec::from_iter(nodes.into_iter().filter_map(|record| record.node));
    let built_in = (
        reader.settings().map_err(Failure::failed)?.settings,
        reader.users(None, usize::MAX).map_err(Failure::failed)?.users,
        reader.devices(None, usize::MAX).map_err(Failure::failed)?.devices,
    );
    State::of(&nodes, built_in, |schema| {
        reader.records(schema, "", usize::MAX).map_err(Failure::failed)
    })
}
