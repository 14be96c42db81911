//! The commands, one file each by the object they are about.

pub(super) mod addresses;
pub(super) mod adopt;
pub(crate) mod asterisk_config;
mod audit;
pub(crate) mod backup;
pub(crate) mod call;
pub(super) mod capacity;
mod check;
pub(super) mod check_calls;
pub(super) mod check_phone;
pub(super) mod configuration;
mod debug;
pub mod dev;
mod device;
pub mod doctor;
mod drift;
mod edit;
mod events;
mod explain;
pub(super) mod floating;
pub(super) mod health;
mod import;
pub(crate) mod init;
mod invitation;
pub(super) mod job;
mod logs;
pub(super) mod migration;
mod node;
pub(super) mod phone;
mod plan;
pub(super) mod record;
pub(crate) mod recording;
pub mod recover;
pub(crate) mod room;
pub mod roster;
mod route;
mod setting;
pub(super) mod setup;
pub(super) mod sound;
pub(super) mod sql;
mod status;
mod token;
mod top;
mod user;
pub(super) mod version;
pub(super) mod voicemail;
mod watch;
pub(super) mod web;

pub(super) use audit::Noted;
pub(super) use token::Ttl;

use fed_node_admin::client::Client;
use fed_node_admin::client::access::Access;
use fed_node_base::config::{self, Config, ConfigFlags, Secret};
use fed_node_base::datadir::{owner, temporary};
use fed_node_base::{Exit, Failure, Outcome};
use fed_node_daemon::run;

use super::args::{CheckCommand, Cli, Command, DebugCommand, Output};
use super::change::Intent;
use super::output::emit;
use backup::{BackupArgs, BackupCommand};

/// Does what was asked.
///
/// # Errors
/// What went wrong, with the exit code.
pub async fn dispatch(cli: Cli) -> Outcome {
    let output = cli.output;
    let intent = Intent {
        output,
        dry_run: cli.dry_run,
        yes: cli.yes,
    };
    let config = |flags: &ConfigFlags| {
        config::load(cli.config.as_deref(), flags).map_err(|errors| Failure::of(Exit::Usage, &errors))
    };
    // What makes or repairs a data folder leaves its owner able to use it.
    let owned = |flags: &ConfigFlags| {
        let config = config(flags)?;
        owner::act_as_owner(&config.data_dir)?;
        Ok::<_, Failure>(config)
    };
    if matches!(cli.command, Command::Init(_) | Command::Backup(_)) {
        temporary::clear_when_interrupted()?;
    }
    match cli.command {
        Command::Generate(_) | Command::Check(CheckCommand::Perf(_)) if intent.dry_run => Err(Failure::usage(
            "this command must write files and does not change the federation: omit --dry-run",
        )),
        Command::Generate(args) => super::reference::generate(&args),
        Command::ExampleConfig if output == Output::Json => Err(Failure::usage(
            "this command prints TOML: omit `-o json` (`fed-node generate reference` also lists the keys)",
        )),
        Command::ExampleConfig => emit(config::example().trim_end()),
        Command::Init(args) if intent.dry_run => {
            fed_node_base::records::settings::check_realm(&args.realm).map_err(Failure::usage)?;
            init::would_make(&config(&args.flags)?, "a new federation, with its first node,", output)
        }
        Command::Join(args) if intent.dry_run => {
            init::check_invitation(&config(&args.flags)?, &args.with)?;
            let what = "a new node, with an id from the federation,";
            init::would_make(&config(&args.flags)?, what, output)
        }
        Command::Init(args) => init::init(&owned(&args.flags)?, &args.realm, output),
        Command::Join(args) => init::join(&owned(&args.flags)?, &args.with, output).await,
        Command::Run(_) | Command::Dev(_) if intent.dry_run => Err(Failure::usage(
            "this command runs a server and has no dry run: omit --dry-run",
        )),
        Command::Run(args) => {
            let config = config(&args.flags)?;
            owner::refuse_root(&config.data_dir)?;
            fed_node_daemon::server::http::api::jobs::enable(cli.config.as_deref(), &args.flags);
            run::run(config).await
        }
        Command::Recover(args) => recover::recover(&owned(&args.flags)?, intent),
        Command::AsteriskConfig(args) => {
            asterisk_config::run(&config(&args.flags)?, args, Default::default(), intent).await
        }
        Command::Dev(args) => dev::dev(&args).await,
        Command::Explain(args) => explain::explain(&args, output),
        Command::Doctor(args) => doctor::command(cli.config.as_deref(), &args.flags, &cli.access, output).await,
        Command::Debug(DebugCommand::Bundle(args)) => {
            debug::bundle(cli.config.as_deref(), &cli.access, &args, intent).await
        }
        Command::Backup(BackupCommand::Restore(args)) => {
            backup::restore_command(backup::Purpose::Production, &config(&args.flags)?, &args, intent)
        }
        Command::Backup(BackupCommand::Create(args)) => {
            let config = config(&ConfigFlags::default())?;
            let key = backup::key_of(args.key_file.as_deref(), config.backup.key_file.as_deref(), true)?;
            let client = connect(&cli.access, Ok(config)).await?;
            backup::create(&client, &args.file, &key, intent).await
        }
        Command::Backup(BackupCommand::Verify(args)) => {
            backup::verify(&args.file, &opening_key(&args, config)?, output)
        }
        Command::Backup(BackupCommand::Inspect(args)) => {
            backup::inspect(&args.file, &opening_key(&args, config)?, output)
        }
        asking => {
            let client = connect(&cli.access, config(&ConfigFlags::default())).await?;
            ask(client, asking, intent).await
        }
    }
}

