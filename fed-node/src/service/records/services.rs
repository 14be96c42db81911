//! Checks of classes, groups, queues, rooms and forwards that need more than the record itself.

use fed_core::command::{Command, Reply};
use fed_core::ids::{Number, Revision};
use fed_core::kinds::{
    Class, FeatureCodes, Group, InboundRoute, Kind, Owner, ParkingLot, Queue, RecordCommand, RecordRef, Room, Schema,
};
use fed_core::kv::{Overlay, ReadStore, StoreError};
use fed_core::machine::Machine;
use fed_core::map::{FederationMap, MapView};
use fed_core::records::Forwards;
use fed_core::route::{Dialled, resolve};
use fed_core::services::{
    CAPABILITY, EMERGENCY_NUMBERS, EMERGENCY_PROGRESS_TIMEOUT, Pattern, Patterns, emergency_numbers, find_loop,
};
use fed_core::trunks::Outbound;
use serde_json::Value;

use super::reserved::RESERVED;
use super::trunks;
use crate::service::ServiceError;
use crate::service::error::damaged;

/// Users read from the map at once.
const PAGE: usize = 1_000;

/// Checks the commands of one request, each against the map as the earlier ones leave it.
pub(super) struct Checker<'s> {
    overlay: Overlay<'s>,
    revision: Revision,
    /// Commands are tried only if they may close a loop, or put a trunk or route.
    tries: bool,
    emergency: Patterns,
}

impl<'s> Checker<'s> {
    pub(super) fn new(store: &'s dyn ReadStore, revision: Revision, commands: &[Command]) -> Self {
        let exists = |schema| MapView::new(store).record_count(schema) != Ok(0);
        let mut starts = commands.iter().filter_map(loop_start).peekable();
        let may_loop = starts.peek().is_some()
            && (exists(Schema::of::<Group>())
                || exists(Schema::of::<Queue>())
                || starts.any(|start| start.kind != Owner::User.name()));
        Self {
            overlay: Overlay::new(store),
            revision: revision.next(),
            emergency: emergency_numbers(&MapView::new(store)).unwrap_or_else(|_| Patterns::of([""; 0])),
            tries: may_loop || commands.iter().any(|command| trunks::put_of(command).is_some()),
        }
    }

    pub(super) fn check(&mut self, command: &Command) -> Result<(), ServiceError> {
        match self.objection(command).map_err(|error| damaged(&error))? {
            Some(why) => Err(ServiceError::invalid_argument(why)),
            None => Ok(()),
        }
    }

