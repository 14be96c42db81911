//! `asterisk-config`: prints or installs the stanzas that an existing Asterisk needs.

mod refresh;

use std::net::SocketAddr;
use std::path::Path;

use clap::{Arg, ArgAction};
use fed_ari::classic::Drivers;
use fed_ari::stanzas::{ami_address, http_warning};
use fed_node_base::config::{Config, RedirectTransport};
use fed_node_base::install::realtime::{self, Provisioning};
use fed_node_base::install::{
    Installed, Plan, TlsFolder, additions, drivers, events, freepbx, has_transport, modules, options, plan_removal,
    redirect_transport, second_node, sounds, standby, written_by_ami,
};
use fed_node_base::{Exit, Failure, Outcome, talk};
use serde::Serialize;

use crate::cli::{AsteriskConfigArgs, Intent, Output, Show, emit, print, table};

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &["asterisk-config"], |command| {
        command
            .arg(
                Arg::new("remove")
                    .long("remove")
                    .action(ArgAction::SetTrue)
                    .conflicts_with("write")
                    .help_heading(None::<&str>)
                    .help("Remove the installed blocks; backs up each changed file"),
            )
            .arg(
                Arg::new("refresh")
                    .long("refresh")
                    .action(ArgAction::SetTrue)
                    .conflicts_with_all(["write", "remove", "provisioning", "standby", "events", "drivers", "ask"])
                    .help_heading(None::<&str>)
                    .help("Update the installed blocks to this release and reload them; never restarts Asterisk"),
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
                Arg::new("events")
                    .long("events")
                    .value_name("WHICH")
                    .value_parser(["all", "used"])
                    .conflicts_with("remove")
                    .help_heading(None::<&str>)
                    .help("Events that Asterisk raises; used: only for fed-node [default: as installed, or all]"),
            )
            .arg(
                Arg::new("drivers")
                    .long("drivers")
                    .value_name("LIST")
                    .value_parser(str::parse::<fed_ari::classic::Drivers>)
                    .conflicts_with("remove")
                    .help_heading(None::<&str>)
                    .help("Channel drivers, out of pjsip,sip,iax2 [default: as installed, or pjsip]"),
            )
    })
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<&clap::ArgMatches> {
    table::below(matches, &["asterisk-config"])
}

pub(in crate::cli) async fn execute(call: &table::Invocation<'_>, own: &clap::ArgMatches) -> Outcome {
    let config = call.config(&table::arguments(own)?)?;
    if own.get_flag("remove") {
        return remove(&config, call.intent);
    }
    if own.get_flag("refresh") {
        let args: AsteriskConfigArgs = table::arguments(own)?;
        return refresh::run(&config, args.asterisk_version, call.intent).await;
    }
    let choices = fed_node_base::install::options::Request {
        provisioning: own.get_one("provisioning").copied(),
        drivers: own.get_one("drivers").copied(),
        standby: own.get_one::<String>("standby").map(|state| state == "on"),
        reduces_events: own.get_one::<String>("events").map(|which| which == "used"),
        ..Default::default()
    };
    run(&config, table::arguments(own)?, choices, call.intent).await
}

/// `asterisk-config`
///
/// # Errors
/// What stands in the way, with the file and the remedy; none of Asterisk's files has been changed then.
pub async fn command(config: &Config, args: &AsteriskConfigArgs, output: Output) -> Outcome {
    install(config, args, options::Request::default(), output).await
}

/// As [`command`], with the global options, and the `choices` of the flags that `args` cannot hold.
pub(crate) async fn run(
    config: &Config,
    mut args: AsteriskConfigArgs,
    choices: options::Request,
    intent: Intent,
) -> Outcome {
    let is_dry_run = args.write && intent.dry_run;
    args.write &= !intent.dry_run;
    install(config, &args, choices, intent.output).await?;
    if is_dry_run {
        talk!("nothing was changed (--dry-run)");
    }
    Ok(())
}

