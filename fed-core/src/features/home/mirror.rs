//! From what a home has to the commands that make the map mirror it. An unchanged home needs none.

use std::collections::{BTreeMap, BTreeSet};

use super::record::MOST_PATTERNS;
use super::{Elsewhere, Home, HomeExtension, HomeNumber};
use crate::call::RESERVED_NAMES;
use crate::call::pattern::Patterns;
use crate::capability::service_key;
use crate::command::{Command, Expect};
use crate::ids::{DeviceId, Number, UserId};
use crate::kinds::{DeviceOptions, Kind, RecordCommand};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::{Device, DigestCredentials, User};
use crate::route::{Dialled, resolve};

/// Part of each conflict that only keeps a phone at its home.
pub const DOES_NOT_ROAM: &str = "does not roam";

/// What a home publishes.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Survey {
    pub phones: Vec<Phone>,
    /// Its other numbers.
    pub services: Vec<String>,
    /// See [`Home::emergency_routes`].
    pub emergency: Vec<String>,
    /// See [`Home::internal_numbers`].
    pub internal: Vec<String>,
    /// See [`Home::unadopted`].
    pub unadopted: Vec<String>,
}

impl Survey {
    /// The record with the fields that its node writes.
    #[must_use]
    pub fn noted_in(&self, home: &Home) -> Home {
        let some = |all: &[String]| Vec::from_iter(all.iter().take(MOST_PATTERNS).cloned());
        let mut home = Home {
            emergency_routes: some(&self.emergency),
            internal_numbers: some(&self.internal),
            unadopted: some(&self.unadopted),
            ..home.clone()
        };
        // A record has a limited size.
        while !home.unadopted.is_empty() && RecordCommand::put("home", &home, Expect::Any).is_err() {
            home.unadopted.pop();
        }
        home
    }
}

/// One extension.
#[derive(Clone, PartialEq, Eq)]
pub struct Phone {
    pub endpoint: String,
    pub number: String,
    pub name: String,
    pub mailbox: Option<String>,
    /// `None` if its registrations cannot be followed.
    pub max_contacts: Option<u8>,
    /// How it registers at other servers, or why it cannot.
    pub login: Result<Login, String>,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Login {
    pub auth_name: String,
    /// That of its auth at home.
    pub realm: String,
    pub md5_ha1: String,
    pub codecs: Vec<String>,
    pub options: BTreeMap<String, String>,
}

/// What becomes of one number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mirrored {
    pub number: String,
    /// Its number in the federation; empty if it has none.
    pub published: String,
    /// Both are empty for a service.
    pub endpoint: String,
    pub user: String,
    pub roams: bool,
}

/// Removes a user or record from the mirror.
pub struct Removal {
    pub name: String,
    pub command: Command,
    /// If a record needs the user, this takes its number and password. `None` once it has.
    pub retirement: Option<Command>,
}

/// The difference between a home and the map.
#[derive(Default)]
pub struct Mirror {
    pub removals: Vec<Removal>,
    /// To propose in order, after the removals.
    pub commands: Vec<Command>,
    pub numbers: Vec<Mirrored>,
    /// What cannot be mirrored as it is, each with the remedy.
    pub conflicts: Vec<String>,
}

struct Planner<'a> {
    view: &'a MapView<'a>,
    name: &'a str,
    home: &'a Home,
    /// The numbers that no extension may take.
    elsewhere: Elsewhere,
    emergency: Patterns,
    /// The endpoint or service that has each number or name in this plan.
    claimed: BTreeMap<String, String>,
    mirror: Mirror,
}

fn put<K: Kind>(id: &str, record: &K, expect: Expect) -> Result<Command, StoreError> {
    let put = RecordCommand::put(id, record, expect);
    Ok(put.map_err(|why| StoreError::Inconsistent(why.to_string()))?.into())
}

