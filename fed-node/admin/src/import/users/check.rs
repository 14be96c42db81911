//! Validates rows and converts them to users and devices, collecting every error. Pure.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;

use fed_client::ha1;
use fed_core::kinds::DeviceOptions;
use fed_node_base::config::Secret;
use fed_node_base::records::convert;
use fed_node_base::records::fields::flag;
use fed_proto::client as pb;

use super::plan::Present;
use super::row::Row;
use super::source::{Entry, Files, Format, Origin, Source};
use crate::client::nodes::id_of_node;

/// What a file asks for.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Roster {
    /// Users in the order of the file.
    pub users: Vec<pb::User>,
    /// Devices in the order of the file; each belongs to one of the users.
    pub devices: Vec<pb::Device>,
    /// The first line of each user.
    pub lines: HashMap<String, u64>,
    /// The columns that the file has; `None`: all. What the others say of a user who is there already stays as it is.
    pub columns: Option<HashSet<String>>,
}

impl Roster {
    /// Whether the file has a column for passwords or digests.
    #[must_use]
    pub fn has_credentials(&self) -> bool {
        let credentials = |columns: &HashSet<String>| columns.contains("password") || columns.contains("md5_ha1");
        self.columns.as_ref().is_some_and(credentials)
    }

    /// Leaves out the users of wrong lines, with all their devices: a user is imported whole or not at all.
    pub fn leave_out(&mut self, errors: &[LineError]) {
        let wrong: HashSet<&str> = errors.iter().map(|error| error.user.as_str()).collect();
        self.users.retain(|user| !wrong.contains(user.id.as_str()));
        self.devices.retain(|device| !wrong.contains(device.user.as_str()));
    }
}

/// Something wrong with a line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct LineError {
    /// Counted from 1; the header is line 1.
    pub line: u64,
    /// The user it is about; empty when the line cannot be read.
    pub user: String,
    /// What, with the object and what would be right.
    pub why: String,
}

impl LineError {
    /// Shortens overlong values in the middle, so that the advice at the end of a message stays.
    pub(super) fn new(line: u64, user: &str, why: &str) -> Self {
        let shorten = |text: &str, kept: usize| {
            let text = text.replace(char::is_control, "?");
            if text.len() <= 2 * kept {
                return text;
            }
            let [head, tail] = [kept, text.len() - kept].map(|at| text.floor_char_boundary(at));
            format!("{}...{}", &text[..head], &text[tail..])
        };
        Self {
            line,
            user: shorten(user, 40),
            why: shorten(why, 150),
        }
    }
}

/// Checks a whole file; `realm` and `nodes` are the federation's. What is right, and everything that is wrong, in the order of the lines; passwords
/// are in none of it. A user of a wrong line may be among what is right all the same: [`Roster::leave_out`].
#[must_use]
pub fn check(text: &str, realm: &str, nodes: &[pb::Node]) -> (Roster, Vec<LineError>) {
    let origin = Origin {
        name: "",
        folder: Path::new("."),
        format: Some(Format::Csv),
        encoding: None,
    };
    let mut source = Source::read(text.into(), &origin);
    let (roster, _, errors) = check_against(&mut source, realm, nodes, &Present::default());
    (roster, errors)
}

/// The options that the devices of a file are to have, by device id.
pub(super) type Options = BTreeMap<String, DeviceOptions>;