async fn install(config: &Config, args: &AsteriskConfigArgs, choices: options::Request, output: Output) -> Outcome {
    let request = options::Request {
        write: args.write,
        version: args.asterisk_version,
        asking: args.ask.map(Into::into),
        ..choices
    };
    let options = options::options(config, &request).await?;
    let folder = &config.asterisk.config_dir;
    let plan = options.plan(folder).map_err(|error| Failure::of(Exit::Usage, &error))?;
    talk!("{}", options.asking_because);
    if request.reduces_events.is_none() && !options.reduces_events && events::are_reduced(folder) {
        talk!("AMI or ARI has another user now, so all events are switched on again");
    }
    if options.drivers.has_pjsip() {
        if has_transport(config) == Ok(false) {
            talk!("{NO_TRANSPORT}");
        }
        talk!("{}", transport_because(config));
        if freepbx::manages(folder) && redirect_transport(config).0 != RedirectTransport::Tcp {
            talk!("{}", freepbx::TRANSPORTS);
        }
        if let Some(warning) = plan
            .read("http.conf")
            .and_then(|file| http_warning(&options.stanzas, file))
        {
            talk!("{warning}");
        }
    }
    if !args.write {
        warn_of_modules(folder, options.drivers);
        return if output == Output::Json {
            print(output, &Shown(plan.shown()))
        } else {
            emit(shown(&plan).trim_end())
        };
    }
    second_node::refuse(config, &plan, &options.stanzas).await?;
    let failed = |error| Failure::of(Exit::Failed, &error);
    match options.standby.as_ref().map(|_| standby::create(config)) {
        Some(Err(error)) if request.standby.is_none() && !standby::is_installed(folder) => {
            talk!("warning: the standby configuration stays off: {error}");
            let standby = Some(false);
            return Box::pin(install(config, args, options::Request { standby, ..request }, output)).await;
        }
        created => created.transpose().map(drop).map_err(failed)?,
    }
    print(output, &write(config, &options, plan)?)
}

/// Carries out the plan, and prepares the files and folders that its stanzas name.
fn write(config: &Config, options: &options::Options, plan: Plan) -> Outcome<Report> {
    let failed = |error| Failure::of(Exit::Failed, &error);
    let ami = plan.read("manager.conf").map(ami_address);
    let staged = plan.stage().map_err(failed)?;
    if let Some(path) = options.keep_password()? {
        talk!("generated an ARI password and saved it in {}", path.display());
    }
    if let Some(database) = &options.database {
        let is_new = !database.exists();
        realtime::create(config).map_err(failed)?;
        if is_new {
            talk!(
                "created {}; fed-node fills it, and Asterisk reads it after a restart",
                database.display()
            );
        }
    }
    let installed = staged.commit().map_err(failed)?;
    if options.standby.is_none() {
        warn_of_database(config, standby::delete(config));
    }
    record_drivers(
        config,
        Some(options.drivers)
            .filter(|drivers| *drivers != Drivers::default())
            .zip(ami),
    )?;
    if options.database.is_none() {
        warn_of_database(config, realtime::store(config).retire());
    }
    if let Err(error) = written_by_ami::prepare(config) {
        talk!("warning: this server cannot host queues or play hold music: {error}");
    }
    if let Err(error) = sounds::create(config) {
        talk!("warning: this server cannot play sounds: {error}");
    }
    if let Err(error) = TlsFolder::create(config) {
        talk!(
            "trunk encryption is unavailable: cannot create fed-tls in {}: {error}",
            config.asterisk.config_dir.display()
        );
    }
    warn_of_modules(&config.asterisk.config_dir, options.drivers);
    Ok(Report(installed))
}

/// `asterisk-config --remove`
pub(crate) fn remove(config: &Config, intent: Intent) -> Outcome {
    let folder = &config.asterisk.config_dir;
    let plan = plan_removal(folder).map_err(|error| Failure::of(Exit::Usage, &error))?;
    if plan.blocks().is_empty() {
        talk!("no file in {} has a block of fed-node", folder.display());
    }
    if additions::are_in_use(folder) {
        talk!("PJSIP is in use, so the transports that setup has added stay, and so does its noload of chan_sip");
    }
    if intent.dry_run {
        for path in plan.blocks().keys() {
            talk!("{}: the block would be removed", path.display());
        }
        talk!("nothing was changed (--dry-run)");
        return print(intent.output, &Report(Vec::new()));
    }
    let removed = plan.stage().and_then(|staged| staged.commit());
    let removed = removed.map_err(|error| Failure::of(Exit::Failed, &error))?;
    warn_of_database(config, realtime::store(config).delete());
    warn_of_database(config, standby::delete(config));
    // It holds only numbers, and no file includes it any longer.
    let _ = std::fs::remove_file(realtime::store(config).directory_file());
    if let Err(error) = sounds::delete(config) {
        talk!("warning: failed to remove Asterisk's copies of the sounds: {error}");
    }
    record_drivers(config, None)?;
    print(intent.output, &Report(removed))
}