impl Mirror {
    /// For the home `name`, with the record `home`, which the map need not have yet.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of(view: &MapView<'_>, name: &str, home: &Home, survey: &Survey) -> Result<Self, StoreError> {
        // Without the sealing key this fails, and no digest is stored in clear text.
        view.capability_key()?;
        let mut planner = Planner {
            view,
            name,
            home,
            elsewhere: Elsewhere::of(view, name)?,
            emergency: Patterns::of(&survey.emergency),
            claimed: BTreeMap::new(),
            mirror: Self::default(),
        };
        planner.note_findings(survey)?;
        // Numbers come before names, and a number goes to the endpoint that is named after it.
        let mut phones = Vec::from_iter(&survey.phones);
        phones.sort_by_key(|phone| (&phone.number, phone.endpoint != phone.number, &phone.endpoint));
        let published: Vec<Option<String>> = (phones.iter())
            .map(|phone| planner.claim_number(&phone.number, &phone.endpoint))
            .collect::<Result<_, _>>()?;
        for number in &survey.services {
            planner.service(number)?;
        }
        for (phone, published) in phones.into_iter().zip(published) {
            planner.phone(phone, published)?;
        }
        let mut mirror = planner.mirror;
        let kept = mirror.numbers.iter().map(|of| match of.user.as_str() {
            "" => (false, of.published.as_str()),
            user => (true, user),
        });
        mirror.removals = removals(view, |home| Ok(home == name), &kept.collect())?;
        mirror
            .numbers
            .sort_by_cached_key(|of| (of.number.len(), of.number.clone()));
        Ok(mirror)
    }

    /// Removes the mirrors of the homes whose record or node is gone. A record stays for a node that may return.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_former_homes(view: &MapView<'_>) -> Result<Self, StoreError> {
        Self::of_undoing(view, |home| Ok(Home::node(view, home)?.is_none()))
    }

    /// Removes the mirrors of some homes.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_undoing(
        view: &MapView<'_>,
        is_undone: impl Fn(&str) -> Result<bool, StoreError>,
    ) -> Result<Self, StoreError> {
        Ok(Self {
            removals: removals(view, is_undone, &BTreeSet::new())?,
            ..Self::default()
        })
    }
}

/// `kept` has each user id or published number, with whether it is a user's.
fn removals(
    view: &MapView<'_>,
    is_meant: impl Fn(&str) -> Result<bool, StoreError>,
    kept: &BTreeSet<(bool, &str)>,
) -> Result<Vec<Removal>, StoreError> {
    let mut removals = Vec::new();
    for (id, number) in view.records::<HomeNumber>()? {
        if is_meant(&number.value.home)? && !kept.contains(&(false, &number.value.published)) {
            removals.push(Removal {
                command: Command::Batch(vec![RecordCommand::delete::<HomeNumber>(&id, Expect::Any).into()]),
                retirement: None,
                name: id,
            });
        }
    }
    for (id, extension) in view.records::<HomeExtension>()? {
        if is_meant(&extension.value.home)? && !kept.contains(&(true, &id)) {
            let (user, expect) = (UserId::stored(id.clone()), Expect::Any);
            removals.push(Removal {
                retirement: retirement(view, &user, extension.value)?,
                command: Command::Batch(vec![Command::DeleteUser { id: user, expect }]),
                name: id,
            });
        }
    }
    Ok(removals)
}

fn retirement(view: &MapView<'_>, id: &UserId, extension: HomeExtension) -> Result<Option<Command>, StoreError> {
    let (Some(user), Some(_)) = (view.user(id)?, &extension.number) else {
        return Ok(None);
    };
    let (numbers, number, roams, expect) = (Vec::new(), None, false, Expect::Any);
    let user = User { numbers, ..user.value };
    let extension = HomeExtension {
        number,
        roams,
        ..extension
    };
    let mut commands = vec![Command::PutUser { user, expect }, put(id.as_str(), &extension, expect)?];
    for mut device in view.devices_of(id)?.into_iter().map(|device| device.value) {
        device.credentials.md5_ha1 = unusable_digest(view, id.as_str())?;
        commands.push(Command::PutDevice { device, expect });
    }
    Ok(Some(Command::Batch(commands)))
}

/// For a device that only its home may register. It is the same each time, so that it is written once.
fn unusable_digest(view: &MapView<'_>, id: &str) -> Result<String, StoreError> {
    let missing = || StoreError::Inconsistent("the setting capability_key is missing".to_owned());
    let key = service_key(&view.capability_key()?.ok_or_else(missing)?, &format!("digest {id}"));
    Ok(data_encoding::HEXLOWER.encode(&key[..16]))
}

