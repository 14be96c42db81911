//! What the console builds its forms and pictures from: field descriptions, errors by field, and call flows.

use fed_ari::services::local_time;
use fed_core::call::{Destination, Flow};
use fed_core::ids::Number;
use fed_core::kinds::{Body, Field, Input, Owner, RecordRef};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::route::{Dialled, resolve};
use fed_node_base::records::fields;
use fed_node_base::records::shape::{self, DEVICE, Problem, SETTING, Shape, USER};
use fed_proto::client as pb;
use serde::Deserialize;
use serde_json::{Value, json};

use super::search::{Object, object};
use crate::service::records::lookup::found;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

type Read<T> = Result<T, StoreError>;

/// A request about one object.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Subject {
    kind: String,
    id: String,
    body: Body,
    is_new: bool,
    /// Read the local replica, because there is no quorum.
    local: bool,
}

pub(super) fn consistency(local: bool) -> i32 {
    i32::from(if local {
        pb::Consistency::Local
    } else {
        pb::Consistency::Linearizable
    })
}

pub(super) fn readable(caller: &Caller, kind: &str) -> ServiceResult<&'static Shape> {
    let shape = Shape::named(kind).filter(|shape| shape.name != SETTING);
    let shape = shape.ok_or_else(|| ServiceError::invalid_argument("unknown record kind"))?;
    caller.needs(shape.read_role(), &format!("reading {kind} records"))?;
    Ok(shape)
}

impl ApiService {
    /// Users, devices and the record kinds that the caller may read.
    pub(crate) async fn describe_kinds(&self, caller: &Caller, subject: Subject) -> ServiceResult<Value> {
        let shapes = Shape::all().iter().filter(|shape| readable(caller, shape.name).is_ok());
        let level = self.0.cluster.feature_level();
        let kinds = self.read(consistency(subject.local), false, |reader| {
            shapes.map(|shape| describe(shape, &reader.view, level)).collect()
        });
        kinds.await
    }

    /// Why a write of the object was refused, field by field. It is advice: the write path decides.
    pub(crate) async fn find_problems(&self, caller: &Caller, subject: Subject) -> ServiceResult<Value> {
        let shape = readable(caller, &subject.kind)?;
        let mut problems = shape.problems(&subject.id, &subject.body);
        let conflicts = self.read_many(consistency(subject.local), false, |reader| {
            conflicts(&reader.view, shape, &subject)
        });
        for conflict in conflicts.await? {
            if problems.iter().all(|known| known.field != conflict.field) {
                problems.push(conflict);
            }
        }
        Ok(json!(problems))
    }

    /// The body of a form as a file's would be read: in its stored spelling, and with ids for the numbers of users.
    pub(crate) async fn spell(&self, caller: &Caller, mut subject: Subject) -> ServiceResult<Value> {
        let shape = readable(caller, &subject.kind)?;
        fields::spell(shape, &mut subject.body);
        let resolved = self.read(pb::Consistency::Local as i32, false, |reader| {
            for (kind, text) in fields::numbered_references(shape, &mut subject.body) {
                let ids = match resolve(&reader.view, text)? {
                    Some(Dialled::User(user)) if kind == USER => vec![user.to_string()],
                    Some(Dialled::User(user)) => reader
                        .view
                        .device_ids_of(&user)?
                        .iter()
                        .map(ToString::to_string)
                        .collect(),
                    _ => Vec::new(),
                };
                if let [id] = &ids[..] {
                    text.clone_from(id);
                }
            }
            Ok(json!(subject.body))
        });
        resolved.await
    }

    pub(crate) async fn call_flow(&self, caller: &Caller, subject: Subject) -> ServiceResult<Value> {
        let (record, here) = (
            readable(caller, &subject.kind)?.reference(&subject.id),
            self.0.cluster.id(),
        );
        // With the key, so that warnings can compare secrets. None contains one.
        let flow = self.read_many(consistency(subject.local), true, |reader| {
            record.map_or(Ok(None), |record| Flow::of(&reader.view, &record, here, local_time))
        });
        Ok(json!(found(&subject.kind, &subject.id, flow.await?)?))
    }
}

