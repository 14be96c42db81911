//! `user import` and `user export`.

mod report;
mod sections;

use std::time::{Duration, Instant};

use clap::{ArgMatches, Args, Command};
use encoding_rs::Encoding;
use fed_node_admin::client::Client;
use fed_node_admin::import::users::{self, ExportFormat, Format};
pub use fed_node_admin::import::users::{LineError, Roster, check};
use fed_node_base::config::{Config, ConfigFlags};
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_proto::client as pb;
use indicatif::ProgressBar;

use self::report::{Imported, failure, save_errors, wrong_lines};
use crate::cli::change::say;
use crate::cli::table::{Invocation, arguments, below, extend_at};
use crate::cli::{ImportArgs, Intent, Output, emit, print};

/// How long an import waits until the Asterisks have it.
const READY: Duration = Duration::from_secs(60);

// The flags that the frozen `ImportArgs` cannot hold. A doc comment would replace the command's help.
#[derive(Debug, Default, clap::Args)]
struct ImportFlags {
    /// Format, if detection fails
    #[arg(long)]
    format: Option<Format>,
    /// Text encoding, such as windows-1250 [default: detected]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    encoding: Option<&'static Encoding>,
    /// Let another system's file change existing users
    #[arg(long)]
    update: bool,
    /// Put this site's prefix before the file's extensions
    #[arg(long, value_name = "SITE")]
    site: Option<String>,
    /// With --dry-run, list every field and old section instead of a summary
    #[arg(long)]
    details: bool,
    /// Comment out the imported sections in Asterisk's files, with backups; its next reload or restart cuts over
    #[arg(long)]
    disable_sections: bool,
    /// Undo --disable-sections, and import nothing
    #[arg(long, conflicts_with_all = ["disable_sections", "format", "encoding", "update", "site", "details"])]
    restore_sections: bool,
}

fn encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label(name.as_bytes()).ok_or("use a name such as utf-8, windows-1251, macintosh or shift_jis")
}

#[derive(Debug, Default, clap::Args)]
struct ExportFlags {
    /// pjsip and dialplan are for a stand-alone Asterisk
    #[arg(long)]
    format: Option<ExportFormat>,
    /// Leave out the digests; importing the file again keeps the stored passwords
    #[arg(long, conflicts_with = "format")]
    without_secrets: bool,
}

pub(in crate::cli) fn extend(root: Command) -> Command {
    let root = extend_at(root, &["user", "import"], ImportFlags::augment_args);
    extend_at(root, &["user", "export"], ExportFlags::augment_args)
}

pub(in crate::cli) fn select(matches: &ArgMatches) -> Option<(&str, &ArgMatches)> {
    below(matches, &["user"])?
        .subcommand()
        .filter(|(verb, _)| ["import", "export"].contains(verb))
}

pub(in crate::cli) async fn execute(call: &Invocation<'_>, (verb, own): (&str, &ArgMatches)) -> Outcome {
    if verb == "export" {
        return export_with(&call.client().await?, &arguments(own)?, call.intent.output).await;
    }
    let (args, flags): (ImportArgs, ImportFlags) = (arguments(own)?, arguments(own)?);
    if flags.restore_sections {
        return sections::restore(&args.file, call.intent);
    }
    let config = call.config(&ConfigFlags::default()).ok();
    import_with(&call.client().await?, &args, &flags, config.as_ref(), call.intent).await
}

/// Imports a file of any supported format. What the map already has is not written again. With `--keep-going`, users
/// with a wrong line are left out and the others written.
///
/// # Errors
/// Every wrong line, before anything is written, or with `--keep-going` after the right ones were; or what was refused,
/// with how much had been written.
pub async fn import(client: &Client, args: &ImportArgs, intent: Intent) -> Outcome {
    import_with(client, args, &ImportFlags::default(), None, intent).await
}

