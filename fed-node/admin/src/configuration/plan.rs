//! Compares a configuration file with the map. Pure.

use std::collections::HashMap;
use std::time::SystemTime;

use fed_core::features::phone::Phone;
use fed_core::kinds::{Body, DeviceOptions, Iax2Secret, Kind, REDACTED, SetBy};
use fed_core::records::setting;
use fed_node_base::records::settings::INITIAL;
use fed_node_base::records::shape::{DEVICE, Problem, SETTING, Shape, text};
use serde_json::{Value, json};

use super::Errors;
use super::document::{Document, Entry, sections};
use super::state::{State, is_managed};
use crate::client::nodes::name_of_node;
use crate::engine::Change;
use crate::features::phone;

const DIGEST: &str = "md5_ha1";
const PASSWORD: &str = "password";

pub(super) struct Options {
    pub(super) prune: bool,
    pub(super) now: SystemTime,
    /// The password of a new device until its phone provides one.
    pub(super) random: String,
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) changes: Vec<Change>,
    /// Objects of the file's sections that only `--prune` would delete.
    pub(super) unnamed: usize,
    /// What the file says in vain, or with a risk.
    pub(super) notes: Vec<String>,
}

/// Whether all of its records come from daily use, like bans and the logins of agents. They are never pruned.
pub(super) fn is_live_state(shape: &Shape) -> bool {
    shape.fields.iter().all(|field| field.set_by == SetBy::Use)
}

/// A file that lacks such a setting does not ask for the built-in default, with which no new federation runs.
fn is_set_by_init(key: &str) -> bool {
    key == setting::REALM || INITIAL.iter().any(|(initial, _)| *initial == key)
}

pub(super) fn plan(mut document: Document, state: &mut State, options: &Options, errors: &mut Errors) -> Plan {
    if let Some(realm) = document.get(SETTING).and_then(|settings| settings.get(setting::REALM)) {
        text(&realm.body, "value").clone_into(&mut state.context.realm);
    }
    let named_sections = Vec::from_iter(document.keys().copied());
    let mut plan = Plan {
        notes: keep_lock_outs(&mut document, state, options),
        ..Plan::default()
    };
    spread_passwords(&mut document, state, options, errors);
    for shape in sections() {
        let entries = document.remove(shape.name).unwrap_or_default();
        for (id, entry) in &entries {
            match change(shape, id, entry, state, options) {
                Ok(change) => plan.changes.extend(change),
                Err(problems) => errors.extend(
                    problems
                        .into_iter()
                        .filter(|problem| !entry.unreadable.contains(&problem.field))
                        .map(|problem| located(shape, id, entry, problem)),
                ),
            }
        }
        // A file without settings leaves them alone.
        let is_named = named_sections.contains(&shape.name);
        if is_live_state(shape) || (shape.name == SETTING && !is_named) {
            continue;
        }
        let stored = state.sections.get(shape.name).into_iter().flatten();
        let is_kept = |id: &str| shape.name == SETTING && is_set_by_init(id);
        for (id, stored) in stored.filter(|(id, _)| !entries.contains_key(*id) && !is_kept(id)) {
            if options.prune {
                let mut before = stored.clone();
                redact(shape, &mut before.body);
                plan.changes.push(Change {
                    shape,
                    id: id.clone(),
                    line: 0,
                    before: Some(before),
                    after: None,
                });
            } else {
                plan.unnamed += usize::from(is_named);
            }
        }
    }
    restate_auth_names(&mut plan.changes, state);
    plan
}

fn located(shape: &Shape, id: &str, entry: &Entry, Problem { field, why }: Problem) -> (u64, String) {
    let line = entry
        .lines
        .iter()
        .find(|(name, _)| *name == field)
        .map_or(entry.line, |(_, line)| *line);
    let field = if field.is_empty() || shape.name == SETTING {
        String::new()
    } else {
        format!("{field}: ")
    };
    (
        line,
        format!("{} {:.60}: {field}{why}", shape.name, id.escape_debug().to_string()),
    )
}

fn redact(shape: &Shape, body: &mut Body) {
    for field in shape.fields.iter().filter(|field| field.is_secret()) {
        body.get_mut(field.name)
            .filter(|value| value.is_string())
            .into_iter()
            .for_each(|value| *value = REDACTED.into());
    }
}