fn describe(shape: &Shape, view: &MapView<'_>, level: u32) -> Read<Value> {
    let count = match (shape.schema, shape.name) {
        (Some(schema), _) => view.record_count(schema)?,
        (None, USER) => view.counts()?.users,
        (None, _) => view.counts()?.devices,
    };
    let defaults = shape.defaults_at(level);
    let fields = shape.fields.iter().map(|field| {
        json!({
            "name": field.name,
            "label": field.label(),
            "type": if field.is_secret() { "secret" } else { field.ty.name() },
            "help": field.help,
            "default": defaults[field.name],
            "input": field.input,
            "need": field.need,
        })
    });
    Ok(json!({
        "name": shape.name,
        "help": shape.help,
        "owner": shape.owner().map(Owner::name),
        "write_role": shape.write_role().name(),
        "takes_calls": shape.schema.is_some_and(|schema| schema.takes_calls()),
        "count": count,
        "fields": Value::from_iter(fields),
    }))
}

/// What the rest of the map has against the object: missing references, dead ends, and numbers that are taken.
fn conflicts(view: &MapView<'_>, shape: &Shape, subject: &Subject) -> Read<Vec<Problem>> {
    let (body, own, mut found) = (&subject.body, shape.reference(&subject.id), Vec::new());
    let mut report = |field: Option<&Field>, why| {
        found.push(Problem {
            field: field.map_or("id", |field| field.name),
            why,
        })
    };
    let with = |has: &dyn Fn(&Field, &str) -> bool| {
        shape
            .fields
            .iter()
            .find(|field| field.texts(body).any(|text| has(field, text)))
    };
    let stored = object(view, shape, &shape.canonical_id(&subject.id))?;
    let stored = stored.filter(Object::is_stored).map(|stored| stored.body);
    if subject.is_new && stored.is_some() {
        report(None, "it already exists".to_owned());
    }
    let links_of = |body| shape.schema.map(|schema| schema.links_of(body)).unwrap_or_default();
    let (mut links, stored) = (links_of(body), stored.unwrap_or_default());
    links
        .references
        .extend(shape.owner().map(|owner| owner.reference(&subject.id)));
    if shape.name == DEVICE {
        links
            .references
            .insert(Owner::User.reference(shape::text(body, "user")));
    }
    for target in &links.references {
        if !view.exists(target)? {
            let names = |field: &Field, text: &str| {
                field.input != Input::Plain && text.split([':', '+', '=']).any(|part| part == target.id)
            };
            report(with(&names), format!("{target} does not exist"));
        }
    }
    let known = links_of(&stored).destinations;
    for to in links.destinations.iter().filter(|to| !known.contains(to)) {
        let is_own = matches!(to, Destination::Record(record) if Some(record) == own.as_ref());
        if let Some(why) = to.fault(view)?.filter(|_| !is_own) {
            let names = |field: &Field, text: &str| {
                matches!(field.input, Input::Destination | Input::Key) && text.ends_with(&to.text())
            };
            report(with(&names), why);
        }
    }
    let of_user = shape.field("numbers").into_iter().flat_map(|field| field.texts(body));
    for number in of_user.flat_map(Number::new).chain(links.numbers) {
        if let Some(holder) = holder(view, &number)?.filter(|holder| Some(holder) != own.as_ref()) {
            let field =
                with(&|field, text| field.input == Input::Plain && text == number.as_str() && field.name != "name");
            report(
                field.or(shape.fields.first()),
                format!("{number} is in use by {holder}"),
            );
        }
    }
    for key in &links.keys {
        if let Some(holder) = view.record_of_key(key)?.filter(|holder| Some(holder) != own.as_ref()) {
            let key = key.replace('|', "");
            report(
                with(&|_, text| key.ends_with(text)).or(shape.fields.first()),
                format!("{key} is in use by {holder}"),
            );
        }
    }
    if let Some(field) = with(&|field, text| field.input == Input::TimeZone && local_time(text).is_none()) {
        report(Some(field), "this time zone is unknown".to_owned());
    }
    Ok(found)
}

fn holder(view: &MapView<'_>, number: &Number) -> Read<Option<RecordRef>> {
    Ok(match resolve(view, number.as_str())? {
        Some(Dialled::User(id)) => Some(Owner::User.reference(id.as_str())),
        Some(Dialled::Device(id)) => view
            .device(&id)?
            .map(|device| Owner::User.reference(device.value.user.as_str())),
        None => view.record_of_number(number)?,
    })
}