/// As [`import`]. `config` is that of this host's node.
async fn import_with(
    client: &Client,
    args: &ImportArgs,
    flags: &ImportFlags,
    config: Option<&Config>,
    intent: Intent,
) -> Outcome {
    let started = Instant::now();
    let options = users::Options {
        format: flags.format,
        encoding: flags.encoding,
        update: flags.update,
        site: flags.site.as_deref(),
        keep_going: args.keep_going,
        asterisk: config.map(|config| config.asterisk.config_dir.as_path()),
    };
    let (import, namesake) = users::plan_cutover(client, &args.file, &options).await?;
    let (plan, files) = (import.plan, import.files);
    save_errors(args.errors.as_deref(), &files, &plan.problems)?;
    say(&plan.notes);
    if let Some(exit) = plan.refusal {
        return Err(failure(&files, &plan.problems, exit, "nothing was changed"));
    }
    let edit = flags
        .disable_sections
        .then(|| sections::plan(config, &args.file, &import.disable, namesake.as_ref()));
    let edit = edit.transpose()?;
    let (changes, revision) = match intent.dry_run {
        true => (plan.differences().map(Into::into).collect(), None),
        false => (Vec::new(), super::import::write(client, &plan).await?),
    };
    edit.filter(|_| !intent.dry_run).map(sections::disable).transpose()?;
    let done = Imported {
        users: import.users,
        devices: import.devices,
        added: import.added,
        changed: import.changed,
        unchanged: plan.unchanged,
        wrong: wrong_lines(&plan.problems),
        dry_run: intent.dry_run,
        seconds: started.elapsed().as_secs_f64(),
        changes,
        profiles: import.profiles,
        notes: plan.notes.clone(),
        details: flags.details,
        disable: import.disable,
        disabled: flags.disable_sections,
        has_namesake: namesake.is_some(),
    };
    print(intent.output, &done)?;
    if let Some(revision) = revision {
        let written = Instant::now();
        let spinner = ProgressBar::new_spinner().with_message("waiting for provisioning");
        spinner.enable_steady_tick(Duration::from_millis(100));
        let provisioned = plan.wait(client, revision, READY).await;
        spinner.finish_and_clear();
        say(&provisioned.notes);
        if provisioned.is_complete && has_no_asterisk(client).await {
            talk!("no node has an Asterisk, so nothing was provisioned");
        } else if provisioned.is_complete {
            let seconds = written.elapsed().as_secs_f64();
            talk!("provisioned on every Asterisk {seconds:.1} s after the last write");
        }
    }
    match plan.problems.is_empty() {
        true => Ok(()),
        false => Err(failure(
            &files,
            &plan.problems,
            Exit::Failed,
            "their users were skipped",
        )),
    }
}

/// Whether every member runs without an Asterisk, by its own report or else by its record. Such nodes are always ready.
async fn has_no_asterisk(client: &Client) -> bool {
    let status = client.api.clone().status(pb::StatusRequest {}).await;
    let without = |member: &pb::Member| {
        member
            .asterisk
            .as_ref()
            .map_or(member.asterisk_version.is_empty(), |asterisk| {
                asterisk.version == "none"
            })
    };
    status.is_ok_and(|status| status.get_ref().members.iter().all(without))
}

/// Prints every user and device, as [`import`] takes them. Holds digests, which are as good as passwords.
///
/// # Errors
/// When the node cannot be asked or stdout not be written.
pub async fn export(client: &Client, output: Output) -> Outcome {
    export_with(client, &ExportFlags::default(), output).await
}

/// As [`export`], in the chosen format.
async fn export_with(client: &Client, flags: &ExportFlags, output: Output) -> Outcome {
    let format = match (flags.format, output) {
        (format, Output::Table) => format.unwrap_or(ExportFormat::Csv),
        (None | Some(ExportFormat::Json), Output::Json) => ExportFormat::Json,
        (Some(_), Output::Json) => return Err(Failure::usage("this format is not JSON: omit `-o json`")),
    };
    let exported = users::export(client, format, !flags.without_secrets).await?;
    if !flags.without_secrets {
        let (users, devices) = (exported.users, exported.devices);
        talk!("{users} users, {devices} devices; the digests are equivalent to passwords: keep the file secret");
    }
    emit(exported.text.trim_end())
}
