//! The complete command line: the commands of [`Cli`], and those that its exhaustive public enum cannot hold.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, CommandFactory, FromArgMatches, Subcommand};
use fed_core::features::phone::Phone;
use fed_core::kinds::{Kind, Mailbox, Room, Schema, Sound};
use fed_node_admin::client::Client;
use fed_node_admin::client::access::Access;
use fed_node_base::config::{self, Config, ConfigFlags};
use fed_node_base::install::realtime::Provisioning;
use fed_node_base::{Exit, Failure, Outcome};

use super::commands::capacity;
use super::commands::migration::{self, DrainCommand, MoveCommand};
use super::commands::roster::{self, ExportFlags, ImportFlags};
use super::commands::{
    addresses, applications, asterisk_config, backup, configuration, connect, dispatch, health, phone, record,
    recording, room, sound, sql, version, voicemail, web,
};
use super::{Cli, Intent, Output, help};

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

/// Every command. A record kind that is not `needed` gets only its name, which [`execute`] may look up.
fn syntax(needed: impl Fn(&str) -> bool) -> Command {
    let kind = |schema: &'static Schema| {
        if needed(schema.name) {
            applications::augment(record::command(schema))
        } else {
            Command::new(schema.name)
        }
    };
    Cli::command()
        .mut_subcommands(add_flags)
        .subcommand(capacity::command())
        .subcommands(fed_core::kinds::all().iter().map(kind))
        .mut_subcommand(Mailbox::NAME, voicemail::MessageCommand::augment_subcommands)
        .mut_subcommand(Phone::NAME, phone::augment)
        .mut_subcommand(Sound::NAME, sound::augment)
        .mut_subcommand(Room::NAME, room::RoomCommand::augment_subcommands)
        .subcommand(recording::command())
        .subcommand(configuration::command())
        .subcommand(web::command())
        .subcommand(sql::command())
        .subcommand(Command::new("version").about("Print the version of this program"))
        .subcommand(health::command())
}

/// Adds the flags that the public argument structs cannot hold.
fn add_flags(command: Command) -> Command {
    match command.get_name() {
        "user" => MoveCommand::augment_subcommands(command.mut_subcommands(add_flags)),
        "node" => addresses::AddressCommand::augment_subcommands(DrainCommand::augment_subcommands(command)),
        "backup" => command.mut_subcommands(add_flags),
        "restore" => command.arg(
            Arg::new("rehearsal")
                .long("rehearsal")
                .action(ArgAction::SetTrue)
                .help_heading(None::<&str>)
                .help("Test the backup: the new federation runs no trunks, sends no mail and schedules no backups"),
        ),
        "join" => command.arg(
            Arg::new("edge")
                .long("edge")
                .action(ArgAction::SetTrue)
                .help_heading(None::<&str>)
                .help("Join as an edge node, which holds only its own users and is not a cluster member"),
        ),
        "import" => ImportFlags::augment_args(command),
        "export" => ExportFlags::augment_args(command),
        "asterisk-config" => command
            .arg(
                Arg::new("remove")
                    .long("remove")
                    .action(ArgAction::SetTrue)
                    .conflicts_with("write")
                    .help_heading(None::<&str>)
                    .help("Remove the installed blocks; backs up each changed file"),
            )
            .arg(
                Arg::new("provisioning")
                    .long("provisioning")
                    .value_name("MODE")
                    .value_parser(clap::value_parser!(Provisioning))
                    .conflicts_with("remove")
                    .help_heading(None::<&str>)
                    .help("How Asterisk gets devices [default: as installed, or push]"),
            )
            .arg(
                Arg::new("standby")
                    .long("standby")
                    .value_name("STATE")
                    .value_parser(["on", "off"])
                    .conflicts_with("remove")
                    .help_heading(None::<&str>)
                    .help(
                        "Keep devices and trunks on disk, for a start without fed-node [default: as installed, or on]",
                    ),
            )
            .arg(
                Arg::new("drivers")
                    .long("drivers")
                    .value_name("LIST")
                    .value_parser(str::parse::<fed_ari::classic::Drivers>)
                    .conflicts_with("remove")
                    .help_heading(None::<&str>)
                    .help("Channel drivers, out of pjsip,sip,iax2 [default: as installed, or pjsip]"),
            ),
        _ => command,
    }
}

