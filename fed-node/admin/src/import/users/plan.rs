//! Finds what a file changes, and every conflict with the map. Pure.

use std::collections::{BTreeSet, HashMap, HashSet};

use fed_core::kinds::{DeviceOptions, Kind};
use fed_node_base::records::convert::BadRequest;
use fed_node_base::records::reserved;
use fed_node_base::records::shape::{self, DEVICE, Shape, USER, device_body};
use fed_proto::client as pb;

use super::check::{LineError, Options, Roster};
use super::row::Row;
use crate::client::device_options::StoredOptions;
use crate::client::nodes::name_of_node;
use crate::client::records::Fetched;
use crate::engine::Change;

/// A name of the file that leads to somebody else in the map, or that the dialplan keeps for itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Taken {
    user: String,
    why: String,
}

impl Taken {
    pub(super) fn on_its_line(self, roster: &Roster) -> LineError {
        LineError {
            line: roster.lines.get(&self.user).copied().unwrap_or(0),
            user: self.user,
            why: self.why,
        }
    }
}

/// What the map has, by id.
#[derive(Debug, Default)]
pub(super) struct Present {
    pub(super) users: HashMap<String, pb::UserRecord>,
    pub(super) devices: HashMap<String, pb::DeviceRecord>,
    pub(super) options: StoredOptions,
    /// `None`: not known, so not checked.
    pub(super) profiles: Option<HashSet<String>>,
    /// The record, such as `group sales`, that holds each number of a service.
    pub(super) services: HashMap<String, String>,
}

impl Present {
    pub(super) fn new(users: Vec<pb::UserRecord>, devices: Vec<pb::DeviceRecord>) -> Self {
        let users = users.into_iter().filter_map(|r| Some((r.user.as_ref()?.id.clone(), r)));
        let devices = devices
            .into_iter()
            .filter_map(|r| Some((r.device.as_ref()?.id.clone(), r)));
        Self {
            users: users.collect(),
            devices: devices.collect(),
            ..Self::default()
        }
    }

    /// Whether the device of a line can have these options.
    pub(super) fn check_options(&self, row: &Row, options: &DeviceOptions) -> Result<(), String> {
        let id = row.device.as_str();
        self.options.put(id, options).map_err(|why| why.message)?;
        if let (Some(profile), Some(profiles)) = (&options.profile, &self.profiles)
            && !profiles.contains(profile)
        {
            return Err(format!(
                "device {id}: profile {profile} does not exist: add or import it first"
            ));
        }
        let renamed = options.auth_name_or(id) != self.options.get(id).auth_name_or(id);
        if renamed
            && self
                .device(id)
                .is_some_and(|device| device.md5_ha1.eq_ignore_ascii_case(&row.md5_ha1))
        {
            return Err(format!(
                "device {id}: its md5_ha1 was made for its previous auth_name: give the password instead"
            ));
        }
        Ok(())
    }

    pub(super) fn user(&self, id: &str) -> Option<&pb::User> {
        self.users.get(id)?.user.as_ref()
    }

    pub(super) fn device(&self, id: &str) -> Option<&pb::Device> {
        self.devices.get(id)?.device.as_ref()
    }
}

/// Every name of the file that leads to somebody else in the map, and every new one that the dialplan reserves. The node
/// would refuse them too, but names only some, and not the remedy.
pub(super) fn conflicts(roster: &Roster, present: &Present) -> Vec<Taken> {
    [taken, kept_by_the_dialplan, held_by_services, spelt_otherwise]
        .into_iter()
        .flat_map(|find| find(roster, present))
        .collect()
}

/// The changes that make the map say what the file says, each with the first line of its user.
pub(super) fn changes(roster: &Roster, options: &Options, present: &Present, nodes: &[pb::Node]) -> Vec<Change> {
    let mut changes = Vec::new();
    let mut add = |kind, id: &str, user: &str, before, after| {
        let (shape, line) = (Shape::of(kind), roster.lines.get(user).copied().unwrap_or(0));
        changes.push(Change {
            shape,
            id: id.to_owned(),
            line,
            before,
            after: Some(after),
        });
    };
    let user_body = |user: &pb::User| shape::user_body(user, |node| name_of_node(nodes, node));
    for user in roster.users.iter().filter(|user| present.user(&user.id) != Some(user)) {
        let stored = present.users.get(&user.id);
        let before =
            stored.and_then(|stored| Some(Fetched::new(&user.id, user_body(stored.user.as_ref()?), stored.stamp)));
        add(USER, &user.id, &user.id, before, user_body(user));
    }
    for device in &roster.devices {
        let (id, is_changed) = (&device.id, present.device(&device.id) != Some(device));
        if is_changed {
            let stored = present.devices.get(id);
            let before =
                stored.and_then(|stored| Some(Fetched::new(id, device_body(stored.device.as_ref()?), stored.stamp)));
            add(DEVICE, id, &device.user, before, device_body(device));
        }
        if let Some((before, after)) = options
            .get(id)
            .and_then(|own| present.options.change(id, own, is_changed))
        {
            add(DeviceOptions::NAME, id, &device.user, before, after);
        }
    }
    changes
}

