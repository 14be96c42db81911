//! Checks a whole file of users, and plans what differs from the map.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use encoding_rs::Encoding;
use fed_core::kinds::{Body, Kind, Profile};
use fed_core::services::{EMERGENCY_NUMBERS, Patterns};
use fed_node_base::config::refuse_open_file;
use fed_node_base::records::shape::{Shape, text};
use fed_node_base::{Failure, Outcome, install};
use fed_proto::client as pb;

use super::check::{LineError, check_against};
use super::cutover::{self, OldStanza};
use super::export::all_profiles;
use super::plan::{Present, changes, conflicts, fill_in};
use super::source::{Files, Format, Origin, Source};
use super::{adopt, lookup, prefix};
use crate::client::reads::{all_nodes, realm, value_of};
use crate::client::{Client, sites};
use crate::dialplan;
use crate::engine::{Change, Context, Draft, Plan, Problem};
use crate::sheet::input;

#[derive(Default)]
pub struct Options<'a> {
    pub format: Option<Format>,
    pub encoding: Option<&'static Encoding>,
    /// Lets another system's file change existing users.
    pub update: bool,
    /// Its prefix is put before the file's extensions.
    pub site: Option<&'a str>,
    pub keep_going: bool,
    /// The configuration folder of this host's Asterisk.
    pub asterisk: Option<&'a Path>,
}

/// A planned import. The id of each problem is that of its user.
pub struct Import {
    pub plan: Plan,
    /// What the lines of the problems mean.
    pub files: Files,
    pub users: usize,
    pub devices: usize,
    /// Of users and devices. A device counts as changed if its options are.
    pub added: usize,
    pub changed: usize,
    /// The names of new profiles.
    pub profiles: Vec<String>,
    pub disable: Vec<OldStanza>,
}

/// Plans the import of a file of any supported format.
pub async fn plan(client: &Client, path: &Path, options: &Options<'_>) -> Outcome<Import> {
    Ok(plan_cutover(client, path, options).await?.0)
}

