//! Parses the command line.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command};

use super::help;
use super::table::syntax;

const MOST_SUGGESTIONS: usize = 3;

/// The parser for every command, with aliases and help.
#[must_use]
pub fn command() -> Command {
    help::decorate(syntax(|_| true))
}

/// Parses like [`command`], but builds that parser only for help, aliases and errors: it costs more than most commands.
pub(super) fn parse_arguments(arguments: &[OsString]) -> Result<ArgMatches, clap::Error> {
    match minimal(arguments).try_get_matches_from(arguments) {
        Err(error) if error.kind() != ErrorKind::DisplayVersion => {
            let mut root = command();
            let parsed = root.try_get_matches_from_mut(arguments);
            parsed.map_err(|error| suggest_noun(error, &root))
        }
        parsed => parsed,
    }
}

/// Suggests `backup restore` for `restore`. By spelling alone it would be `recover`, which forces a federation of one.
fn suggest_noun(mut error: clap::Error, root: &Command) -> clap::Error {
    if let Some(ContextValue::String(verb)) = error.get(ContextKind::InvalidSubcommand) {
        let has_verb = |noun: &&Command| noun.get_name() != "help" && noun.find_subcommand(verb).is_some();
        let nouns = root.get_subcommands().filter(has_verb);
        let found = Vec::from_iter(nouns.map(|noun| format!("{} {verb}", noun.get_name())));
        if (1..=MOST_SUGGESTIONS).contains(&found.len()) {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(found));
        }
    }
    error
}

/// A parser without help layout and aliases, and without the record kinds that `arguments` do not name.
pub(super) fn minimal(arguments: &[OsString]) -> Command {
    syntax(|kind| arguments.iter().any(|argument| argument == kind))
}
