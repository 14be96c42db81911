//! The complete command line: the commands of [`Cli`], and those that its exhaustive public enum cannot hold.

use std::path::PathBuf;

use clap::{ArgMatches, Command, CommandFactory, FromArgMatches, Subcommand};
use fed_core::kinds::{Kind, Mailbox};

use super::commands::{connect, dispatch, health, record, version, voicemail};
use super::{Access, Cli, Client, Intent, Output, help};
use crate::base::{Exit, Failure, Outcome};
use crate::config::{self, ConfigFlags};

/// The parser for every command, with aliases and help.
#[must_use]
pub fn command() -> Command {
    let root = Cli::command()
        .subcommands(fed_core::kinds::all().iter().map(record::command))
        .mut_subcommand(Mailbox::NAME, voicemail::MessageCommand::augment_subcommands)
        .subcommand(Command::new("version").about("Print the version of this program"))
        .subcommand(health::command());
    help::decorate(root)
}

/// Runs the command that [`command`] parsed.
///
/// # Errors
/// The command's failure, with its exit code.
pub async fn execute(matches: &ArgMatches) -> Outcome {
    let output = matches.get_one("output").copied().unwrap_or(Output::Table);
    let (dry_run, yes) = (matches.get_flag("dry_run"), matches.get_flag("yes"));
    if let Some(command) = voicemail::parse(matches) {
        return voicemail::run(&client(matches).await?, command, Intent { output, dry_run, yes }).await;
    }
    if let Some(args) = record::parse(matches) {
        return record::record(&client(matches).await?, args, Intent { output, dry_run, yes }).await;
    }
    match matches.subcommand() {
        Some(("version", _)) => version::version(output),
        Some(("health", _)) => health::health(&client(matches).await?, output).await,
        _ => dispatch(Cli::from_arg_matches(matches).map_err(Failure::usage)?).await,
    }
}

/// Connects to the node that the global options select.
async fn client(matches: &ArgMatches) -> Outcome<Client> {
    let access = Access::from_arg_matches(matches).map_err(Failure::usage)?;
    let file = matches.get_one("config").map(PathBuf::as_path);
    let config = config::load(file, &ConfigFlags::default());
    connect(&access, config.map_err(|errors| Failure::of(Exit::Usage, &errors))).await
}
