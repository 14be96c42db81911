//! `user import`: checks a whole file, then writes what differs from the map.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::time::Instant;

use encoding_rs::Encoding;
use fed_core::kinds::{Body, Profile, Schema};
use fed_core::services::{EMERGENCY_NUMBERS, Patterns};
use fed_node_admin::client::reads::{all_nodes, realm};
use fed_node_admin::client::ready::changed;
use fed_node_admin::client::{Client, records, sites};
use fed_node_admin::dialplan;
use fed_node_admin::sheet::input;
use fed_node_base::config::refuse_open_file;
use fed_node_base::records::diff;
use fed_node_base::{Exit, Failure, Outcome, install, talk};
use fed_proto::client as pb;

use super::check::{LineError, Roster, check_against};
use super::export::all_profiles;
use super::plan::{Plan, Present};
use super::report::{Imported, failure, save_errors, wrong_lines};
use super::source::{Format, Origin, Source};
use super::write::{wait, write_all, write_profiles};
use super::{adopt, cutover, lookup, prefix};
use crate::cli::{ImportArgs, Intent, print};

// The flags that the frozen `ImportArgs` cannot hold. A doc comment would replace the command's help.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct ImportFlags {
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
}

fn encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label(name.as_bytes()).ok_or("use a name such as utf-8, windows-1251, macintosh or shift_jis")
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

/// As [`import`]. `asterisk` is the configuration folder of this host's Asterisk.
pub(crate) async fn import_with(
    client: &Client,
    args: &ImportArgs,
    flags: &ImportFlags,
    asterisk: Option<&Path>,
    intent: Intent,
) -> Outcome {
    let started = Instant::now();
    let mut source = load(&args.file, flags, asterisk)?;
    let mut renamed = HashMap::new();
    if let Some(id) = &flags.site {
        let remedy = || {
            Failure::usage(format!(
                "site {id} has no prefix: fed-node site set {id} --prefix DIGITS"
            ))
        };
        let digits = sites::get(client, id).await?.prefix.ok_or_else(remedy)?;
        let emergency = fed_node_admin::client::reads::value_of(client, EMERGENCY_NUMBERS).await?;
        renamed = prefix::apply(&mut source, &digits, &Patterns::of(emergency.split(',')));
    }
    let nodes: Vec<pb::Node> = all_nodes(client)
        .await?
        .into_iter()
        .filter_map(|record| record.node)
        .collect();
    let realm = realm(client).await?;
    let stored = all_profiles(client).await?;
    let profiles = adopt::name_profiles(&mut source, &stored);
    let present = Present {
        profiles: Some(stored.keys().chain(profiles.keys()).cloned().collect()),
        services: lookup::service_numbers(client).await?,
        ..lookup::present(client, &source, &realm).await?
    };

    let (mut roster, mut options, mut errors) = check_against(&mut source, &realm, &nodes, &present);
    let exit = if errors.is_empty() { Exit::Refused } else { Exit::Usage };
    roster.leave_out(&errors);
    if source.foreign && !flags.update {
        errors.extend(adopt::conflicts(roster.clone(), &options, &present));
        roster.leave_out(&errors);
    }
    let plan = plan(&mut roster, &present, &mut errors, args.keep_going);
    errors.sort_by_key(|error| error.line);
    save_errors(args.errors.as_deref(), &source.files, &errors)?;
    let notes = source.notes.lines();
    for note in &notes {
        talk!("{note}");
    }
    let mut plan = plan.ok_or_else(|| failure(&source.files, &errors, exit, "nothing was changed"))?;

    let kept: HashSet<&str> = roster.devices.iter().map(|device| device.id.as_str()).collect();
    options.retain(|id, _| kept.contains(id.as_str()));
    plan.add_options(&options, &present)?;
    let profiles = bodies(
        profiles,
        &options.values().map(|options| options.profile_name()).collect(),
    );
    let schema = Schema::of::<Profile>();
    let puts = profiles.iter().map(|(id, body)| records::put(schema, id, body, None));
    let puts = puts.collect::<Outcome<Vec<_>>>()?;
    // Asterisk's files have a renamed device under its old name.
    let old_names = roster.devices.iter().filter_map(|device| {
        Some(pb::Device {
            id: renamed.remove(&device.id)?,
            ..pb::Device::default()
        })
    });
    let replaced = Vec::from_iter(roster.devices.iter().cloned().chain(old_names));
    let mut done = Imported {
        users: roster.users.len(),
        devices: roster.devices.len(),
        added: plan.added,
        changed: plan.changes.len() - plan.added,
        unchanged: roster.users.len() + roster.devices.len() - plan.changes.len(),
        wrong: wrong_lines(&errors),
        dry_run: intent.dry_run,
        seconds: 0.0,
        changes: Vec::new(),
        profiles: profiles.keys().cloned().collect(),
        notes,
        details: flags.details,
        disable: match source.config.take() {
            Some(file) => cutover::in_file(&file, &replaced),
            None => asterisk.map_or_else(Vec::new, |folder| cutover::in_folder(folder, &replaced)),
        },
    };

    let changed = changed(plan.changes.iter().filter_map(|change| change.what.as_ref()));
    let newest = if intent.dry_run {
        let new = profiles
            .iter()
            .map(|(id, body)| diff::record(schema, id, None, Some(body)));
        done.changes = new
            .chain(plan.differences(&options, &present))
            .map(Into::into)
            .collect();
        None
    } else {
        write_profiles(client, &puts).await?;
        write_all(client, plan).await?
    };
    done.seconds = started.elapsed().as_secs_f64();
    print(intent.output, &done)?;
    if let Some(revision) = newest {
        wait(client, revision, changed).await;
    }
    if errors.is_empty() {
        Ok(())
    } else {
        Err(failure(
            &source.files,
            &errors,
            Exit::Failed,
            "their users were skipped",
        ))
    }
}