/// As [`plan`], with the first section to disable that was not imported, but has the name of an imported device.
pub async fn plan_cutover(client: &Client, path: &Path, options: &Options<'_>) -> Outcome<(Import, Option<OldStanza>)> {
    let mut source = load(path, options)?;
    let origins = HashSet::from_iter(source.entries.iter().map(|entry| source.files.long(entry.line)));
    let mut renamed = HashMap::new();
    if let Some(id) = options.site {
        let remedy = || {
            Failure::usage(format!(
                "site {id} has no prefix: fed-node site set {id} --prefix DIGITS"
            ))
        };
        let digits = sites::get(client, id).await?.prefix.ok_or_else(remedy)?;
        let emergency = value_of(client, EMERGENCY_NUMBERS).await?;
        renamed = prefix::apply(&mut source, &digits, &Patterns::of(emergency.split(',')));
    }
    let nodes = Vec::from_iter(all_nodes(client).await?.into_iter().filter_map(|record| record.node));
    let context = Context {
        nodes,
        realm: realm(client).await?,
    };
    let stored = all_profiles(client).await?;
    let profiles = adopt::name_profiles(&mut source, &stored);
    let present = Present {
        profiles: Some(stored.keys().chain(profiles.keys()).cloned().collect()),
        services: lookup::service_numbers(client).await?,
        ..lookup::present(client, &source, &context.realm).await?
    };
    let (mut roster, device_options, invalid) = check_against(&mut source, &context.realm, &context.nodes, &present);
    roster.leave_out(&invalid);
    let mut problems = Vec::from_iter(
        invalid
            .into_iter()
            .map(|error| Problem::invalid(error.line, &error.user, error.why)),
    );
    let mut refused: Vec<LineError> = match source.foreign && !options.update {
        true => adopt::conflicts(roster.clone(), &device_options, &present),
        false => Vec::new(),
    };
    fill_in(&mut roster, &present);
    // A user who is left out keeps numbers that the file gives to others.
    loop {
        roster.leave_out(&refused);
        problems.extend(
            refused
                .drain(..)
                .map(|error| Problem::conflict(error.line, &error.user, error.why)),
        );
        refused.extend(
            conflicts(&roster, &present)
                .into_iter()
                .map(|taken| taken.on_its_line(&roster)),
        );
        if refused.is_empty() {
            break;
        }
    }

    let mut changes = changes(&roster, &device_options, &present, &context.nodes);
    let used: HashSet<String> = changes
        .iter()
        .filter_map(|change| Some(text(change.after.as_ref()?, "profile").to_owned()))
        .collect();
    let profiles = Vec::from_iter(profiles.into_iter().filter(|(name, _)| used.contains(name)));
    changes.extend(profiles.iter().map(|(name, profile)| Change {
        shape: Shape::of(Profile::NAME),
        id: name.clone(),
        line: 0,
        before: None,
        after: Some(Body::from([(
            "options".to_owned(),
            profile.options.clone().into_iter().collect(),
        )])),
    }));
    let (notes, keep_going) = (source.notes.lines(), options.keep_going);
    let mut plan = Draft {
        changes,
        context,
        problems,
        notes,
        keep_going,
        ..Draft::default()
    }
    .check(client)
    .await?;

    // A refused write may be that of a device. Each has the first line of its user.
    let owners: HashMap<&str, &str> = roster
        .devices
        .iter()
        .map(|device| (&*device.id, &*device.user))
        .collect();
    for problem in &mut plan.problems {
        if let Some(user) = owners
            .get(&*problem.id)
            .filter(|user| roster.lines.get(**user) == Some(&problem.line))
        {
            problem.id = (*user).to_owned();
        }
    }
    roster.leave_out(&Vec::from_iter(
        plan.problems
            .iter()
            .map(|problem| LineError::new(problem.line, &problem.id, "")),
    ));
    let touched = plan
        .changes
        .iter()
        .filter(|change| change.shape.name != Profile::NAME && !change.is_restated());
    let touched: HashSet<_> = touched
        .map(|change| (change.shape.name == "user", &change.id))
        .collect();
    let (touched, [added, ..]) = (touched.len(), plan.counts(|change| change.shape.schema.is_none()));
    plan.unchanged = (roster.users.len() + roster.devices.len()).saturating_sub(touched);

    // Asterisk's files have a renamed device under its old name.
    let old_names = roster.devices.iter().filter_map(|device| {
        Some(pb::Device {
            id: renamed.remove(&device.id)?,
            ..pb::Device::default()
        })
    });
    let replaced = Vec::from_iter(roster.devices.iter().cloned().chain(old_names));
    let found = match &source.config {
        Some(file) => cutover::in_file(file, &replaced, &origins),
        None => options
            .asterisk
            .map_or_else(Vec::new, |folder| cutover::in_folder(folder, &replaced)),
    };
    let namesake = found.iter().find(|old| old.is_namesake).map(|old| old.stanza.clone());
    let import = Import {
        plan,
        users: roster.users.len(),
        devices: roster.devices.len(),
        added,
        changed: touched - added,
        profiles: profiles.into_iter().map(|(name, _)| name).collect(),
        disable: found.into_iter().map(|old| old.stanza).collect(),
        files: source.files,
    };
    Ok((import, namesake))
}

fn load(path: &Path, options: &Options<'_>) -> Outcome<Source> {
    let asterisk = options.asterisk;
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
        format: options.format,
        encoding: options.encoding,
    };
    let bytes = input::read(path).map_err(|error| Failure::usage(format!("{name}: {error}")))?;
    let mut source = Source::read(bytes, &origin);
    let secret = source.columns.contains("password") || source.columns.contains("md5_ha1");
    if secret
        && !stdin
        && let Err(why) = refuse_open_file(path)
    {
        source.notes.say(&match source.config {
            // A running Asterisk may depend on the mode of its own file.
            Some(_) => format!("warning: {name} is accessible to all users"),
            None => format!("warning: {why}"),
        });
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
