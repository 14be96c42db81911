//! `asterisk-config --refresh`: the unattended part of an upgrade, which the package and `setup` run.
//!
//! The previous stanzas keep working, so it writes nothing unless a reload applies all of it. Otherwise an unrelated
//! reload could later load a dialplan whose modules or sorcery mappings are missing.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use fed_ari::client::AsteriskVersion;
use fed_node_base::config::Config;
use fed_node_base::install::{options, release};
use fed_node_base::{Exit, Failure, Outcome, talk};

use super::{Report, described, reload_commands, write};
use crate::cli::commands::setup::asterisk::Asterisk;
use crate::cli::{Intent, Output, print};

pub(super) async fn run(config: &Config, version: Option<AsteriskVersion>, intent: Intent) -> Outcome {
    let folder = &config.asterisk.config_dir;
    let unchanged = |why: &str| {
        talk!("{why}");
        print_json(intent, &Report(Vec::new()))
    };
    if !config.asterisk.enabled || !release::is_installed(config)? {
        return unchanged(&format!("{} has no stanzas to refresh", folder.display()));
    }
    let asterisk = Asterisk::find().and_then(|found| {
        let is_ours = found.config_dir.canonicalize().ok() == folder.canonicalize().ok();
        let other = || format!("the running Asterisk reads {}", found.config_dir.display());
        if is_ours { Ok(found) } else { Err(other()) }
    });
    let request = options::Request {
        version: version.or_else(|| asterisk.as_ref().ok()?.version),
        ..Default::default()
    };
    let options = options::keeping_ask(config, &request).await?;
    if let Some(setting) = release::other_setting(config, &options.stanzas) {
        return Err(postponed(&format!(
            "they were written with another {setting}. Run `fed-node asterisk-config --write` with the settings that \
             the node runs with"
        )));
    }
    let plan = options.plan(folder).map_err(|error| Failure::of(Exit::Usage, &error))?;
    if !plan.missing().iter().any(|(_, is_changed)| *is_changed) {
        return unchanged("Asterisk's stanzas are up to date");
    }
    if let files @ [_, ..] = plan.needing_restart().as_slice() {
        let files = Vec::from_iter(files.iter().map(|file| file.to_string_lossy())).join(", ");
        return Err(postponed(&format!(
            "Asterisk reads {files} only at its start. When it may restart, run `fed-node asterisk-config --write`, \
             and restart it"
        )));
    }
    if runs_replaced_program() {
        return Err(postponed(
            "the previous fed-node still runs. Restart it, then run `fed-node asterisk-config --refresh`",
        ));
    }
    if intent.dry_run {
        return unchanged("the stanzas would be refreshed; nothing was changed (--dry-run)");
    }
    let has_order = |text: &str| {
        text.lines()
            .any(|line| line.starts_with("endpoint_identifier_order=header"))
    };
    let gains_order = plan.shown().get("pjsip.conf").is_some_and(|block| has_order(block))
        && !plan.before("pjsip.conf").is_some_and(has_order);
    let report = write(config, &options, plan)?;
    if gains_order {
        talk!("the new endpoint_identifier_order takes effect at Asterisk's next restart; calls work until then");
    }
    for file in report.0.iter().filter(|file| file.changed) {
        talk!("{}", described(file));
        file.warning.iter().for_each(|warning| talk!("{warning}"));
    }
    print_json(intent, &report)?;
    let modules = report.reloads();
    let reloaded = asterisk.and_then(|asterisk| asterisk.reload(&modules).map_err(|failure| failure.message));
    reloaded.map_err(|why| {
        let commands = reload_commands(&modules);
        let text = format!(
            "the new stanzas are written, but not loaded: {why}. Asterisk reads them at its next start, or after: \
             {commands}"
        );
        Failure::new(Exit::Warned, text)
    })?;
    talk!("Asterisk has reloaded {}", modules.join(", "));
    Ok(())
}

fn print_json(intent: Intent, report: &Report) -> Outcome {
    match intent.output {
        Output::Json => print(Output::Json, report),
        Output::Table => Ok(()),
    }
}

fn postponed(why: &str) -> Failure {
    Failure::new(Exit::Warned, format!("Asterisk's stanzas were not refreshed: {why}"))
}

/// Whether a node still runs the program that this one has replaced. It may not understand the new dialplan.
fn runs_replaced_program() -> bool {
    let (Ok(own), Ok(processes)) = (std::env::current_exe(), procfs::process::all_processes()) else {
        return false;
    };
    let is_replaced =
        |program: &[u8]| program.starts_with(own.as_os_str().as_bytes()) && program.ends_with(b" (deleted)");
    processes.flatten().any(|process| {
        process
            .exe()
            .is_ok_and(|program| is_replaced(program.as_os_str().as_bytes()))
            && process.root().is_ok_and(|root| root == Path::new("/"))
            && process
                .cmdline()
                .is_ok_and(|words| words.iter().any(|word| word == "run"))
    })
}