    fn objection(&mut self, command: &Command) -> Result<Option<String>, StoreError> {
        for number in claims(command) {
            if self.emergency.find(&number).is_some() && shadows(command, &number, &MapView::new(&self.overlay))? {
                return Ok(Some(format!(
                    "{number} is an emergency number: choose another, or change the setting {EMERGENCY_NUMBERS}"
                )));
            }
        }
        if let Command::PutSetting { key, value, .. } = command
            && key == EMERGENCY_PROGRESS_TIMEOUT
            && !(2..=30).any(|seconds: u8| seconds.to_string() == value.as_str())
        {
            return Ok(Some(format!(
                "value of setting {key}: use a number of seconds from 2 to 30"
            )));
        }
        if let Command::PutSetting { key, value, .. } = command
            && key == EMERGENCY_NUMBERS
        {
            let texts = value.as_str().split(',').map(str::trim);
            let valid = texts.clone().try_for_each(|text| Pattern::parse(text).map(drop));
            let why = valid.and(Patterns::of(texts).check_size()).err();
            return Ok(why.map(|why| format!("value of setting {key}: {why}")));
        }
        if let Some(put) = RecordCommand::of(command)
            && let Some(why) = record_objection(&put, &MapView::new(&self.overlay))?
        {
            return Ok(Some(format!("{}: {why}", put.record)));
        }
        if let Command::DeleteUser { id, .. } = command {
            let view = MapView::new(&self.overlay);
            let user = Some(Dialled::User(id.clone()));
            if let Some(holder) = overflows_to(&view, |to| Ok(resolve(&view, to)? == user))? {
                return Ok(Some(format!(
                    "user {id} is in use by {holder}: change its overflow or destination first"
                )));
            }
        }
        if !self.tries {
            return Ok(None);
        }
        let (start, put) = (loop_start(command), trunks::put_of(command));
        if start.is_some() || put.is_some() {
            let mut trial = Overlay::new(&self.overlay);
            let reply = FederationMap.apply(self.revision, command.clone(), &mut trial, &mut Vec::new())?;
            if matches!(reply, Reply::Refused(_)) {
                return Ok(None);
            }
            if let Some(put) = put
                && let Some(why) = trunks::objection(&put, &MapView::new(&trial))?
            {
                return Ok(Some(why));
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
}

/// The numbers and names that the command would make internal.
fn claims(command: &Command) -> Vec<String> {
    match (command, RecordCommand::of(command)) {
        (Command::PutUser { user, .. }, _) => {
            let numbers = user.numbers.iter().map(Number::as_str);
            numbers.chain([user.id.as_str()]).map(str::to_owned).collect()
        }
        (Command::PutDevice { device, .. }, _) => vec![device.id.as_str().to_owned()],
        (_, Some(put)) => [
            put.value::<Group>().map(|group| group.numbers()),
            put.value::<Queue>().map(|queue| queue.numbers()),
            put.value::<Room>().map(|room| room.numbers()),
            put.value::<ParkingLot>().map(|lot| lot.numbers()),
        ]
        .into_iter()
        .flatten()
        .flatten()
        .map(String::from)
        .collect(),
        _ => Vec::new(),
    }
}

/// Whether the command would newly hide this emergency number.
///
/// The default setting lists several countries, and 110 or 112 are ordinary extensions in others. So users may keep
/// such a number unless the administrator has listed it, or it has an outbound route.
fn shadows(command: &Command, number: &str, view: &MapView<'_>) -> Result<bool, StoreError> {
    let record = Number::new(number)
        .ok()
        .map(|number| view.record_of_number(&number))
        .transpose()?;
    if resolve(view, number)?.is_some() || record.flatten().is_some() {
        return Ok(false);
    }
    Ok(RecordCommand::of(command).is_some()
        || view.setting(EMERGENCY_NUMBERS)?.is_some()
        || Outbound::find(view, number)?.is_some())
}

/// The object through which the command could close a loop.
fn loop_start(command: &Command) -> Option<RecordRef> {
    match command {
        Command::PutUser { user, .. } if user.forwards != Forwards::default() => {
            Some(Owner::User.reference(user.id.as_str()))
        }
        _ => {
            Some(RecordCommand::of(command)?.record).filter(|record| [Group::NAME, Queue::NAME].contains(&record.kind))
        }
    }
}

fn record_objection(put: &RecordCommand, view: &MapView<'_>) -> Result<Option<String>, StoreError> {
    let id = &put.record.id;
    if put.change().deleted {
        return Ok(referrer(put, view)?.map(|holder| format!("it is in use by {holder}")));
    }
    if put.value::<Class>().is_some() && view.record_body(put.schema, id)?.is_none() {
        return unready_servers(view);
    }
    if let Some(why) = crate::service::placement::objection(put, view)? {
        return Ok(Some(why));
    }
    if let Some(set) = put.value::<FeatureCodes>() {
        let emergency = emergency_numbers(view)?;
        let taken = set.codes.values().find(|keys| emergency.find(keys).is_some());
        return Ok(taken.map(|keys| format!("{keys} is an emergency number")));
    }
    let (numbers, node) = match (put.value::<Group>(), put.value::<Queue>(), put.value::<Room>()) {
        (Some(group), ..) => (group.number, None),
        (_, Some(queue), _) => (queue.number, queue.node),
        (.., Some(room)) => (room.number, room.node),
        _ => return Ok(None),
    };
    if let Some(number) = numbers.iter().find(|number| RESERVED.contains(&number.as_str())) {
        return Ok(Some(format!(
            "{number:?} is a reserved extension in Asterisk's dialplan"
        )));
    }
    if let Some(name) = node
        && view.node_by_name(&name)?.is_none()
    {
        return Ok(Some(format!("node {name} does not exist")));
    }
    let mut others = view.record_bodies(put.schema, "", usize::MAX)?.into_iter();
    let twin = others.find(|(other, _)| other != id && other.eq_ignore_ascii_case(id));
    Ok(twin.map(|(other, _)| format!("it differs only in case from {other}, and Asterisk ignores case")))
}

/// A reference that the map does not index: a user's class, or a forward or overflow to the record's number.
fn referrer(delete: &RecordCommand, view: &MapView<'_>) -> Result<Option<String>, StoreError> {
    let record = &delete.record;
    let is_target = [Class::NAME, Group::NAME, Queue::NAME, Room::NAME].contains(&record.kind);
    let Some(stored) = view.record_body(delete.schema, &record.id)?.filter(|_| is_target) else {
        return Ok(None);
    };
    let numbers = stored.value.get("number").and_then(Value::as_array);
    let leads_here = |to: &str| numbers.is_some_and(|numbers| numbers.iter().any(|number| number.as_str() == Some(to)));
    if let Some(holder) = overflows_to(view, |to| Ok(leads_here(to)))? {
        return Ok(Some(holder));
    }
    let mut page = view.users(None, PAGE)?;
    while let Some(last) = page.last().map(|user| user.value.id.clone()) {
        for user in page.into_iter().map(|user| user.value) {
            let to = user.forwards;
            if (record.kind == Class::NAME && user.service_class.as_ref() == Some(&record.id))
                || [to.always, to.busy, to.no_answer, to.offline]
                    .iter()
                    .flatten()
                    .any(|to| leads_here(to.as_str()))
            {
                return Ok(Some(format!("user {}", user.id)));
            }
        }
        page = view.users(Some(&last), PAGE)?;
    }
    Ok(None)
}

/// The first group, queue or inbound route whose overflow or destination `is_target` accepts.
fn overflows_to(
    view: &MapView<'_>,
    is_target: impl Fn(&str) -> Result<bool, StoreError>,
) -> Result<Option<String>, StoreError> {
    for schema in [
        Schema::of::<Group>(),
        Schema::of::<Queue>(),
        Schema::of::<InboundRoute>(),
    ] {
        for (id, record) in view.record_bodies(schema, "", usize::MAX)? {
            for field in ["overflow", "to", "closed_to"] {
                if let Some(to) = record.value.get(field).and_then(Value::as_str)
                    && is_target(to)?
                {
                    return Ok(Some(format!("{} {id}", schema.name)));
                }
            }
        }
    }
    Ok(None)
}

/// A class moves its users' devices to the context `fed-class`. On a server without it they could make no call.
fn unready_servers(view: &MapView<'_>) -> Result<Option<String>, StoreError> {
    let nodes = view.nodes()?.into_iter().map(|node| node.value);
    let has_dialplan = |name: &String| name == CAPABILITY || name == fed_ari::classic::WITHOUT_PJSIP;
    let unready: Vec<String> = nodes
        .filter(|node| node.asterisk_version.is_some() && !node.capabilities.iter().any(has_dialplan))
        .map(|node| node.name)
        .collect();
    Ok((!unready.is_empty()).then(|| {
        format!(
            "these servers cannot enforce classes: {}; on each, run `fed-node asterisk-config --write` and reload \
             Asterisk (a simulated Asterisk has no services)",
            unready.join(", ")
        )
    }))
}
