//! The checks of a write that need the rest of the map: emergency numbers, dead ends, loops, and deletions of what is
//! still in use. They run before a command is proposed, so their rules may change between versions.

use super::loops::{find_loop, forwards};
use super::pattern::{Pattern, Patterns};
use super::{Clock, Destination, Entry, Reach, destination};
use crate::command::{Command, Reply};
use crate::features::class::{EMERGENCY_NUMBERS, EMERGENCY_PROGRESS_TIMEOUT, emergency_numbers};
use crate::features::home;
use crate::features::mobile::Mobile;
use crate::features::outbound::{Outbound, forward_context, hidden_numbers, is_internal};
use crate::ids::{Number, Revision};
use crate::kinds::{self, Class, Kind, Music, Owner, RecordCommand, RecordRef, Schema};
use crate::kv::{Overlay, ReadStore, StoreError};
use crate::machine::Machine;
use crate::map::{FederationMap, MapView};
use crate::records::Forwards;
use crate::route::resolve;

/// Extensions to which Asterisk goes by itself, such as `h` after a hangup.
pub const RESERVED_NAMES: [&str; 10] = ["a", "e", "failed", "fax", "h", "i", "o", "s", "t", "T"];

/// Users read from the map at once.
const PAGE: usize = 1_000;

/// Why a write is refused, with the remedy; `None` if it is not.
pub type Objection = Result<Option<String>, StoreError>;

/// Why a stored record cannot work, each with the remedy.
pub type Warnings = Result<Vec<String>, StoreError>;

/// What [`Kind::objection`] judges a record by.
pub struct Check<'a> {
    /// The map with the record in it.
    pub(crate) view: &'a MapView<'a>,
    pub(crate) before: &'a MapView<'a>,
    pub(crate) record: &'a RecordRef,
    pub(crate) clock: Clock,
}

impl Check<'_> {
    /// For a record whose id becomes a name in Asterisk, and that may prefer a node.
    pub(crate) fn hosted(&self, node: Option<&str>) -> Objection {
        if let Some(name) = node
            && self.view.node_by_name(name)?.is_none()
        {
            return Ok(Some(format!("node {name} does not exist")));
        }
        let twin = self.view.case_twin(self.record)?;
        Ok(twin.map(|other| format!("it differs only in case from {other}, and Asterisk ignores case")))
    }
}

impl Schema {
    /// Why a stored record cannot work: its dead ends, and the [warnings](Kind::warnings) of its kind.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn warnings(&self, view: &MapView<'_>, id: &str, clock: Clock) -> Warnings {
        let Some(stored) = view.record_body(self, id)? else {
            return Ok(Vec::new());
        };
        let (json, record) = (
            serde_json::Value::from_iter(stored.value).to_string(),
            &RecordRef::new(self.name, id),
        );
        let mut warnings = (self.warn)(
            &json,
            &Check {
                view,
                before: view,
                record,
                clock,
            },
        )?;
        for to in view.links(record)?.destinations {
            warnings.extend(match &to {
                Destination::Number(number)
                    if !is_internal(view, number)? && forward_context(view, number)?.is_none() =>
                {
                    Some(format!(
                        "{number} is unknown, no outbound route matches it, and outside_context is not set"
                    ))
                }
                _ => to.fault(view)?,
            });
        }
        Ok(warnings)
    }
}

/// Checks the commands of one request, each against the map as the earlier ones leave it.
pub struct Checker<'s> {
    overlay: Overlay<'s>,
    /// The map after the whole request, if its commands may depend on later ones.
    outcome: Option<Overlay<'s>>,
    revision: Revision,
    /// False if no command needs to be tried out, which spares large imports of users the cost.
    tries: bool,
    emergency: Patterns,
    clock: Clock,
}