/// Runs the command that [`command`] parsed.
///
/// # Errors
/// The command's failure, with its exit code.
pub async fn execute(matches: &ArgMatches) -> Outcome {
    let output = matches.get_one("output").copied().unwrap_or(Output::Table);
    let (dry_run, yes) = (matches.get_flag("dry_run"), matches.get_flag("yes"));
    let intent = Intent { output, dry_run, yes };
    if let Some(command) = voicemail::parse(matches) {
        return voicemail::run(&client(matches).await?, command, intent).await;
    }
    if let Some(command) = room::parse(matches) {
        return room::run(&client(matches).await?, command, intent).await;
    }
    if let Some(command) = recording::parse(matches) {
        return recording::run(&client(matches).await?, command, intent).await;
    }
    if let Some(command) = phone::parse(matches) {
        return phone::run(&client(matches).await?, command, intent).await;
    }
    if let Some(command) = sound::parse(matches) {
        return sound::run(&client(matches).await?, command, intent).await;
    }
    if let Some(args) = addresses::parse(matches) {
        return addresses::run(&load(matches, &args.flags)?, &args, intent);
    }
    if let Some(command) = migration::parse(matches, "node") {
        return migration::drain(&client(matches).await?, command, intent).await;
    }
    if let Some(command) = migration::parse(matches, "user") {
        return migration::move_users(&client(matches).await?, command, intent).await;
    }
    if let Some(args) = record::parse(matches) {
        return record::record(&client(matches).await?, args, intent).await;
    }
    if let Some(("restore", own)) = matches.subcommand_matches("backup").and_then(ArgMatches::subcommand)
        && own.get_flag("rehearsal")
    {
        let args: backup::RestoreArgs = parse(own)?;
        fed_node_base::datadir::temporary::clear_when_interrupted()?;
        return backup::restore_command(backup::Purpose::Rehearsal, &load(matches, &args.flags)?, &args, intent);
    }
    match matches.subcommand_matches("user").and_then(ArgMatches::subcommand) {
        Some(("import", own)) => {
            let config = load(matches, &ConfigFlags::default()).ok();
            let asterisk = config.as_ref().map(|config| config.asterisk.config_dir.as_path());
            return roster::import_with(&client(matches).await?, &parse(own)?, &parse(own)?, asterisk, intent).await;
        }
        Some(("export", own)) => return roster::export_with(&client(matches).await?, &parse(own)?, output).await,
        _ => {}
    }
    match matches.subcommand() {
        Some(("join", own)) if own.get_flag("edge") => {
            let args: super::JoinArgs = parse(own)?;
            super::commands::init::join_edge(&load(matches, &args.flags)?, &args.with, intent).await
        }
        Some(("asterisk-config", own)) if own.get_flag("remove") => {
            asterisk_config::remove(&load(matches, &parse(own)?)?, intent)
        }
        Some(("asterisk-config", own)) => {
            let choices = fed_node_base::install::options::Request {
                provisioning: own.get_one("provisioning").copied(),
                drivers: own.get_one("drivers").copied(),
                standby: own.get_one::<String>("standby").map(|state| state == "on"),
                ..Default::default()
            };
            asterisk_config::run(&load(matches, &parse(own)?)?, parse(own)?, choices, intent).await
        }
        Some(("config", own)) => match parse(own)? {
            configuration::ConfigCommand::Schema => configuration::print_schema(),
            configuration::ConfigCommand::AtNode(configuration::NodeCommand::Export(args)) if args.offline => {
                let flags = ConfigFlags::from_pairs(args.data_dir.as_deref().map(|folder| ("data_dir", folder)));
                configuration::export_offline(&load(matches, &flags)?, &args, intent).await
            }
            configuration::ConfigCommand::AtNode(command) => {
                configuration::run(&client(matches).await?, command, intent).await
            }
        },
        Some(("web", own)) => web::web(&client(matches).await?, parse(own)?, intent).await,
        Some(("sql", own)) => sql::run(&client(matches).await?, parse(own)?, output).await,
        Some(("capacity", own)) => match own.subcommand() {
            Some((_, own)) => capacity::plan(&parse(own)?, output),
            None => capacity::capacity(&client(matches).await?, &parse(own)?, output).await,
        },
        Some(("version", _)) => version::version(output),
        Some(("health", _)) => health::health(&client(matches).await?, output).await,
        _ => dispatch(Cli::from_arg_matches(matches).map_err(Failure::usage)?).await,
    }
}

/// Connects to the node that the global options select.
async fn client(matches: &ArgMatches) -> Outcome<Client> {
    let access = Access::from_arg_matches(matches).map_err(Failure::usage)?;
    connect(&access, load(matches, &ConfigFlags::default())).await
}

fn load(matches: &ArgMatches, flags: &ConfigFlags) -> Outcome<Config> {
    let file = matches.get_one("config").map(PathBuf::as_path);
    config::load(file, flags).map_err(|errors| Failure::of(Exit::Usage, &errors))
}

fn parse<T: FromArgMatches>(matches: &ArgMatches) -> Outcome<T> {
    T::from_arg_matches(matches).map_err(Failure::usage)
}