impl Planner<'_> {
    fn note_findings(&mut self, survey: &Survey) -> Result<(), StoreError> {
        if let Some(stored) = self.view.record::<Home>(self.name)?
            && let noted = survey.noted_in(&stored.value)
            && noted != stored.value
        {
            let command = put(self.name, &noted, Expect::Revision(stored.modified))?;
            self.mirror.commands.push(Command::Batch(vec![command]));
        }
        Ok(())
    }

    /// See [`Elsewhere::clash`].
    fn clash(&self, number: &str) -> Option<(String, String)> {
        let remedy = format!("run `fed-node adopt --no-emergency {number}`");
        let own = self
            .emergency
            .find(number)
            .map(|_| ("an emergency number here".to_owned(), remedy));
        self.elsewhere.clash(number).or(own)
    }

    /// What else has this number or name, outside this home.
    fn holder(&self, name: &str) -> Result<Option<String>, StoreError> {
        if let Some((place, _)) = self.clash(name) {
            return Ok(Some(place));
        }
        let user = match resolve(self.view, name)? {
            Some(Dialled::User(user)) => Some(user),
            Some(Dialled::Device(device)) => self.view.device(&device)?.map(|device| device.value.user),
            None => None,
        };
        let (holder, home) = match (user, self.view.record_of_number(&Number::stored(name.to_owned()))?) {
            (Some(user), _) => {
                let home = HomeExtension::of(self.view, user.as_str())?.map(|of| of.home);
                (format!("user {user}"), home)
            }
            (None, Some(record)) if record.kind == HomeNumber::NAME => {
                let of: HomeNumber = self.view.record_or_default(&record.id)?;
                (format!("number {}", of.number), Some(of.home))
            }
            (None, Some(record)) => (record.to_string(), None),
            (None, None) => return Ok(None),
        };
        Ok(match home {
            Some(home) if home == self.name => None,
            Some(home) => Some(format!("taken by {holder} of {home}")),
            None => Some(format!("taken by {holder}")),
        })
    }

    /// The number in the federation, unless it is taken. A further phone with the same number gets none.
    fn claim_number(&mut self, number: &str, claimant: &str) -> Result<Option<String>, StoreError> {
        let published = self.home.published(number);
        if self.claimed.contains_key(&published) {
            return Ok(None);
        }
        if let Some(holder) = self.holder(&published)? {
            let remedy = match self.home.prefix {
                None => "give this server a --prefix",
                Some(_) => "choose another --prefix",
            };
            let remedy = match self.clash(&published) {
                Some((_, ending)) => format!("if it is none, {ending}; otherwise renumber it, or {remedy}"),
                None if published.starts_with('+') => "leave it out with --hide".to_owned(),
                None => remedy.to_owned(),
            };
            let conflict = format!("{number} is not published, because {published} is {holder}: {remedy}");
            self.mirror.conflicts.push(conflict);
            return Ok(None);
        }
        self.claimed.insert(published.clone(), claimant.to_owned());
        Ok(Some(published))
    }

    fn service(&mut self, number: &str) -> Result<(), StoreError> {
        // The mailbox of an extension whose own conflict is named.
        let owner = number.strip_prefix('*').map(|owner| self.home.published(owner));
        if owner.map(|owner| self.holder(&owner)).transpose()?.flatten().is_some() {
            return Ok(());
        }
        let published = self.claim_number(number, "")?.unwrap_or_default();
        let wanted = HomeNumber {
            home: self.name.to_owned(),
            number: number.to_owned(),
            published: published.clone(),
        };
        if !published.is_empty() && HomeNumber::of(self.view, &published)?.is_none_or(|of| wanted != of) {
            let command = put(&HomeNumber::id(&published), &wanted, Expect::Any)?;
            self.mirror.commands.push(Command::Batch(vec![command]));
        }
        self.mirror.numbers.push(Mirrored {
            number: wanted.number,
            published,
            ..Mirrored::default()
        });
        Ok(())
    }

    /// The device id for an endpoint, or why its name cannot be one.
    fn claim_name(&mut self, endpoint: &str) -> Result<Result<DeviceId, String>, StoreError> {
        let Some(id) = DeviceId::new(endpoint)
            .ok()
            .filter(|_| !RESERVED_NAMES.contains(&endpoint))
        else {
            return Ok(Err(
                "its name is reserved, or has characters that a device id cannot have".to_owned(),
            ));
        };
        let twin = self.view.device_spelt_otherwise(&id)?;
        let own = self.claimed.get(endpoint).filter(|claimant| *claimant != endpoint);
        let holder = (self.holder(endpoint)?)
            .or(twin.map(|twin| format!("taken by device {twin}")))
            .or(own.map(|_| "another number of this server".to_owned()));
        Ok(holder.map_or(Ok(id), |holder| Err(format!("its name is {holder}"))))
    }

    fn phone(&mut self, phone: &Phone, published: Option<String>) -> Result<(), StoreError> {
        let (endpoint, number) = (&phone.endpoint, &phone.number);
        let name = self.claim_name(endpoint)?;
        let id = match &name {
            Ok(_) => UserId::new(endpoint.as_str()).ok(),
            Err(_) => UserId::new(format!("{}.{endpoint}", self.name)).ok(),
        };
        let holder = id.as_ref().map(|id| self.holder(id.as_str())).transpose()?.flatten();
        let Some(id) = id.filter(|_| holder.is_none()) else {
            let conflict =
                format!("{number} is not mirrored, because no user id is free for the endpoint {endpoint:?}");
            self.mirror.conflicts.push(conflict);
            return Ok(());
        };
        let login = name.as_ref().and(phone.login.as_ref());
        if let Err(why) = login {
            self.mirror.conflicts.push(format!("{number} {DOES_NOT_ROAM}: {why}"));
        }
        let extension = HomeExtension {
            home: self.name.to_owned(),
            endpoint: endpoint.clone(),
            number: Some(number.clone()),
            roams: login.is_ok(),
            options: login.map(|login| login.options.clone()).unwrap_or_default(),
        };
        let mut user = User::new(id.clone());
        user.display_name.clone_from(&phone.name);
        user.numbers.extend(published.clone().map(Number::stored));
        // The lamp of a phone that stays needs no other server.
        user.mailbox = phone.mailbox.clone().filter(|_| extension.roams);
        if user.validate().is_err() {
            user.mailbox = None;
        }
        if user.validate().and(user.check()).is_err() {
            user.display_name.clear();
        }
        self.mirror.numbers.push(Mirrored {
            number: number.clone(),
            published: published.unwrap_or_default(),
            endpoint: endpoint.clone(),
            user: id.to_string(),
            roams: extension.roams,
        });
        let mut commands = self.user_commands(user, &extension)?;
        if let Ok(device) = &name
            && (phone.max_contacts.is_some() || self.view.device(device)?.is_some())
        {
            commands.extend(self.device_commands(device, id, phone)?);
        }
        self.mirror
            .commands
            .extend((!commands.is_empty()).then_some(Command::Batch(commands)));
        Ok(())
    }

    fn user_commands(&mut self, user: User, extension: &HomeExtension) -> Result<Vec<Command>, StoreError> {
        let (id, mut commands) = (user.id.clone(), Vec::new());
        let stored = self.view.user(&id)?.map(|stored| stored.value);
        // Two extensions may swap their numbers, so all old numbers are released first.
        if stored
            .as_ref()
            .is_some_and(|of| !of.numbers.is_empty() && of.numbers != user.numbers)
        {
            let (numbers, expect) = (Vec::new(), Expect::Any);
            let user = User {
                numbers,
                ..user.clone()
            };
            let release = Command::Batch(vec![Command::PutUser { user, expect }]);
            self.mirror.commands.insert(0, release);
        }
        if stored.as_ref() != Some(&user) {
            // A client may create a user with this id meanwhile.
            let expect = if stored.is_some() { Expect::Any } else { Expect::Absent };
            commands.push(Command::PutUser { user, expect });
        }
        if HomeExtension::of(self.view, id.as_str())?.as_ref() != Some(extension) {
            commands.push(put(id.as_str(), extension, Expect::Any)?);
        }
        Ok(commands)
    }

    fn device_commands(&self, id: &DeviceId, user: UserId, phone: &Phone) -> Result<Vec<Command>, StoreError> {
        let (login, mut commands) = (phone.login.as_ref().ok(), Vec::new());
        let credentials = DigestCredentials {
            realm: login.map_or_else(|| self.view.realm(), |of| Ok(of.realm.clone()))?,
            md5_ha1: login.map_or_else(|| unusable_digest(self.view, id.as_str()), |of| Ok(of.md5_ha1.clone()))?,
        };
        let mut device = Device::new(id.clone(), user, credentials);
        device
            .codecs
            .extend(login.iter().flat_map(|login| login.codecs.clone()));
        device.max_contacts = phone.max_contacts.unwrap_or(10);
        let mut stored = self.view.device(id)?.map(|stored| stored.value);
        if let Some(stored) = &mut stored {
            stored.credentials.md5_ha1 = self.view.ha1(stored)?;
        }
        if stored.as_ref() != Some(&device) {
            let expect = Expect::Any;
            commands.push(Command::PutDevice { device, expect });
        }
        let auth_name = login.map(|login| login.auth_name.as_str());
        let options = DeviceOptions::new(None, auth_name.filter(|name| *name != id.as_str()));
        if self.view.device_options(id)? != options {
            commands.push(put(id.as_str(), &options, Expect::Any)?);
        }
        Ok(commands)
    }
}
