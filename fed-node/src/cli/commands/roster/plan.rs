//! Computes the changes of an import, or every conflict with the map. Pure.

use std::collections::{BTreeSet, HashMap, HashSet};

use fed_core::kinds::DeviceOptions;
use fed_node_admin::client::device_options::StoredOptions;
use fed_node_base::Outcome;
use fed_node_base::records::convert::BadRequest;
use fed_node_base::records::{diff, reserved};
use fed_proto::client as pb;
use pb::change::What;

use super::check::{LineError, Options, Roster};
use super::row::Row;

/// What must be written.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    /// Before all else: users without the numbers that go from them to others of the file.
    pub(super) releases: Vec<pb::PutUserRequest>,
    /// Users first: a device needs its user.
    pub(super) changes: Vec<pb::Change>,
    /// What must be written together with a device of `changes`, by device id.
    pub(super) records: HashMap<String, pb::record_write::What>,
    /// How many of the changes make something new.
    pub(super) added: usize,
}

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

impl Plan {
    /// The changes that make the map say what the file says; nobody outside the file is touched, nor what the file has no column for.
    ///
    /// # Errors
    /// Every name of the file that leads to somebody else in the map, who keeps it, and every new one that the dialplan keeps for itself.
    pub(super) fn new(mut roster: Roster, present: &Present) -> Result<Self, Vec<Taken>> {
        fill_in(&mut roster, present);
        let mut taken = taken(&roster, present);
        taken.extend(kept_by_the_dialplan(&roster, present));
        taken.extend(held_by_services(&roster, present));
        taken.extend(spelt_otherwise(&roster, present));
        if !taken.is_empty() {
            return Err(taken);
        }
        let mut plan = Self {
            releases: releases(&roster, present),
            ..Self::default()
        };
        for user in roster.users {
            let there = present.users.get(&user.id);
            if there.and_then(|record| record.user.as_ref()) != Some(&user) {
                let expect = plan.expect(there.and_then(|record| record.stamp));
                plan.push(What::PutUser(pb::PutUserRequest {
                    user: Some(user),
                    expect,
                }));
            }
        }
        for device in roster.devices {
            let there = present.devices.get(&device.id);
            if there.and_then(|record| record.device.as_ref()) != Some(&device) {
                let expect = plan.expect(there.and_then(|record| record.stamp));
                plan.push(What::PutDevice(pb::PutDeviceRequest {
                    device: Some(device),
                    expect,
                }));
            }
        }
        Ok(plan)
    }

    /// Adds the writes of device options. A device of which only the options differ is put again with them.
    pub(super) fn add_options(&mut self, options: &Options, present: &Present) -> Outcome {
        let planned: HashSet<String> = self.changes.iter().filter_map(device_of).map(str::to_owned).collect();
        for (id, options) in options {
            if !planned.contains(id) {
                let Some(there) = present.devices.get(id).filter(|_| *options != present.options.get(id)) else {
                    continue;
                };
                let (device, expect) = (there.device.clone(), self.expect(there.stamp));
                self.push(What::PutDevice(pb::PutDeviceRequest { device, expect }));
            }
            self.records
                .extend(present.options.put(id, options)?.map(|put| (id.clone(), put)));
        }
        Ok(())
    }

    /// What would be made and changed, in the map's terms.
    pub(super) fn differences(&self, options: &Options, present: &Present) -> Vec<pb::WouldChange> {
        let change = |change: &pb::Change| match &change.what {
            Some(What::PutUser(put)) => {
                let id = put.user.as_ref()?.id.as_str();
                Some(diff::user(present.user(id), put.user.as_ref()))
            }
            Some(What::PutDevice(put)) => {
                let id = put.device.as_ref()?.id.as_str();
                Some(diff::device(present.device(id), put.device.as_ref()))
            }
            _ => None,
        };
        let of_options = options
            .iter()
            .filter_map(|(id, options)| present.options.diff(id, options));
        self.changes
            .iter()
            .filter_map(change)
            .filter(diff::is_one)
            .chain(of_options)
            .collect()
    }

    /// Takes note of the revisions that the users have now that their numbers were taken away.
    pub(super) fn released(&mut self, revisions: &HashMap<String, u64>) {
        for change in &mut self.changes {
            if let Some(What::PutUser(put)) = &mut change.what
                && let Some(revision) = put.user.as_ref().and_then(|user| revisions.get(&user.id))
            {
                put.expect = Some(at(*revision));
            }
        }
    }

    /// Somebody else's change since the map was read is not overwritten.
    fn expect(&mut self, there: Option<pb::Stamp>) -> Option<pb::Expect> {
        Some(match there {
            Some(stamp) => at(stamp.modified),
            None => {
                self.added += 1;
                pb::Expect {
                    what: Some(pb::expect::What::Absent(true)),
                }
            }
        })
    }

    fn push(&mut self, what: What) {
        self.changes.push(pb::Change { what: Some(what) });
    }
}

/// The device that a change puts.
pub(super) fn device_of(change: &pb::Change) -> Option<&str> {
    match &change.what {
        Some(What::PutDevice(put)) => put.device.as_ref().map(|device| device.id.as_str()),
        _ => None,
    }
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

fn at(revision: u64) -> pb::Expect {
    pb::Expect {
        what: Some(pb::expect::What::Revision(revision)),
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

/// Users of the file without the numbers that it gives to others.
fn releases(roster: &Roster, present: &Present) -> Vec<pb::PutUserRequest> {
    let mut leads: HashMap<&str, &str> = HashMap::new();
    for user in &roster.users {
        let names = std::iter::once(&user.id).chain(&user.numbers);
        leads.extend(names.map(|name| (name.as_str(), user.id.as_str())));
    }
    for device in &roster.devices {
        leads.insert(&device.id, &device.user);
    }
    let mut releases = Vec::new();
    for user in &roster.users {
        let (Some(there), Some(record)) = (present.user(&user.id), present.users.get(&user.id)) else {
            continue;
        };
        let goes = |number: &String| leads.get(number.as_str()).is_some_and(|to| *to != user.id);
        if there.numbers.iter().any(goes) {
            let mut without = there.clone();
            without.numbers.retain(|number| !goes(number));
            releases.push(pb::PutUserRequest {
                user: Some(without),
                expect: record.stamp.map(|stamp| at(stamp.modified)),
            });
        }
    }
    releases
}

#[cfg(test)]
mod tests;