fn record_drivers(config: &Config, record: Option<(Drivers, SocketAddr)>) -> Outcome {
    let failed = |error| Failure::failed(format!("{}: {error}", drivers::path(config).display()));
    if drivers::write(config, record).map_err(failed)? {
        talk!("the drivers have changed: restart fed-node as well");
    }
    Ok(())
}

fn warn_of_database(config: &Config, disposal: std::io::Result<()>) {
    if let Err(error) = disposal {
        let folder = realtime::folder(config);
        talk!(
            "warning: {}: {error}; it holds digests, so empty it after restarting Asterisk",
            folder.display()
        );
    }
}

fn warn_of_modules(folder: &Path, drivers: Drivers) {
    let mut missing = modules::not_loaded(folder);
    missing.retain(|module| drivers.may_need(module));
    if !missing.is_empty() {
        talk!(
            "warning: modules.conf does not load these modules, which fed-node needs: {}",
            missing.join(", ")
        );
    }
}

/// Which transports somebody has is theirs to choose: they say who reaches the server.
const NO_TRANSPORT: &str = "pjsip.conf has no transport, so no phone can register. For phones and other servers \
    over IPv4, add:\n\n    [transport-udp]\n    type=transport\n    protocol=udp\n    bind=0.0.0.0\n";

/// How the redirect server is reached, and what is missing where a dead one would be waited for.
fn transport_because(config: &Config) -> String {
    match redirect_transport(config) {
        (RedirectTransport::Tcp, why) => format!("Asterisk queries the redirect server over TCP: {why}"),
        (_, why) => format!(
            "Asterisk queries the redirect server over UDP: {why}. While fed-node is down, Dial(PJSIP/..) to a \
             device that is not registered here waits 32 s instead of 0.1 s. To use TCP, add to pjsip.conf:\n\n    \
             [transport-tcp]\n    type=transport\n    protocol=tcp\n    bind=0.0.0.0\n"
        ),
    }
}

fn shown(plan: &Plan) -> String {
    let mut text = String::new();
    for (path, block) in plan.blocks() {
        if block.is_empty() {
            text.push_str(&format!("; {}: nothing is missing\n\n", path.display()));
        } else {
            text.push_str(&format!("; ---- {} ----\n{}\n\n", path.display(), block.trim_end()));
        }
    }
    text
}

#[derive(Serialize)]
#[serde(transparent)]
struct Shown(std::collections::BTreeMap<&'static str, String>);

impl Show for Shown {
    fn text(&self) -> String {
        self.0.values().cloned().collect()
    }
}

#[derive(Serialize)]
#[serde(transparent)]
struct Report(Vec<Installed>);

impl Show for Report {
    fn text(&self) -> String {
        let mut lines = Vec::from_iter(self.0.iter().map(described));
        lines.extend(self.0.iter().filter_map(|file| file.warning.clone()));
        if self.0.iter().any(|file| file.changed && file.restart) {
            lines.push("restart Asterisk for it to take effect".to_owned());
        } else if let modules @ [_, ..] = self.reloads().as_slice() {
            lines.push(format!("apply with: {}", reload_commands(modules)));
        }
        lines.join("\n")
    }
}

pub(super) fn described(file: &Installed) -> String {
    match (file.changed, &file.backup) {
        (false, _) => format!("{}: unchanged", file.path),
        (true, Some(backup)) => format!("{}: written (backup: {backup})", file.path),
        (true, None) => format!("{}: created", file.path),
    }
}

/// One command for each module, because Asterisk runs only the last of several `-rx`.
fn reload_commands(modules: &[&str]) -> String {
    let command = |module| format!("asterisk -rx 'module reload {module}'");
    Vec::from_iter(modules.iter().map(command)).join("; ")
}

impl Report {
    /// The modules that read the changed files.
    fn reloads(&self) -> Vec<&str> {
        let changed = self.0.iter().filter(|file| file.changed);
        let mut modules = Vec::new();
        for module in changed.filter_map(|file| file.reload.as_deref()) {
            if !modules.contains(&module) {
                modules.push(module);
            }
        }
        modules
    }
}
