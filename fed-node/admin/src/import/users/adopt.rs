//! What only an import from another phone system needs: profiles for its options, and protection against overwriting
//! the users of a server that was imported earlier. Pure.

use std::collections::{BTreeMap, HashMap, HashSet};

use fed_core::kinds::Profile;

use super::check::{LineError, Options, Roster};
use super::plan::{Present, fill_in};
use super::source::Source;

/// Gives each entry the stored profile with the same options, or a new one. Returns the new ones.
pub(super) fn name_profiles(source: &mut Source, stored: &BTreeMap<String, Profile>) -> BTreeMap<String, Profile> {
    let mut names: HashMap<_, _> = stored
        .iter()
        .rev()
        .map(|(name, profile)| (&profile.options, name.clone()))
        .collect();
    let (mut new, mut count) = (BTreeMap::new(), 0);
    for entry in &mut source.entries {
        let Some(profile) = entry.profile.map(|at| &source.profiles[at]) else {
            continue;
        };
        let name = names.entry(&profile.options).or_insert_with(|| {
            loop {
                count += 1;
                let name = format!("imported-{count}");
                if !stored.contains_key(&name) {
                    new.insert(name.clone(), profile.clone());
                    break name;
                }
            }
        });
        entry.row.profile.clone_from(name);
        if let Some(context) = profile.options.get("context").filter(|context| *context != "fed-users") {
            source.notes.add(
                "phones keep their context, which needs `include => fed-users` on every server",
                context,
            );
        }
    }
    new
}

/// The existing users that the file would change. Ids are unique only within one server, so they may be other people.
pub(super) fn conflicts(mut roster: Roster, options: &Options, present: &Present) -> Vec<LineError> {
    fill_in(&mut roster, present);
    let (mut differences, mut recognized) = (HashMap::new(), HashSet::new());
    for device in &roster.devices {
        let Some(stored) = present.device(&device.id) else {
            continue;
        };
        recognized.insert(&device.user);
        if stored.md5_ha1 != device.md5_ha1 {
            differences.insert(&device.user, "other credentials");
        } else if stored != device || options.get(&device.id) != Some(&present.options.get(&device.id)) {
            differences.insert(&device.user, "other device settings");
        }
    }
    let conflicts = roster.users.iter().filter_map(|user| {
        let id = &user.id;
        let difference = match (differences.get(id), present.user(id)) {
            (Some(difference), _) => *difference,
            (None, Some(stored)) if stored != user => "another name, number or setting",
            (None, Some(_)) if !recognized.contains(id) => "other devices",
            _ => return None,
        };
        let why = format!(
            "conflict: {id} already exists with {difference}: renumber one, or use --update if both are the same user"
        );
        Some(LineError::new(roster.lines[id], id, &why))
    });
    conflicts.collect()
}
