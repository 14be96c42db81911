//! Settings, users, devices and the record kinds under one description, for forms, searches and configuration files.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::settings_write;
use fed_core::command::{Expect, Refusal};
use fed_core::features::blocklist::{Blocklist, BlocklistPart};
use fed_core::kinds::FieldType::{Boolean, Integer, List, Map, Text};
use fed_core::kinds::{
    self, Body, FeatureCodes, Field, Input, Kind, Need, Owner, REDACTED, RecordCommand, RecordRef, Schema, SetBy,
};
use fed_core::records::{CODECS, Role, setting};
use fed_proto::client as pb;
use serde::Serialize;
use serde_json::{Value, json};

use super::convert::{self, BadRequest};

pub const SETTING: &str = "setting";
pub const USER: &str = "user";
pub const DEVICE: &str = "device";

/// The field of a blocklist and of its parts.
pub const CALLERS: &str = "caller";

const fn forward(name: &'static str, label: &'static str, help: &'static str) -> Field {
    Field::new(name, Text, 0, help)
        .labelled(label)
        .input(Input::Dialled)
        .set_by(SetBy::Use)
}

#[rustfmt::skip]
const USER_FIELDS: &[Field] = &[
    Field::new("name", Text, 0, "Shown to the people whom this user calls"),
    Field::new("numbers", List, 0, "Extensions and other numbers that reach this user"),
    Field::new("service_class", Text, 0, "Limits what this user may dial").input(Input::Reference(&["class"])),
    forward("forward_always", "Forward all calls to", "No phone of the user rings"),
    forward("forward_busy", "Forward when busy to", "Also applies with do-not-disturb"),
    forward("forward_no_answer", "Forward when unanswered to", "Applies after the ring timeout"),
    forward("forward_offline", "Forward when offline to", "Applies while no phone is registered"),
    Field::new("do_not_disturb", Boolean, 0, "Calls are treated as busy").set_by(SetBy::Use),
    Field::new("ring", Text, 0, "Whether the devices ring all at once, or one after another")
        .input(Input::Choice(&["all", "sequential"])).advanced(),
    Field::new("ring_timeout", Integer, 0, "Seconds until a call counts as unanswered").advanced(),
    Field::new("mailbox", Text, 0, "Any name turns on voicemail; one like 1001@default is in Asterisk's app_voicemail")
        .labelled("Mailbox name").advanced(),
    Field::new("preferred_nodes", List, 0, "Server whose phones ring first, if they ring one after another")
        .labelled("Preferred servers").input(Input::Reference(&["node"])).advanced(),
];

#[rustfmt::skip]
const DEVICE_FIELDS: &[Field] = &[
    Field::new("user", Text, 0, "User for whom it rings and calls").input(Input::Reference(&[USER])).required(),
    Field::secret("password", 0, "Only its digest is stored", |_| Ok(())).labelled("SIP password"),
    Field::secret("md5_ha1", 0, "Instead of the password: MD5(name:realm:password)", |_| Ok(())),
    Field::new("technology", Text, 0, "Channel driver; sip is chan_sip")
        .input(Input::Choice(&["pjsip", "sip", "iax2"])).advanced(),
    Field::new("transport", Text, 0, "How the phone must connect")
        .input(Input::Choice(&["any", "udp", "tcp", "tls", "webrtc"])).advanced(),
    Field::new("max_contacts", Integer, 0, "Phones that may register at once").advanced(),
    Field::new("codecs", List, 0, "In order of preference; empty: the defaults")
        .input(Input::Choice(CODECS)).advanced(),
];

const SETTING_FIELDS: &[Field] = &[Field::new("value", Text, 0, "Its value")];

/// The fields of one kind of object.
#[derive(Debug)]
pub struct Shape {
    pub name: &'static str,
    pub help: &'static str,
    pub fields: &'static [Field],
    pub defaults: Body,
    /// `None` for settings, users and devices.
    pub schema: Option<&'static Schema>,
    example: Body,
}