impl<'s> Checker<'s> {
    /// For `commands` on the map in `store`, which is at `revision`.
    pub fn new(store: &'s dyn ReadStore, revision: Revision, commands: &[Command], clock: Clock) -> Self {
        let (view, revision) = (MapView::new(store), revision.next());
        let records = commands.iter().filter_map(RecordCommand::of);
        let records: Vec<_> = records.filter(is_tried).collect();
        let mut relays = kinds::all().iter().filter(|schema| is_relay(schema.entry));
        let may_loop = commands.iter().any(|command| loop_start(command).is_some())
            && relays.any(|schema| view.record_count(schema) != Ok(0));
        let sends = records
            .iter()
            .any(|put| put.json.is_none() || !put.links().destinations.is_empty());
        let drops = |command| dropped_numbers(&view, command).is_ok_and(|numbers| !numbers.is_empty());
        let outcome = (commands.len() > 1 && (sends || commands.iter().any(drops))).then(|| {
            let mut outcome = Overlay::new(store);
            for command in commands {
                // A failing store fails the checks too.
                let _ = FederationMap.apply(revision, command.clone(), &mut outcome, &mut Vec::new());
            }
            outcome
        });
        Self {
            overlay: Overlay::new(store),
            outcome,
            revision,
            tries: may_loop || !records.is_empty(),
            emergency: emergency_numbers(&view).unwrap_or_else(|_| Patterns::of([""; 0])),
            clock,
        }
    }

    /// The map before the next command.
    #[must_use]
    pub fn view(&self) -> MapView<'_> {
        MapView::new(&self.overlay)
    }

    /// Checks the next command. What the state machine refuses anyway is left to it.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn objection(&mut self, command: &Command) -> Objection {
        let (before, record) = (self.view(), RecordCommand::of(command));
        if let Some(why) = home::objection(&before, command)? {
            return Ok(Some(why));
        }
        for number in claims(command, record.as_ref()) {
            if self.emergency.find(&number).is_some() && shadows(&before, &number, record.is_some())? {
                return Ok(Some(format!(
                    "{number} is an emergency number: choose another, or change the setting {EMERGENCY_NUMBERS}"
                )));
            }
            if let Some(put) = record.as_ref().filter(|_| RESERVED_NAMES.contains(&number.as_str())) {
                let why = format!("{number:?} is a reserved extension in Asterisk's dialplan");
                return Ok(Some(format!("{}: {why}", put.record)));
            }
        }
        let outcome = self.outcome.as_ref().map(|outcome| MapView::new(outcome));
        let outcome = outcome.as_ref();
        let why = match (command, &record) {
            (_, Some(delete)) if delete.json.is_none() => referrer(&before, outcome, &delete.record)?
                .map(|holder| format!("{}: it is in use by {holder}", delete.record)),
            (Command::PutSetting { key, value, .. }, None) => match check_setting(key, value.as_str()) {
                Ok(()) if key == EMERGENCY_NUMBERS => newly_hidden(&before, outcome, value.as_str())?,
                checked => checked.err().map(|why| format!("value of setting {key}: {why}")),
            },
            (Command::DeleteUser { id, .. }, _) => sender_to(&before, outcome, &Owner::User.reference(id.as_str()))?
                .map(|holder| format!("user {id} is in use by {holder}: change its overflow or destination first")),
            _ => renumbering(&before, outcome, command, record.as_ref())?,
        };
        if why.is_some() || !self.tries {
            return Ok(why);
        }
        let (start, put) = (loop_start(command), record.filter(is_tried));
        if start.is_some() || put.is_some() {
            let mut trial = Overlay::new(&self.overlay);
            let reply = FederationMap.apply(self.revision, command.clone(), &mut trial, &mut Vec::new())?;
            if matches!(reply, Reply::Refused(_)) {
                return Ok(None);
            }
            if let Some(put) = put
                && let Some(why) = self.record_objection(&put, &MapView::new(&trial))?
            {
                return Ok(Some(format!("{}: {why}", put.record)));
            }
            if let Some(start) = start
                && let Some(path) = find_loop(&MapView::new(&trial), &start)?
            {
                return Ok(Some(format!("{start} would form a loop: {path}")));
            }
        }
        FederationMap.apply(self.revision, command.clone(), &mut self.overlay, &mut Vec::new())?;
        Ok(None)
    }

    fn record_objection(&self, put: &RecordCommand, view: &MapView<'_>) -> Objection {
        let Some(json) = &put.json else { return Ok(None) };
        let check = Check {
            view,
            before: &self.view(),
            record: &put.record,
            clock: self.clock,
        };
        if let Some(why) = (put.schema.objection)(json, &check)? {
            return Ok(Some(why));
        }
        let outcome = self.outcome.as_ref().map(|outcome| MapView::new(outcome));
        let (view, known) = (
            outcome.as_ref().unwrap_or(view),
            self.view().links(&put.record)?.destinations,
        );
        // A destination that has broken since it was stored must not block other changes, such as the night switch.
        let added = put.links().destinations.into_iter().filter(|to| !known.contains(to));
        added.filter_map(|to| to.fault(view).transpose()).next().transpose()
    }
}