/// `None` if the map already has the entry.
fn change(
    shape: &'static Shape,
    id: &str,
    entry: &Entry,
    state: &State,
    options: &Options,
) -> Result<Option<Change>, Vec<Problem>> {
    let stored = state.sections.get(shape.name).and_then(|objects| objects.get(id));
    let (mut body, mut problems) = (entry.body.clone(), Vec::new());
    for field in shape.fields {
        let deadline = body
            .get(field.name)
            .and_then(Value::as_str)
            .filter(|_| field.is_deadline());
        let end = deadline.map(humantime::parse_rfc3339);
        // An expired ban would be removed again at once.
        if stored.is_none() && is_live_state(shape) && matches!(end, Some(Ok(end)) if end <= options.now) {
            return Ok(None);
        }
        // A duration counts from the creation, or every run would extend it.
        let is_duration = deadline.is_some_and(|text| humantime::parse_duration(text).is_ok());
        let is_kept = !body.contains_key(field.name) && (field.is_secret() || field.set_by != SetBy::Administrator);
        if let Some(value) = stored
            .and_then(|stored| stored.body.get(field.name))
            .filter(|_| is_kept || is_duration)
        {
            body.insert(field.name.to_owned(), value.clone());
        }
    }
    for node in body
        .get_mut("preferred_nodes")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
    {
        match state.context.id_of_node(node.as_str().unwrap_or_default()) {
            Ok(id) => *node = name_of_node(&state.context.nodes, id).into(),
            Err(why) => problems.push(Problem {
                field: "preferred_nodes",
                why,
            }),
        }
    }
    let mut body = shape.complete(body);
    if stored.is_some_and(|stored| stored.body == body) {
        return Ok(None);
    }
    let mut before = stored.cloned();
    if let Some(before) = &mut before {
        for field in shape.fields.iter().filter(|field| field.is_secret()) {
            if let Some(value) = body
                .get_mut(field.name)
                .filter(|value| value.is_string() && before.body.get(field.name) == Some(value))
            {
                *value = REDACTED.into();
            }
        }
        redact(shape, &mut before.body);
    }
    let problem = |field, why: &str| Problem {
        field,
        why: why.to_owned(),
    };
    match shape.name {
        SETTING if is_managed(id) => problems.push(problem("", "a file cannot hold this setting")),
        DEVICE if text(&body, DIGEST).is_empty() => {
            problems.push(problem(
                PASSWORD,
                "the device needs one: write {env: NAME} or {file: PATH}",
            ));
            problems.extend(shape.problems(id, &body));
        }
        _ => problems.extend(shape.problems(id, &body)),
    }
    let change = Change {
        shape,
        id: id.to_owned(),
        line: entry.line,
        before,
        after: Some(body),
    };
    if problems.is_empty() {
        Ok(Some(change))
    } else {
        Err(problems)
    }
}

/// Removes from the document what would undo a `phone lock-out`, and returns notes on that.
fn keep_lock_outs(document: &mut Document, state: &State, options: &Options) -> Vec<String> {
    let mut notes = Vec::new();
    for (mac, stored) in state.sections.get(Phone::NAME).into_iter().flatten() {
        let id = text(&stored.body, "device");
        let mut keeps_device = !options.prune;
        if let Some(entry) = document.get_mut(Phone::NAME).and_then(|phones| phones.get_mut(mac)) {
            notes.extend(phone::keep_locked_out(mac, &mut entry.body, &stored.body));
            keeps_device = text(&entry.body, "device") == id;
        }
        let device = document.get_mut(DEVICE).and_then(|devices| devices.get_mut(id));
        let Some(device) = device.filter(|_| phone::is_locked(&stored.body, PASSWORD)) else {
            continue;
        };
        for (field, current) in [(PASSWORD, Some(&stored.body)), (DIGEST, state.get(DEVICE, id))] {
            let named = text(&device.body, field);
            if named.is_empty() || current.is_some_and(|current| text(current, field) == named) {
                continue;
            }
            if keeps_device {
                device.body.remove(field);
                notes.push(phone::ignored(mac, field));
            } else {
                notes.push(format!(
                    "warning: device {id} leaves the locked-out phone {mac} and gets the file's {field}: make sure \
                     that it is a new one"
                ));
            }
        }
    }
    notes.dedup();
    notes
}