/// Why a value is refused.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// A field or `id`; empty if it concerns no single one.
    pub field: &'static str,
    pub why: String,
}

static SHAPES: LazyLock<Vec<Shape>> = LazyLock::new(|| {
    let built_in = |name, help, fields: &'static [Field], defaults: Body, example: Value| {
        let mut shape = Shape {
            name,
            help,
            fields,
            defaults,
            schema: None,
            example: body(example),
        };
        for field in fields {
            shape.defaults.entry(field.name.to_owned()).or_default();
        }
        shape
    };
    let user = pb::User {
        ring: "all".to_owned(),
        ring_timeout_s: 30,
        ..pb::User::default()
    };
    let device = body(json!({"technology": "pjsip", "transport": "any", "max_contacts": 1, "codecs": []}));
    let mut shapes = vec![
        built_in(
            SETTING,
            "Settings of the whole federation",
            SETTING_FIELDS,
            Body::new(),
            json!({}),
        ),
        built_in(
            USER,
            "People, their numbers and their forwards",
            USER_FIELDS,
            user_body(&user, |_| String::new()),
            json!({}),
        ),
        built_in(
            DEVICE,
            "The accounts with which phones register",
            DEVICE_FIELDS,
            device,
            json!({"user": "example"}),
        ),
    ];
    shapes.extend(kinds::all().iter().map(|schema| Shape {
        name: schema.name,
        help: schema.help,
        fields: schema.fields,
        defaults: schema.defaults.clone(),
        schema: Some(schema),
        example: serde_json::from_str(schema.example).unwrap_or_default(),
    }));
    shapes
});

fn body(object: Value) -> Body {
    serde_json::from_value(object).unwrap_or_default()
}