/// Other companions have no objections, and large imports of users write many.
fn is_tried(command: &RecordCommand) -> bool {
    command.schema.owner.is_none() || command.schema.name == Mobile::NAME
}

fn is_relay(entry: Option<Entry>) -> bool {
    entry.is_some_and(|entry| entry.reach == Reach::Relay)
}

fn check_setting(key: &str, value: &str) -> Result<(), &'static str> {
    match key {
        EMERGENCY_PROGRESS_TIMEOUT if !(2..=30).any(|seconds: u8| seconds.to_string() == value) => {
            Err("use a number of seconds from 2 to 30")
        }
        EMERGENCY_NUMBERS => {
            let texts = value.split(',').map(str::trim);
            texts.clone().try_for_each(|text| Pattern::parse(text).map(drop))?;
            Patterns::of(texts).check_size()
        }
        super::national::NATIONAL_PREFIX => super::national::check(value),
        _ => crate::features::reconnect::check_setting(key, value),
    }
}

/// Refuses to add an extension to the emergency numbers, unless the same request takes its number away.
fn newly_hidden(view: &MapView<'_>, outcome: Option<&MapView<'_>>, value: &str) -> Objection {
    let listed = view.setting(EMERGENCY_NUMBERS)?.and(Some(emergency_numbers(view)?));
    let mut hidden = hidden_numbers(outcome.unwrap_or(view), &Patterns::of(value.split(',')))?;
    hidden.retain(|number| listed.as_ref().is_none_or(|listed| listed.find(number).is_none()));
    Ok(hidden.first().map(|number| {
        format!(
            "{number} is an extension, which would get its emergency calls: give that extension another number first"
        )
    }))
}

/// The numbers and names that the command would make internal.
fn claims(command: &Command, record: Option<&RecordCommand>) -> Vec<String> {
    match (command, record) {
        (Command::PutUser { user, .. }, _) => {
            let numbers = user.numbers.iter().map(Number::as_str);
            numbers.chain([user.id.as_str()]).map(str::to_owned).collect()
        }
        (Command::PutDevice { device, .. }, _) => vec![device.id.as_str().to_owned()],
        (_, Some(put)) if put.schema.takes_calls() => put.links().numbers.into_iter().map(String::from).collect(),
        _ => Vec::new(),
    }
}

/// Whether a user or record would newly hide this emergency number.
///
/// The default setting lists several countries, and 110 or 112 are ordinary extensions in others. So users may keep
/// such a number unless the administrator has listed it, or it has an outbound route.
fn shadows(view: &MapView<'_>, number: &str, is_record: bool) -> Result<bool, StoreError> {
    if resolve(view, number)?.is_some() || view.record_of_number(&Number::stored(number.to_owned()))?.is_some() {
        return Ok(false);
    }
    Ok(is_record || view.setting(EMERGENCY_NUMBERS)?.is_some() || Outbound::find(view, number)?.is_some())
}

/// The user or record through which the command could close a loop.
fn loop_start(command: &Command) -> Option<RecordRef> {
    match command {
        Command::PutUser { user, .. } if user.forwards != Forwards::default() => {
            Some(Owner::User.reference(user.id.as_str()))
        }
        _ => RecordCommand::of(command)
            .filter(|put| is_relay(put.schema.entry))
            .map(|put| put.record),
    }
}

