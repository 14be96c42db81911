//! The table of commands. The released enum [`Cli`] cannot grow, so each newer command or flag is a module that extends
//! its syntax, and selects the invocations that it runs.

use std::path::PathBuf;

use clap::{ArgMatches, Command, CommandFactory, FromArgMatches, Subcommand};
use fed_core::kinds::Schema;
use fed_node_admin::client::Client;
use fed_node_base::config::{self, Config, ConfigFlags};
use fed_node_base::{Exit, Failure, Outcome};

use super::commands::{self, connect, dispatch, record};
use super::{Cli, Intent, Output};

/// Each module has `extend` and `select`, and then `run` with a client or `execute` with the [`Invocation`].
macro_rules! table {
    (at_node: $($at_node:ident),*; others: $($other:ident),*;) => {
        fn extend(mut root: Command) -> Command {
            $(root = commands::$at_node::extend(root);)*
            $(root = commands::$other::extend(root);)*
            root
        }

        async fn run(call: &Invocation<'_>) -> Option<Outcome> {
            $(if let Some(args) = commands::$at_node::select(call.matches) {
                return Some(async { commands::$at_node::run(&call.client().await?, args, call.intent).await }.await);
            })*
            $(if let Some(args) = commands::$other::select(call.matches) {
                return Some(commands::$other::execute(call, args).await);
            })*
            None
        }
    };
}

table! {
    at_node: adopt, call, check_calls, check_phone, voicemail, phone, sound, room, recording, migration, web, sql, health;
    others: addresses, asterisk_config, backup, capacity, configuration, doctor, floating, init, job, roster, setup, version;
}

/// Every command. A record kind that is not `needed` gets only its name, which [`execute`] may look up.
pub(super) fn syntax(needed: impl Fn(&str) -> bool) -> Command {
    let kind = |schema: &'static Schema| match needed(schema.name) {
        true => record::command(schema),
        false => Command::new(schema.name),
    };
    extend(Cli::command().subcommands(fed_core::kinds::all().iter().map(kind)))
}

/// Runs the command that [`command`](super::command) parsed.
///
/// # Errors
/// The command's failure, with its exit code.
pub async fn execute(matches: &ArgMatches) -> Outcome {
    let output = matches.get_one("output").copied().unwrap_or(Output::Table);
    let (dry_run, yes) = (matches.get_flag("dry_run"), matches.get_flag("yes"));
    let call = Invocation {
        matches,
        intent: Intent { output, dry_run, yes },
    };
    if let Some(outcome) = run(&call).await {
        return outcome;
    }
    match record::select(matches) {
        Some(args) => record::run(&call.client().await?, args, call.intent).await,
        None => dispatch(arguments(matches)?).await,
    }
}

/// A parsed command line.
pub(super) struct Invocation<'a> {
    pub(super) matches: &'a ArgMatches,
    pub(super) intent: Intent,
}

impl Invocation<'_> {
    /// Connects to the node that the global options select.
    pub(super) async fn client(&self) -> Outcome<Client> {
        connect(&arguments(self.matches)?, self.config(&ConfigFlags::default())).await
    }

    pub(super) fn config(&self, flags: &ConfigFlags) -> Outcome<Config> {
        let file = self.matches.get_one("config").map(PathBuf::as_path);
        config::load(file, flags).map_err(|errors| Failure::of(Exit::Usage, &errors))
    }
}

/// Changes the command that these words name, and keeps its place in the help.
pub(super) fn extend_at(command: Command, words: &[&str], extend: impl Fn(Command) -> Command + Copy) -> Command {
    match words {
        [] => extend(command),
        [word, rest @ ..] => command.mut_subcommands(|own| {
            if own.get_name() == *word {
                extend_at(own, rest, extend)
            } else {
                own
            }
        }),
    }
}

/// The arguments of the command that these words name, if it was invoked.
pub(super) fn below<'m>(matches: &'m ArgMatches, words: &[&str]) -> Option<&'m ArgMatches> {
    words
        .iter()
        .try_fold(matches, |matches, word| matches.subcommand_matches(word))
}

/// The verb of `noun`, if one of `T` was invoked.
pub(super) fn subcommand<T: Subcommand>(matches: &ArgMatches, noun: &str) -> Option<T> {
    T::from_arg_matches(matches.subcommand_matches(noun)?).ok()
}

pub(super) fn arguments<T: FromArgMatches>(matches: &ArgMatches) -> Outcome<T> {
    T::from_arg_matches(matches).map_err(Failure::usage)
}