impl Shape {
    pub fn all() -> &'static [Self] {
        &SHAPES
    }

    pub fn named(name: &str) -> Option<&'static Self> {
        SHAPES.iter().find(|shape| shape.name == name)
    }

    /// The shape of a name that the program itself supplies.
    pub fn of(name: &'static str) -> &'static Self {
        Self::named(name).expect("every kind has a shape")
    }

    /// What a node stores for a new object without choices. It includes the defaults that are younger than the kind.
    pub fn defaults_at(&self, level: u32) -> Body {
        let put = RecordCommand::put("default", &FeatureCodes::default(), Expect::Any).ok();
        let completed = put.filter(|_| self.name == FeatureCodes::NAME).and_then(|mut put| {
            put.complete_new(level);
            put.value::<FeatureCodes>()
        });
        completed.map_or_else(|| self.defaults.clone(), |set| body(json!(set)))
    }

    pub fn field(&self, name: &str) -> Option<&'static Field> {
        self.fields.iter().find(|field| field.name == name)
    }

    /// As [`Self::field`], whatever the case and word separators. A list may be named in the singular or the plural.
    pub fn field_spelt(&self, name: &str) -> Option<&'static Field> {
        let name = name.to_ascii_lowercase().replace([' ', '-'], "_");
        let is_list =
            |field: &&Field| field.ty == List && field.name.trim_end_matches('s') == name.trim_end_matches('s');
        self.field(&name).or_else(|| self.fields.iter().find(is_list))
    }

    /// Removes a blocklist's duplicates, and gives a long one the order in which it is read.
    pub fn sort(&self, body: &mut Body) {
        if self.name == Blocklist::NAME && body.get(CALLERS).is_some_and(Value::is_array) {
            let mut callers = texts(body, CALLERS);
            let mut seen = std::collections::HashSet::new();
            callers.retain(|caller| seen.insert(caller.clone()));
            BlocklistPart::sort(&mut callers);
            body.insert(CALLERS.to_owned(), callers.into());
        }
    }

    /// What the object's own record holds, and the bodies of the parts that hold the rest of a long blocklist.
    pub fn split(&self, id: &str, body: &Body) -> (Body, BTreeMap<String, Body>) {
        let (mut own, mut callers) = (body.clone(), texts(body, CALLERS));
        if self.name != Blocklist::NAME || !(1..=BlocklistPart::MOST_CALLERS).contains(&callers.len()) {
            return (own, BTreeMap::new());
        }
        let parts = BlocklistPart::split(id, &mut callers).into_iter();
        own.insert(CALLERS.to_owned(), callers.into());
        let part = |callers: Vec<String>| Body::from([(CALLERS.to_owned(), callers.into())]);
        (own, parts.map(|(id, callers)| (id, part(callers))).collect())
    }

    /// Fails for a blocklist that not even its parts can hold.
    pub fn check_length(&self, body: &Body) -> Result<(), String> {
        let length = body.get(CALLERS).and_then(Value::as_array).map_or(0, Vec::len);
        match self.name == Blocklist::NAME && length > BlocklistPart::MOST_CALLERS {
            true => Err(format!(
                "a blocklist holds at most {} callers: make several",
                BlocklistPart::MOST_CALLERS
            )),
            false => Ok(()),
        }
    }

    pub fn owner(&self) -> Option<Owner> {
        self.schema?.owner
    }

    pub fn read_role(&self) -> Role {
        self.schema.map_or(Role::Reader, |schema| schema.access.read)
    }

    pub fn write_role(&self) -> Role {
        self.schema.map_or(Role::Operator, |schema| schema.access.write)
    }

    /// The id in its canonical spelling; an invalid one is returned as it is.
    pub fn canonical_id(&self, id: &str) -> String {
        let record = self.schema.and_then(|schema| schema.reference(id).ok());
        record.map_or_else(|| id.to_owned(), |record| record.id)
    }

    /// `None` for a setting, and for an invalid record id.
    pub fn reference(&self, id: &str) -> Option<RecordRef> {
        match self.name {
            USER => Some(Owner::User.reference(id)),
            DEVICE => Some(Owner::Device.reference(id)),
            _ => self.schema?.reference(id).ok(),
        }
    }

    /// `body` with the defaults of the fields that are missing or null.
    pub fn complete(&self, body: Body) -> Body {
        let mut complete = self.defaults.clone();
        complete.extend(body.into_iter().filter(|(_, value)| !value.is_null()));
        complete
    }

    /// `body` without the fields that are null or at their default.
    pub fn reduce(&self, body: &Body) -> Body {
        let set = body
            .iter()
            .filter(|(name, value)| !value.is_null() && self.defaults.get(*name) != Some(*value));
        set.map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    /// All that is invalid without regard to the map.
    ///
    /// Validation stops at the first invalid field. That one is therefore replaced, by the example's value and then by
    /// the default, and validation is repeated.
    pub fn problems(&self, mut id: &str, body: &Body) -> Vec<Problem> {
        let (mut body, mut found, mut cleared) = (self.complete(body.clone()), Vec::<Problem>::new(), Vec::new());
        while let Err((name, why)) = self.validate(id, &body) {
            let is_known = |found: &[Problem], name| found.iter().any(|problem| problem.field == name);
            if name == "id" && !is_known(&found, "id") {
                found.push(Problem { field: "id", why });
                id = "example";
                continue;
            }
            let entries = self.fields.iter().find(|field| field.ty == Map && name != "body");
            let Some(field) = self
                .field(&name)
                .or(entries)
                .filter(|field| !cleared.contains(&field.name))
            else {
                if found.is_empty() {
                    found.push(Problem { field: "", why });
                }
                break;
            };
            let default = &self.defaults[field.name];
            if is_known(&found, field.name) {
                cleared.push(field.name);
                body.insert(field.name.to_owned(), default.clone());
                continue;
            }
            let given = body.insert(
                field.name.to_owned(),
                self.example.get(field.name).unwrap_or(default).clone(),
            );
            let why = match field.need {
                Need::Required if given.as_ref() == Some(default) => "this is required".to_owned(),
                _ if field.name == name => why,
                _ => format!("{name}: {why}"),
            };
            found.push(Problem { field: field.name, why });
        }
        found
    }

    /// The name of the first invalid field, and the rule.
    fn validate(&self, id: &str, body: &Body) -> Result<(), (String, String)> {
        self.check_length(body).map_err(|why| (CALLERS.to_owned(), why))?;
        let checked = match (self.name, self.schema) {
            (_, Some(schema)) => schema
                .put(id, &json!(self.split(id, body).0).to_string(), Expect::Any)
                .map(drop)
                .map_err(Into::into),
            (USER, _) => convert::user(user(id, body, |_| None)).map(drop),
            (DEVICE, _) => convert::device(device(id, body, setting::DEFAULT_REALM)).map(drop),
            _ => settings_write::put_setting(put_setting(id, body)).map(drop),
        };
        let (field, why) = match checked {
            Ok(()) => return Ok(()),
            Err(BadRequest::Field { field, why, .. }) => (field.to_owned(), why),
            Err(BadRequest::Invalid(Refusal::Invalid { field, why, .. })) => (field, why),
            Err(other) => ("body".to_owned(), other.to_string()),
        };
        let field = match field.as_str() {
            "display_name" => "name",
            "ring_timeout_s" => "ring_timeout",
            "key" if self.name == SETTING => "body",
            field => field,
        };
        Err((field.to_owned(), why))
    }
}