/// [`check`] with the map's contents: a device keeps the options for which the file has no column, and its digest is
/// computed from the resulting authentication name.
pub(super) fn check_against(
    source: &mut Source,
    realm: &str,
    nodes: &[pb::Node],
    present: &Present,
) -> (Roster, Options, Vec<LineError>) {
    let mut checker = Checker {
        files: &source.files,
        realm,
        nodes,
        line: 0,
        about: String::new(),
        roster: Roster {
            columns: Some(source.columns.clone()),
            ..Roster::default()
        },
        options: Options::new(),
        errors: std::mem::take(&mut source.errors),
        users: HashMap::new(),
        devices: HashMap::new(),
        names: BTreeMap::new(),
    };
    let [devices, profiles, auth_names] =
        ["device", "profile", "auth_name"].map(|column| source.columns.contains(column));
    // As `user add`, which names the device after the user.
    let implicit_devices = !devices && checker.roster.has_credentials();
    let assumed = format!(
        "warning: digests without a realm are assumed to be for {realm:?}. Those made for another realm (Asterisk's \
         default is \"asterisk\") fail with 401: import passwords, or create the federation with `init --realm`. Devices"
    );
    for Entry { line, mut row, .. } in std::mem::take(&mut source.entries) {
        if implicit_devices {
            row.device.clone_from(&row.user);
        }
        if !row.md5_ha1.is_empty() && row.realm.is_empty() {
            source.notes.add(&assumed, &row.device);
        }
        let has_no_secret = !source.foreign && row.password.is_empty() && row.md5_ha1.is_empty();
        if let Some(stored) = present
            .device(&row.device)
            .filter(|stored| has_no_secret && stored.user == row.user)
        {
            row.md5_ha1.clone_from(&stored.md5_ha1);
        }
        checker.line = line;
        checker.about.clone_from(&row.user);
        let profile = profiles.then_some(row.profile.as_str());
        // `--site` gives single rows one.
        let auth_name = (auth_names || !row.auth_name.is_empty()).then_some(row.auth_name.as_str());
        checker.row(&row, present.options.edited(&row.device, profile, auth_name), present);
    }
    let mut roster = checker.roster;
    roster.lines = checker.users.into_iter().map(|(id, (_, line))| (id, line)).collect();
    checker.errors.sort_by_key(|error| error.line);
    (roster, checker.options, checker.errors)
}

struct Checker<'a> {
    files: &'a Files,
    realm: &'a str,
    nodes: &'a [pb::Node],
    line: u64,
    /// The user of the line.
    about: String,
    roster: Roster,
    options: Options,
    errors: Vec<LineError>,
    /// User and the line it stands on.
    users: HashMap<String, (pb::User, u64)>,
    /// Device and its line, by the id in small letters: Asterisk does not tell others apart.
    devices: HashMap<String, (String, u64)>,
    /// Every name that leads to a user: ids and numbers.
    names: BTreeMap<String, (String, u64)>,
}

impl Checker<'_> {
    fn wrong(&mut self, why: impl ToString) {
        self.errors
            .push(LineError::new(self.line, &self.about, &why.to_string()));
    }

    fn row(&mut self, row: &Row, options: DeviceOptions, present: &Present) {
        self.user(row);
        if row.device.is_empty() {
            if let Some(what) = row.says_of_its_device() {
                self.wrong(format!("user {:?} has {what} but no device: name the device", row.user));
            }
        } else {
            self.device(row, options, present);
        }
    }

    fn user(&mut self, row: &Row) {
        let user = match user(row, self.nodes) {
            Ok(user) => user,
            Err(why) => return self.wrong(why),
        };
        if let Err(why) = convert::user(user.clone()) {
            return self.wrong(why);
        }
        match self.users.get(&user.id) {
            Some(_) if row.user_columns_are_empty() => {}
            Some((before, line)) if *before != user => {
                let line = self.files.short(*line);
                self.wrong(format!(
                    "user {} differs from line {line}: make the lines agree, or leave the user's columns empty here",
                    user.id
                ));
            }
            Some(_) => {}
            None => {
                let names = std::iter::once(&user.id).chain(&user.numbers);
                for name in names.cloned().collect::<Vec<_>>() {
                    self.name(name, &user.id);
                }
                self.users.insert(user.id.clone(), (user.clone(), self.line));
                self.roster.users.push(user);
            }
        }
    }

    /// A number, alias or id leads to one user.
    fn name(&mut self, name: String, user: &str) {
        match self.names.get(&name) {
            Some((other, line)) if other != user => {
                let line = self.files.short(*line);
                let text =
                    format!("{name} belongs to user {user} here and to user {other} on line {line}: choose another");
                self.wrong(text);
            }
            _ => {
                self.names.insert(name, (user.to_owned(), self.line));
            }
        }
    }

    fn device(&mut self, row: &Row, options: DeviceOptions, present: &Present) {
        let device = match device(row, self.realm, options.auth_name_or(&row.device)) {
            Ok(device) => device,
            Err(why) => return self.wrong(why),
        };
        if let Err(why) = convert::device(device.clone()) {
            return self.wrong(why);
        }
        if let Err(why) = present.check_options(row, &options) {
            return self.wrong(why);
        }
        self.options.insert(device.id.clone(), options);
        let known = (device.id.clone(), self.line);
        let earlier = self.devices.insert(device.id.to_ascii_lowercase(), known);
        match earlier.map(|(other, line)| (other, self.files.short(line))) {
            Some((other, line)) if other == device.id => {
                self.wrong(format!("device {other} is already defined on line {line}"));
            }
            Some((other, line)) => self.wrong(format!(
                "device {}: differs only in case from {other} on line {line}: choose another",
                device.id
            )),
            None => {}
        }
        self.name(device.id.clone(), &device.user);
        self.roster.devices.push(device);
    }
}

