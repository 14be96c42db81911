//! Parses the command line.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{ArgMatches, Command};

use super::help;
use super::table::syntax;

/// The parser for every command, with aliases and help.
#[must_use]
pub fn command() -> Command {
    help::decorate(syntax(|_| true))
}

/// Parses like [`command`], but builds that parser only for help, aliases and errors: it costs more than most commands.
pub(super) fn parse_arguments(arguments: &[OsString]) -> Result<ArgMatches, clap::Error> {
    match minimal(arguments).try_get_matches_from(arguments) {
        Err(error) if error.kind() != ErrorKind::DisplayVersion => command().try_get_matches_from(arguments),
        parsed => parsed,
    }
}

/// A parser without help layout and aliases, and without the record kinds that `arguments` do not name.
pub(super) fn minimal(arguments: &[OsString]) -> Command {
    syntax(|kind| arguments.iter().any(|argument| argument == kind))
}