fn load(path: &Path, flags: &ImportFlags, asterisk: Option<&Path>) -> Outcome<Source> {
    let stdin = input::is_stdin(path);
    let (name, folder) = if stdin {
        ("stdin".to_owned(), asterisk)
    } else {
        (path.display().to_string(), path.parent())
    };
    let origin = Origin {
        name: &name,
        folder: folder
            .filter(|folder| !folder.as_os_str().is_empty())
            .unwrap_or(Path::new(".")),
        format: flags.format,
        encoding: flags.encoding,
    };
    let bytes = input::read(path).map_err(|error| Failure::usage(format!("{name}: {error}")))?;
    let mut source = Source::read(bytes, &origin);
    let secret = source.columns.contains("password") || source.columns.contains("md5_ha1");
    if secret
        && !stdin
        && let Err(why) = refuse_open_file(path)
    {
        // A running Asterisk may depend on the mode of its own file.
        if source.config.is_none() {
            return Err(Failure::usage(format!("{why}; nothing was changed")));
        }
        source.notes.say(&format!("warning: {name} is accessible to all users"));
    }
    let beside = source.config.as_ref().map(|_| origin.folder);
    let mut folders = beside.into_iter().chain(asterisk).filter(|_| source.foreign);
    let dialplan = folders.find_map(|folder| install::parsed(folder, dialplan::FILE).ok());
    for dialplan::PerServer { used, remedy } in dialplan.iter().flat_map(dialplan::per_server) {
        source.notes.say(&format!(
            "warning: the dialplan's {used} will stay separate at each server: use {remedy}"
        ));
    }
    Ok(source)
}

/// Adds clashes with the map to `errors`. With `keep_going`, plans without those users.
fn plan(roster: &mut Roster, present: &Present, errors: &mut Vec<LineError>, keep_going: bool) -> Option<Plan> {
    loop {
        match Plan::new(roster.clone(), present) {
            Ok(plan) => return (keep_going || errors.is_empty()).then_some(plan),
            Err(taken) => errors.extend(taken.into_iter().map(|taken| taken.on_its_line(roster))),
        }
        if !keep_going {
            return None;
        }
        roster.leave_out(errors);
    }
}

/// The record bodies of the `used` profiles.
fn bodies(profiles: BTreeMap<String, Profile>, used: &HashSet<&str>) -> BTreeMap<String, Body> {
    let body = |profile: Profile| Body::from_iter([("options".to_owned(), profile.options.into_iter().collect())]);
    let used = profiles.into_iter().filter(|(name, _)| used.contains(name.as_str()));
    used.map(|(name, profile)| (name, body(profile))).collect()
}