/// Turns the password of each device into its digest, and gives it to the records that hold it in clear text.
fn spread_passwords(document: &mut Document, state: &State, options: &Options, errors: &mut Errors) {
    let Some(mut devices) = document.remove(DEVICE) else {
        return;
    };
    let phones = document.get(Phone::NAME).into_iter().flatten();
    let phones: HashMap<_, _> = phones
        .map(|(mac, phone)| (text(&phone.body, "device").to_owned(), mac.clone()))
        .collect();
    for (id, device) in &mut devices {
        let mut password = device
            .body
            .remove(PASSWORD)
            .and_then(|value| value.as_str().map(str::to_owned));
        if password.is_some() && device.body.contains_key(DIGEST) {
            errors.push((
                device.line,
                format!("device {id}: give a password or md5_ha1, not both"),
            ));
        }
        if text(&device.body, "technology") == "iax2"
            && (password.is_some() || state.get(Iax2Secret::NAME, id).is_some())
        {
            let record = document.entry(Iax2Secret::NAME).or_default().entry(id.clone());
            let record = record.or_insert_with(|| Entry {
                line: device.line,
                ..Entry::default()
            });
            record.body.extend(
                password
                    .iter()
                    .map(|password| ("secret".to_owned(), password.as_str().into())),
            );
        }
        let is_new = state.get(DEVICE, id).is_none();
        if let Some((mac, phone)) = phones
            .get(id)
            .and_then(|mac| Some((mac, document.get_mut(Phone::NAME)?.get_mut(mac)?)))
        {
            let typed = serde_json::from_value::<Phone>(json!({"vendor": text(&phone.body, "vendor")}));
            let has_password = phone.body.contains_key(PASSWORD)
                || typed.is_ok_and(|phone| phone.needs_password())
                || state
                    .get(Phone::NAME, mac)
                    .is_some_and(|stored| !text(stored, PASSWORD).is_empty());
            if let Some(password) = password.as_deref().filter(|_| has_password)
                && *phone.body.entry(PASSWORD.to_owned()).or_insert(password.into()) != password
            {
                errors.push((
                    phone.line,
                    format!("phone {mac}: its password differs from that of device {id}"),
                ));
            }
            let is_generated = has_password
                && !phone.body.contains_key(PASSWORD)
                && state
                    .get(Phone::NAME, mac)
                    .is_none_or(|stored| text(stored, PASSWORD).is_empty());
            if is_generated && device.body.contains_key(DIGEST) {
                errors.push((
                    device.line,
                    format!("device {id}: phone {mac} needs its password, which md5_ha1 cannot replace"),
                ));
            }
            // The node derives the digest from the phone's password.
            if has_password && !is_new {
                device.body.remove(DIGEST);
                password = None;
            }
            if is_new && !device.body.contains_key(DIGEST) {
                password.get_or_insert_with(|| options.random.clone());
            }
        }
        if let Some(password) = password {
            let named = document
                .get(DeviceOptions::NAME)
                .and_then(|all| all.get(id))
                .map(|entry| &entry.body);
            let own = named.or(state.get(DeviceOptions::NAME, id).filter(|_| !options.prune));
            let name = own.map(|body| text(body, "auth_name")).filter(|name| !name.is_empty());
            let digest = fed_client::ha1(name.unwrap_or(id), &state.context.realm, &password);
            device.body.insert(DIGEST.to_owned(), digest.into());
        }
    }
    document.insert(DEVICE, devices);
}

/// A node accepts a new digest only together with the authentication name that it was computed from.
fn restate_auth_names(changes: &mut Vec<Change>, state: &State) {
    let mut stored = state.sections.get(DeviceOptions::NAME).cloned().unwrap_or_default();
    changes
        .iter()
        .filter(|change| change.shape.name == DeviceOptions::NAME)
        .for_each(|change| drop(stored.remove(&change.id)));
    let has_digest = |change: &&Change| {
        change.shape.name == DEVICE && change.after.as_ref().is_some_and(|body| text(body, DIGEST) != REDACTED)
    };
    let restated = changes.iter().filter(has_digest).filter_map(|device| {
        let before = stored.remove(&device.id)?;
        Some(Change {
            shape: Shape::of(DeviceOptions::NAME),
            id: device.id.clone(),
            line: device.line,
            after: Some(before.body.clone()),
            before: Some(before),
        })
    });
    let restated = Vec::from_iter(restated);
    changes.extend(restated);
}
