//! `floating-address install` prints or installs what this host needs for its floating addresses, and `rehearse` moves one.

mod keepalived;
mod rehearse;

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use fed_core::features::floating::FloatingAddress;
use fed_core::kinds::{Kind, Schema};
use fed_node_admin::client::reads::all_nodes;
use fed_node_admin::client::{Client, records};
use fed_node_base::config::{Config, ConfigFlags};
use fed_node_base::install;
use fed_node_base::install::floating::{self, Candidacy, File, Host, KEEPALIVED_FILE, SYSCTL_FILE, TRANSPORTS_FILE};
use fed_node_base::{Exit, Failure, Outcome};
use serde_json::json;

use super::setup::{host, steps};
use crate::cli::output::Rendered;
use crate::cli::{print, table};

#[derive(Debug, Subcommand)]
pub(crate) enum FloatingCommand {
    /// Set up keepalived, the sysctl and Asterisk's transports on this server; with --dry-run, print them
    #[command(after_help = "Example:\n  fed-node floating-address install")]
    Install(InstallArgs),
    /// Move an address to another candidate with its phones and calls, and report the times
    ///
    /// The address stays there; repeat the command to move it back. Exits with 9 if a phone or a call has not followed.
    #[command(after_help = "Example:\n  fed-node floating-address rehearse 192.0.2.10")]
    Rehearse {
        /// The floating address
        address: IpAddr,
    },
}

#[derive(Debug, Args)]
pub(crate) struct InstallArgs {
    /// The folder that holds `keepalived` and `sysctl.d`
    #[arg(long, value_name = "FOLDER", default_value = "/etc")]
    etc: PathBuf,
    /// Do not start or reload keepalived, as on a host without systemd
    #[arg(long)]
    no_start: bool,
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &[FloatingAddress::NAME], FloatingCommand::augment_subcommands)
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<FloatingCommand> {
    table::subcommand(matches, FloatingAddress::NAME)
}

pub(in crate::cli) async fn execute(call: &table::Invocation<'_>, command: FloatingCommand) -> Outcome {
    match command {
        FloatingCommand::Install(args) => install(call, args).await,
        FloatingCommand::Rehearse { address } => rehearse::run(&call.client().await?, address, call.intent).await,
    }
}

async fn install(call: &table::Invocation<'_>, args: InstallArgs) -> Outcome {
    let config = call.config(&ConfigFlags::default())?;
    let (own, candidacies) = candidacies(&call.client().await?, &config).await?;
    if candidacies.is_empty() {
        fed_node_base::talk!("this server is a candidate for no floating address, so its files are empty");
    }
    let asterisk_dir = &config.asterisk.config_dir;
    let here = Host {
        own,
        interfaces: &fed_ari::services::interfaces()?,
        pjsip: &install::parsed(asterisk_dir, "pjsip.conf").map_err(|error| Failure::of(Exit::Failed, &error))?,
        asterisk_dir,
        data_dir: &config.data_dir,
        etc: &args.etc,
    };
    let files = floating::files(&here, &candidacies).map_err(refused)?;
    let data = json!({
        "addresses": Vec::from_iter(candidacies.iter().map(|one| one.address)),
        "files": serde_json::Map::from_iter(files.iter().map(|file| (file.path.display().to_string(), json!(file.text)))),
        "dry_run": call.intent.dry_run,
    });
    if call.intent.dry_run {
        let listed = files
            .iter()
            .map(|file| format!("==> {} <==\n{}\n", file.path.display(), file.text));
        let text = String::from_iter(listed) + "nothing was changed (--dry-run)";
        return print(call.intent.output, &Rendered { text, data });
    }
    let (main, uses_keepalived) = (
        args.etc.join("keepalived/keepalived.conf"),
        files.iter().any(|file| file.path.ends_with(KEEPALIVED_FILE)),
    );
    if uses_keepalived && !args.no_start && host::systemd_version().is_none() {
        return Err(refused("this host has no systemd: use --no-start".to_owned()));
    }
    let new_main = if uses_keepalived {
        keepalived::check(&main)?
    } else {
        None
    };
    write(asterisk_dir, &files)?;
    if let Some(text) = new_main {
        keepalived::write_main(&main, &text)?;
    }
    load_transports(&config, &candidacies).await?;
    let text = match (uses_keepalived, args.no_start) {
        (true, true) => "installed; now start or reload keepalived",
        (true, false) => keepalived::start().map(|()| "installed and started; check it with `fed-node doctor`")?,
        (false, _) => "installed; check it with `fed-node doctor`",
    };
    let text = text.to_owned();
    print(call.intent.output, &Rendered { text, data })
}