/// The value of a text field; empty if it is not set.
pub fn text<'b>(body: &'b Body, field: &str) -> &'b str {
    body.get(field).and_then(Value::as_str).unwrap_or_default()
}

pub fn texts(body: &Body, field: &str) -> Vec<String> {
    let items = body.get(field).and_then(Value::as_array).into_iter().flatten();
    items.filter_map(Value::as_str).map(str::to_owned).collect()
}

fn integer(body: &Body, field: &str) -> u32 {
    let value = body.get(field).and_then(Value::as_u64).unwrap_or_default();
    u32::try_from(value).unwrap_or(u32::MAX)
}

pub fn user_body(user: &pb::User, name_of_node: impl Fn(u64) -> String) -> Body {
    let nodes = Vec::from_iter(user.preferred_nodes.iter().copied().map(name_of_node));
    body(json!({
        "name": user.display_name,
        "numbers": user.numbers,
        "service_class": user.service_class,
        "forward_always": user.forward_always,
        "forward_busy": user.forward_busy,
        "forward_no_answer": user.forward_no_answer,
        "forward_offline": user.forward_offline,
        "do_not_disturb": user.do_not_disturb,
        "ring": user.ring,
        "ring_timeout": user.ring_timeout_s,
        "mailbox": user.mailbox,
        "preferred_nodes": nodes,
    }))
}

/// Leaves out the preferred nodes that have no id.
pub fn user(id: &str, body: &Body, id_of_node: impl Fn(&str) -> Option<u64>) -> pb::User {
    let optional = |field| Some(text(body, field).to_owned()).filter(|text| !text.is_empty());
    pb::User {
        id: id.to_owned(),
        display_name: text(body, "name").to_owned(),
        numbers: texts(body, "numbers"),
        service_class: optional("service_class"),
        ring: text(body, "ring").to_owned(),
        ring_timeout_s: integer(body, "ring_timeout"),
        forward_always: optional("forward_always"),
        forward_busy: optional("forward_busy"),
        forward_no_answer: optional("forward_no_answer"),
        forward_offline: optional("forward_offline"),
        do_not_disturb: body.get("do_not_disturb") == Some(&Value::Bool(true)),
        mailbox: optional("mailbox"),
        preferred_nodes: texts(body, "preferred_nodes")
            .iter()
            .filter_map(|name| id_of_node(name))
            .collect(),
    }
}

/// A digest that was not read is [`REDACTED`].
pub fn device_body(device: &pb::Device) -> Body {
    body(json!({
        "user": device.user,
        "password": null,
        "md5_ha1": if device.md5_ha1.is_empty() { REDACTED } else { &device.md5_ha1 },
        "technology": device.technology,
        "transport": device.transport,
        "max_contacts": device.max_contacts,
        "codecs": device.codecs,
    }))
}