/// The node named, or the one of the configuration. Whoever names one needs no configuration, but for what is in its data folder.
pub(super) async fn connect(access: &Access, config: Outcome<Config>) -> Outcome<Client> {
    match (config, &access.server) {
        (Err(failure), None) => Err(failure),
        (config, _) => access.client(config.ok().as_ref()).await,
    }
}

/// The key of a backup that is there. The configuration is read only when no file was named.
fn opening_key(args: &BackupArgs, config: impl FnOnce(&ConfigFlags) -> Outcome<Config>) -> Outcome<Secret> {
    let configured = match &args.key_file {
        Some(_) => None,
        None => config(&ConfigFlags::default())?.backup.key_file,
    };
    backup::key_of(args.key_file.as_deref(), configured.as_deref(), false)
}

/// The commands that ask a running node.
async fn ask(client: Client, command: Command, intent: Intent) -> Outcome {
    use super::args::{TokenCommand, UserCommand};
    let output = intent.output;
    match command {
        Command::Status => status::status(&client, output).await,
        Command::User(UserCommand::Import(args)) => roster::import(&client, &args, intent).await,
        Command::User(UserCommand::Export) => roster::export(&client, output).await,
        Command::User(command) => user::user(&client, command, intent).await,
        Command::Device(command) => device::device(&client, command, intent).await,
        Command::Where { who } => user::whereabouts(&client, &who, output).await,
        Command::Token(TokenCommand::Join { ttl }) => invitation::join(&client, ttl.0, intent).await,
        Command::Node(command) => node::node(&client, command, intent).await,
        Command::Leave(args) => node::leave(&client, &args, intent).await,
        Command::Plan(command) => plan::plan(&client, command, output).await,
        Command::Apply { plan } => plan::apply(&client, plan, intent).await,
        Command::Route(args) => route::route(&client, args, output).await,
        Command::Watch(args) => watch::watch(&client, &args, output).await,
        Command::Drift(args) => drift::drift(&client, &args, output).await,
        Command::Check(command) => check::check(&client, &command, output).await,
        Command::Events(args) => events::events(&client, &args, output).await,
        Command::Logs(args) => logs::logs(&client, &args, output).await,
        Command::Setting(command) => setting::setting(&client, command, intent).await,
        Command::Token(command) => token::token(&client, command, intent).await,
        Command::Audit(command) => audit::audit(&client, command, output).await,
        Command::Top(args) => top::top(&client, &args, output).await,
        Command::ExampleConfig
        | Command::Generate(_)
        | Command::Explain(_)
        | Command::Doctor(_)
        | Command::Debug(_)
        | Command::Init(_)
        | Command::Join(_)
        | Command::Recover(_)
        | Command::Run(_)
        | Command::AsteriskConfig(_)
        | Command::Backup(_)
        | Command::Dev(_) => unreachable!("dispatched before a node is asked"),
    }
}