fn refused(why: String) -> Failure {
    Failure::new(Exit::Refused, format!("{why}; nothing was changed"))
}

/// This server's own address, and the floating ones for which it is a candidate.
async fn candidacies(client: &Client, config: &Config) -> Outcome<(IpAddr, Vec<Candidacy>)> {
    let nodes = Vec::from_iter(all_nodes(client).await?.into_iter().filter_map(|record| record.node));
    let own_address = |name: &str| {
        let node = nodes.iter().find(|node| node.name == name);
        let address = node.and_then(|node| node.sip_address.parse::<SocketAddr>().ok());
        address
            .map(|address| address.ip())
            .ok_or_else(|| refused(format!("node {name} has no IP address in sip.advertise")))
    };
    let (name, mut all) = (config.node.name.clone(), Vec::new());
    for stored in records::list(client, Schema::of::<FloatingAddress>(), false).await? {
        let (address, record) = (FloatingAddress::address(&stored.id), stored.typed::<FloatingAddress>()?);
        if let Some((address, rank)) = address.zip(record.candidate.iter().position(|own| *own == name)) {
            let others = record
                .candidate
                .iter()
                .filter(|other| **other != name && !record.external);
            let peers = others.map(|other| own_address(other)).collect::<Outcome<_>>()?;
            all.push(Candidacy {
                address,
                record,
                rank,
                peers,
            });
        }
    }
    Ok((own_address(&name)?, all))
}

fn write(asterisk_dir: &Path, files: &[File]) -> Outcome {
    let failed = |error| Failure::of(Exit::Failed, &error);
    let text_of = |name| {
        let file = files.iter().find(|file| file.path.ends_with(name));
        file.map_or("", |file| &file.text)
    };
    // Asterisk's account may own its folder, so that file is staged like the stanzas.
    let plan = install::plan_floating(asterisk_dir, text_of(TRANSPORTS_FILE)).map_err(failed)?;
    let staged = plan.stage().map_err(failed)?;
    // A container may forbid this, so it comes before any file.
    for setting in text_of(SYSCTL_FILE).lines().filter(|line| !line.starts_with('#')) {
        host::run("sysctl", &["--write", &setting.replace(' ', "")])?;
    }
    staged.commit().map_err(failed)?;
    let mut others = files.iter().filter(|file| !file.path.ends_with(TRANSPORTS_FILE));
    others.try_for_each(|file| steps::write(&file.path, file.text.as_bytes(), file.mode, None))
}

/// keepalived gives an address up where Asterisk does not listen on it.
async fn load_transports(config: &Config, candidacies: &[Candidacy]) -> Outcome {
    let ari = fed_ari::client::AriClient::new(config.asterisk.ari()).map_err(Failure::failed)?;
    let reloaded = fed_ari::services::reload_module(&ari, "res_pjsip.so").await;
    reloaded.map_err(Failure::failed)?;
    for Candidacy { address, record, .. } in candidacies {
        for (port, sockets) in [(record.port, "-Hlun"), (record.tls_port, "-Hltn")] {
            let socket = SocketAddr::new(*address, port.try_into().unwrap_or_default()).to_string();
            if port != 0 && host::run("ss", &[sockets, "src", &socket])?.trim().is_empty() {
                return Err(Failure::failed(format!(
                    "Asterisk does not listen on {socket}, and keepalived was not reloaded: a changed port needs a \
                     restart of Asterisk; then repeat this command"
                )));
            }
        }
    }
    Ok(())
}