pub fn device(id: &str, body: &Body, realm: &str) -> pb::Device {
    let digest = Some(text(body, "md5_ha1")).filter(|digest| *digest != REDACTED);
    pb::Device {
        id: id.to_owned(),
        user: text(body, "user").to_owned(),
        technology: text(body, "technology").to_owned(),
        realm: realm.to_owned(),
        md5_ha1: digest.unwrap_or_default().to_owned(),
        codecs: texts(body, "codecs"),
        transport: text(body, "transport").to_owned(),
        max_contacts: integer(body, "max_contacts"),
    }
}

pub fn put_setting(key: &str, body: &Body) -> pb::PutSettingRequest {
    pb::PutSettingRequest {
        key: key.to_owned(),
        value: text(body, "value").to_owned(),
        expect: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invalid(kind: &'static str, id: &str, values: Value) -> Vec<&'static str> {
        let problems = Shape::of(kind).problems(id, &body(values));
        let mut fields = Vec::from_iter(problems.iter().map(|problem| problem.field));
        fields.sort_unstable();
        fields
    }

    #[test]
    fn every_invalid_field_is_found_and_no_other() {
        let queue = json!({"strategy": "sideways", "ring_timeout": 0, "overflow": "a b", "wrap_up": 3});
        assert_eq!(
            invalid("queue", "a b", queue),
            ["id", "number", "overflow", "ring_timeout", "strategy"]
        );
        let room = json!({"number": ["900"], "wait_for_moderator": true, "node": "a b", "pin": "1"});
        assert_eq!(invalid("room", "a", room), ["node", "pin", "wait_for_moderator"]);
        let trunk = json!({"provider": "p", "options": {"nope": "1"}, "expiry": 1});
        assert_eq!(invalid("trunk", "a", trunk), ["expiry", "options"]);
        let user = json!({"name": "<", "numbers": ["1 2"], "ring_timeout": 999, "forward_busy": "a,b"});
        assert_eq!(
            invalid(USER, "", user),
            ["forward_busy", "id", "name", "numbers", "ring_timeout"]
        );
        assert_eq!(
            invalid(DEVICE, "a", json!({"codecs": ["x"], "max_contacts": 11})),
            ["codecs", "max_contacts", "user"]
        );
        assert_eq!(invalid(SETTING, "locate", json!({"value": "x"})), ["value"]);
    }

    #[test]
    fn the_descriptions_agree_with_validation_and_links() {
        for shape in Shape::all()
            .iter()
            .filter(|shape| shape.schema.is_some_and(|schema| !schema.internal))
        {
            let (name, links) = (shape.name, shape.schema.unwrap().links_of(&shape.example));
            assert_eq!(shape.problems("example", &shape.example), [], "{name}");
            let empty = shape.problems("example", &Body::new());
            for field in shape.fields {
                let is_missing = empty.iter().any(|problem| problem.field == field.name);
                assert!(field.need != Need::Required || is_missing, "{name} {}", field.name);
                assert!(
                    !field.help.contains("--") && !field.help.contains("fed-node"),
                    "{}",
                    field.help
                );
            }
            let inputs = || {
                shape
                    .fields
                    .iter()
                    .map(|field| (field.input, field.texts(&shape.example).count()))
            };
            let picked: usize = inputs()
                .filter(|(input, _)| matches!(input, Input::Destination | Input::Key))
                .map(|(_, count)| count)
                .sum();
            assert_eq!(picked, links.destinations.len(), "{name}");
            for target in &links.references {
                let offers = |input| matches!(input, Input::Reference(kinds) if kinds.contains(&target.kind));
                assert!(
                    inputs().any(|(input, _)| offers(input) || input == Input::Destination) || name == "site",
                    "{name}: {target}"
                );
            }
        }
    }
}