/// Takes over what is there already where the file has no column for it.
pub(super) fn fill_in(roster: &mut Roster, present: &Present) {
    let Some(columns) = &roster.columns else { return };
    let lacks = |column: &str| !columns.contains(column);
    macro_rules! keep {
        ($new:expr, $there:expr, $($column:literal => $field:ident),+) => {
            $(if lacks($column) { $new.$field.clone_from(&$there.$field); })+
        };
    }
    for user in &mut roster.users {
        if let Some(there) = present.user(&user.id) {
            keep!(user, there, "name" => display_name, "numbers" => numbers, "ring" => ring, "ring_timeout_s" => ring_timeout_s,
                "forward_always" => forward_always, "forward_busy" => forward_busy, "forward_no_answer" => forward_no_answer,
                "forward_offline" => forward_offline, "do_not_disturb" => do_not_disturb, "mailbox" => mailbox,
                "service_class" => service_class, "preferred_nodes" => preferred_nodes);
        }
    }
    for device in &mut roster.devices {
        if let Some(there) = present.device(&device.id) {
            keep!(device, there, "technology" => technology, "transport" => transport, "codecs" => codecs,
                "max_contacts" => max_contacts);
        }
    }
}

/// Names of the file that lead to somebody else: to a user outside the file, or as the id of a device that is there. The file
/// itself has been checked.
fn taken(roster: &Roster, present: &Present) -> Vec<Taken> {
    let inside: HashMap<&str, &pb::User> = roster.users.iter().map(|user| (user.id.as_str(), user)).collect();
    let mut outside: HashMap<&str, &str> = HashMap::new();
    for user in present.users.values().filter_map(|record| record.user.as_ref()) {
        if !inside.contains_key(user.id.as_str()) {
            let names = std::iter::once(&user.id).chain(&user.numbers);
            outside.extend(names.map(|name| (name.as_str(), user.id.as_str())));
        }
    }
    let mut taken = Vec::new();
    let mut look = |name: &str, user: &str, holder: Option<&str>| {
        if let Some(holder) = holder.filter(|holder| *holder != user) {
            taken.push(Taken {
                user: user.to_owned(),
                why: format!(
                    "user {user}: {name} already belongs to user {holder}: choose another, or remove it from \
                     {holder} first"
                ),
            });
        }
    };
    for user in &roster.users {
        for name in std::iter::once(&user.id).chain(&user.numbers) {
            let device = present.device(name).map(|device| device.user.as_str());
            look(name, &user.id, outside.get(name.as_str()).copied().or(device));
        }
    }
    for device in &roster.devices {
        look(&device.id, &device.user, outside.get(device.id.as_str()).copied());
        // Between users of the file a device may change hands.
        let owner = present.device(&device.id).map(|device| device.user.as_str());
        look(
            &device.id,
            &device.user,
            owner.filter(|owner| !inside.contains_key(owner)),
        );
    }
    taken.dedup();
    taken
}

fn held_by_services(roster: &Roster, present: &Present) -> Vec<Taken> {
    let users = roster.users.iter();
    let names = users.flat_map(|user| user.numbers.iter().chain([&user.id]).map(move |name| (&user.id, name)));
    let names: BTreeSet<_> = names
        .chain(roster.devices.iter().map(|device| (&device.user, &device.id)))
        .collect();
    let taken = names.into_iter().filter_map(|(user, name)| {
        let why = format!(
            "user {user}: {name} is in use by {}: choose another",
            present.services.get(name)?
        );
        Some(Taken {
            user: user.clone(),
            why,
        })
    });
    taken.collect()
}

/// Names of the file that nobody gets any more, where nobody has them.
fn kept_by_the_dialplan(roster: &Roster, present: &Present) -> Vec<Taken> {
    let users = roster.users.iter().map(|user| {
        let had = present.user(&user.id).map(|there| names(&there.numbers));
        (&user.id, reserved::user(&user.id, names(&user.numbers), had.as_deref()))
    });
    let new = |device: &&pb::Device| present.device(&device.id).is_none();
    let devices = roster.devices.iter().filter(new);
    let devices = devices.map(|device| (&device.user, reserved::new_device(&device.id)));
    let refused = |(user, checked): (&String, Result<(), BadRequest>)| {
        let why = checked.err()?.to_string();
        let user = user.clone();
        Some(Taken { user, why })
    };
    users.chain(devices).filter_map(refused).collect()
}

/// New devices of the file whose ids Asterisk does not tell from those of others that are there.
fn spelt_otherwise(roster: &Roster, present: &Present) -> Vec<Taken> {
    let there = present.devices.keys().map(|id| (id.to_ascii_lowercase(), id.as_str()));
    let there: HashMap<String, &str> = there.collect();
    let new = |device: &&pb::Device| present.device(&device.id).is_none();
    let taken = roster.devices.iter().filter(new).filter_map(|device| {
        let other = there.get(&device.id.to_ascii_lowercase())?;
        let (user, why) = (
            device.user.clone(),
            reserved::spelt_otherwise(&device.id, other).to_string(),
        );
        Some(Taken { user, why })
    });
    taken.collect()
}

fn names(numbers: &[String]) -> Vec<&str> {
    numbers.iter().map(String::as_str).collect()
}

#[cfg(test)]
mod tests;