fn user(row: &Row, nodes: &[pb::Node]) -> Result<pb::User, String> {
    let optional = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    Ok(pb::User {
        id: row.user.clone(),
        display_name: row.name.clone(),
        numbers: super::row::split_numbers(&row.numbers)?,
        service_class: optional(&row.service_class),
        ring: if row.ring.is_empty() {
            "all".to_owned()
        } else {
            row.ring.clone()
        },
        ring_timeout_s: number(&row.ring_timeout_s, "ring_timeout_s", 30, 1..=300)?,
        forward_always: optional(&row.forward_always),
        forward_busy: optional(&row.forward_busy),
        forward_no_answer: optional(&row.forward_no_answer),
        forward_offline: optional(&row.forward_offline),
        do_not_disturb: match row.do_not_disturb.as_str() {
            "" => false,
            text => flag(text).ok_or_else(|| format!("do_not_disturb {text:?} must be yes or no"))?,
        },
        mailbox: optional(&row.mailbox),
        preferred_nodes: row
            .preferred_nodes
            .split_whitespace()
            .map(|node| id_of_node(nodes, node).map_err(|why| format!("preferred_nodes: {why}")))
            .collect::<Result<_, _>>()?,
    })
}

fn device(row: &Row, realm: &str, auth_name: &str) -> Result<pb::Device, String> {
    let (device, given) = (&row.device, Secret::new(row.password.as_str()));
    let (realm, digest) = match (given.is_empty(), row.md5_ha1.is_empty()) {
        (false, true) => (realm.to_owned(), ha1(auth_name, realm, given.reveal())),
        (true, false) if row.realm.is_empty() || row.realm == realm => (realm.to_owned(), row.md5_ha1.to_lowercase()),
        (true, false) => {
            return Err(format!(
                "device {device:?}: its md5_ha1 was made for realm {:?}, this federation has {realm:?}: give the \
                 password instead, or create the federation with `init --realm`",
                row.realm
            ));
        }
        (false, false) => return Err(format!("device {device:?} has both password and md5_ha1: keep one")),
        (true, true) => {
            return Err(format!(
                "device {device:?} has no password and no md5_ha1: give one of them"
            ));
        }
    };
    let text = |text: &str, default: &str| {
        if text.is_empty() {
            default.to_owned()
        } else {
            text.to_owned()
        }
    };
    Ok(pb::Device {
        id: device.clone(),
        user: row.user.clone(),
        technology: text(&row.technology, "pjsip"),
        realm,
        md5_ha1: digest,
        codecs: row.codecs.split_whitespace().map(str::to_owned).collect(),
        transport: text(&row.transport, "any"),
        max_contacts: number(&row.max_contacts, "max_contacts", 1, 1..=10)?,
    })
}

fn number(text: &str, column: &str, default: u32, range: std::ops::RangeInclusive<u32>) -> Result<u32, String> {
    if text.is_empty() {
        return Ok(default);
    }
    let known = text.parse().ok().filter(|number| range.contains(number));
    known.ok_or_else(|| {
        format!(
            "{column} {text:?} must be a whole number from {} to {}",
            range.start(),
            range.end()
        )
    })
}

#[cfg(test)]
#[path = "check_tests.rs"]
mod tests;