/// A user or record that needs `record` in a way that the map does not index.
fn referrer(
    view: &MapView<'_>,
    outcome: Option<&MapView<'_>>,
    record: &RecordRef,
) -> Result<Option<RecordRef>, StoreError> {
    if record.kind == Music::NAME {
        return Music::first_profile(view, &record.id);
    }
    let is_class = record.kind == Class::NAME;
    let is_target = is_class || Entry::of(record).is_some_and(|entry| entry.reach != Reach::Internal);
    if !is_target || !view.exists(record)? {
        return Ok(None);
    }
    if let Some(holder) = sender_to(view, outcome, record)? {
        return Ok(Some(holder));
    }
    let mut page = view.users(None, PAGE)?;
    while let Some(last) = page.last().map(|user| user.value.id.clone()) {
        for user in page.into_iter().map(|user| user.value) {
            let mut is_referrer = is_class && user.service_class.as_ref() == Some(&record.id);
            for to in forwards(user.forwards) {
                is_referrer |= to.target(view)?.as_ref() == Some(record);
            }
            let user = Owner::User.reference(user.id.as_str());
            if is_referrer && outcome.unwrap_or(view).exists(&user)? {
                return Ok(Some(user));
            }
        }
        page = view.users(Some(&last), PAGE)?;
    }
    Ok(None)
}

/// The first other record that has `target` as a destination.
fn sender_to(
    view: &MapView<'_>,
    outcome: Option<&MapView<'_>>,
    target: &RecordRef,
) -> Result<Option<RecordRef>, StoreError> {
    sender(view, outcome, 0, |record, to| {
        Ok(record != target && to.target(view)?.as_ref() == Some(target))
    })
}

/// The first record with a destination that `matches`, among the kinds from this feature level on. A destination
/// that is gone in the `outcome` of the request does not count.
fn sender(
    view: &MapView<'_>,
    outcome: Option<&MapView<'_>>,
    level: u32,
    matches: impl Fn(&RecordRef, &Destination) -> Result<bool, StoreError>,
) -> Result<Option<RecordRef>, StoreError> {
    // The example sets every field, so it shows whether the kind has destinations.
    let sends = |schema: &&kinds::Schema| {
        schema
            .links(schema.example)
            .is_some_and(|of| !of.destinations.is_empty())
    };
    for schema in kinds::all()
        .iter()
        .filter(|schema| schema.level() >= level)
        .filter(sends)
    {
        for record in records_of(view, schema.name)? {
            for to in view.links(&record)?.destinations {
                if matches(&record, &to)? && outcome.unwrap_or(view).links(&record)?.destinations.contains(&to) {
                    return Ok(Some(record));
                }
            }
        }
    }
    Ok(None)
}

/// The numbers that the command takes away from a user, or from a record that calls enter.
fn dropped_numbers(view: &MapView<'_>, command: &Command) -> Result<Vec<Number>, StoreError> {
    let (mut dropped, kept) = match (command, RecordCommand::of(command)) {
        (Command::PutUser { user, .. }, _) => (
            view.user(&user.id)?.map(|old| old.value.numbers).unwrap_or_default(),
            user.numbers.clone(),
        ),
        (_, Some(put)) if put.schema.takes_calls() => (
            Vec::from_iter(view.links(&put.record)?.numbers),
            Vec::from_iter(put.links().numbers),
        ),
        _ => return Ok(Vec::new()),
    };
    dropped.retain(|number| !kept.contains(number));
    Ok(dropped)
}

/// Refuses to take a number away from a user or record while it is a destination, unless the same request gives it to
/// another. Earlier releases allowed that for overflows and inbound routes, so only the newer kinds object.
fn renumbering(
    view: &MapView<'_>,
    outcome: Option<&MapView<'_>>,
    command: &Command,
    record: Option<&RecordCommand>,
) -> Objection {
    for number in dropped_numbers(view, command)? {
        let named = Destination::Internal(number.to_string());
        if let Some(outcome) = outcome
            && named.fault(outcome)?.is_none()
        {
            continue;
        }
        let is_other = |holder: &RecordRef| record.is_none_or(|put| put.record != *holder);
        if let Some(holder) = sender(view, outcome, destination::LEVEL, |holder, to| {
            Ok(*to == named && is_other(holder))
        })? {
            return Ok(Some(format!(
                "the number {number} is in use by {holder}: change that destination first"
            )));
        }
    }
    Ok(None)
}

fn records_of(view: &MapView<'_>, kind: &'static str) -> Result<Vec<RecordRef>, StoreError> {
    let bodies = kinds::named(kind).map(|schema| view.record_bodies(schema, "", usize::MAX));
    let bodies = bodies.transpose()?.unwrap_or_default();
    Ok(bodies.iter().map(|(id, _)| RecordRef::new(kind, id)).collect())
}
