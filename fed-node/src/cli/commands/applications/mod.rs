//! `voicemail import` and `queue import` for the files of Asterisk's own applications.
//!
//! [`mailboxes`] and [`queues`] translate a file to records, and [`plan`] compares those with the map. [`spool`] finds
//! the messages and greetings, and [`recordings`] uploads them. Asterisk's files are only read.

mod directory;
mod found;
mod import;
mod mailboxes;
mod plan;
mod queues;
mod recordings;
mod report;
mod spool;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use fed_core::ids::Number;
use fed_core::kinds::{Kind, Mailbox, Queue};

pub(super) use import::{Source, import};

/// The options that apply only to Asterisk's files.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Flags {
    update: bool,
    keep_going: bool,
    details: bool,
    spool: Option<PathBuf>,
    /// Names of queues, each with a number.
    numbers: Vec<(String, String)>,
}

impl Flags {
    /// The defaults, for a command that lacks these options.
    pub(super) fn of(matches: &ArgMatches) -> Self {
        let is_set = |id| matches!(matches.try_get_one::<bool>(id), Ok(Some(true)));
        let numbers = matches.try_get_many::<(String, String)>("number");
        Self {
            update: is_set("update"),
            keep_going: is_set("keep-going"),
            details: is_set("details"),
            spool: matches.try_get_one::<PathBuf>("spool").ok().flatten().cloned(),
            numbers: numbers.into_iter().flatten().flatten().cloned().collect(),
        }
    }
}

/// Extends the `import` of `voicemail` and `queue`, and returns any other command unchanged.
pub(crate) fn augment(command: Command) -> Command {
    let kind = command.get_name().to_owned();
    let (file, about, own) = if kind == Mailbox::NAME {
        let spool = Arg::new("spool")
            .long("spool")
            .value_name("FOLDER")
            .value_parser(value_parser!(PathBuf))
            .help("Folder of messages and greetings [default: `voicemail` in Asterisk's spool]");
        let about = "Import mailboxes from a CSV file, or from Asterisk's voicemail.conf with their messages";
        ("voicemail.conf", about, spool)
    } else if kind != Queue::NAME {
        return command;
    } else {
        let number = Arg::new("number")
            .long("number")
            .value_name("QUEUE=NUMBER")
            .value_parser(queue_number)
            .action(ArgAction::Append)
            .help("Number of a queue; repeat for several [default: from the extensions.conf beside FILE]");
        (
            "queues.conf",
            "Import queues from a CSV file or from Asterisk's queues.conf",
            number,
        )
    };
    let switch =
        |name: &'static str, help: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    command.mut_subcommands(|import| {
        if import.get_name() != "import" {
            return import;
        }
        import
            .about(about)
            .after_help(format!(
                "Example:\n  fed-node {kind} import /etc/asterisk/{file} --dry-run"
            ))
            .mut_arg("file", |arg| {
                arg.help(format!(
                    "CSV file as `export` prints it, or {file}; the options are for {file} only"
                ))
            })
            .arg(&own)
            .arg(switch("update", "Change existing records that have other values"))
            .arg(switch(
                "keep-going",
                "Skip invalid and conflicting entries, and import the others",
            ))
            .arg(switch(
                "details",
                "With --dry-run, list every field instead of a summary",
            ))
    })
}

fn queue_number(text: &str) -> Result<(String, String), String> {
    let (queue, number) = text.split_once('=').ok_or("write QUEUE=NUMBER, such as sales=600")?;
    Number::new(number).map_err(|why| why.to_string())?;
    Ok((queue.to_owned(), number.to_owned()))
}
