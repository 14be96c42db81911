//! Generates the OpenAPI document from the route table, the role table and the .proto files with their comments.

use std::sync::LazyLock;

use fed_core::kinds::{self, Field, FieldType, Schema};
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use serde_json::{Map, Value, json};

use super::json::{DEVICE, inlined};
use super::routes::{self, ANY_RPC, RPCS, Route, Verb};
use crate::server::grpc::{DESCRIPTORS, PACKAGE};
use crate::service::auth::rules::{path_of, rule};

const JSON: &str = "application/json";
const RECORD_PATH: &str = "/v1/records/{kind}/{id}";

pub(super) static DOCUMENT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", document()));

fn document() -> Value {
    let (mut schemas, mut paths) = (Schemas::default(), json!({}));
    for route in routes::all() {
        if let Some(rpc) = routes::rpc(route.rpc) {
            paths[route.path][format!("{:?}", route.verb).to_lowercase()] = schemas.operation(route, rpc);
        }
    }
    for rpc in RPCS
        .iter()
        .filter(|rpc| routes::all().all(|route| route.rpc != rpc.name()))
    {
        paths[ANY_RPC.path.replace("{rpc}", rpc.name())]["post"] = schemas.operation(&ANY_RPC, rpc);
    }
    for kind in kinds::all().iter().filter(|kind| !kind.internal) {
        schemas.add_kind(kind, &mut paths);
    }
    schemas.add_jobs(&mut paths);
    for (name, meaning) in [
        ("healthz", "The node is running."),
        ("readyz", "The node has a quorum, and its Asterisk is connected."),
    ] {
        let responses = json!({"200": {"description": meaning}, "default": reference("responses", "Error")});
        paths[format!("/{name}")]["get"] = json!({"operationId": name, "security": [], "responses": responses});
    }
    let details = object(json!({
        "status": {"type": "string", "description": "The gRPC code, such as NOT_FOUND."},
        "code": {"type": "string", "description": "The code that `fed-node explain` documents."},
        "message": {"type": "string"},
        "refused_change": {"type": "integer", "description": "The index of the write that failed a batch."},
    }));
    let error = content(JSON, object(json!({ "error": details })));
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Federated Asterisk", "version": env!("CARGO_PKG_VERSION")},
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "schemas": schemas.0,
            "responses": {"Error": {"description": "The request failed.", "content": error}},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
}

/// The schemas of the messages referenced so far.
#[derive(Default)]
struct Schemas(Map<String, Value>);

impl Schemas {
    fn operation(&mut self, route: &Route, rpc: &MethodDescriptor) -> Value {
        let role = rule(&path_of(rpc.name())).map(|role| format!(" Needs the role {role}."));
        let description = comment(&rpc.parent_file(), rpc.path()) + &role.unwrap_or_default();
        let media = if rpc.is_server_streaming() {
            "text/event-stream"
        } else {
            JSON
        };
        let mut operation = json!({
            "operationId": rpc.name(),
            "tags": [rpc.parent_service().name()],
            "description": description.trim(),
            "parameters": self.parameters(route, &rpc.input()),
            "responses": {
                "200": {"description": "Success.", "content": content(media, self.message(&rpc.output()))},
                "default": reference("responses", "Error"),
            },
        });
        if matches!(route.verb, Verb::Put | Verb::Post) {
            let schema = match route.body.and_then(|name| rpc.input().get_field_by_name(name)) {
                Some(field) => self.field(&field),
                None => self.message(&rpc.input()),
            };
            operation["requestBody"] = json!({"required": true, "content": content(JSON, schema)});
        }
        operation
    }

    /// The routes of [`super::jobs`], which have no RPC.
    fn add_jobs(&mut self, paths: &mut Value) {
        let mut report = |name: &str| {
            let message = DESCRIPTORS.get_message_by_name(&format!("{PACKAGE}.{name}"));
            content(JSON, message.map(|message| self.message(&message)).unwrap_or_default())
        };
        let (imported, text) = (report("ImportReport"), json!({"type": "string"}));
        let file = content(
            "application/octet-stream",
            json!({"type": "string", "format": "binary"}),
        );
        let parameter = |name: &str| {
            let (ty, description) = match name {
                "kind" => ("string", "`user`, or a record kind."),
                "dry_run" => ("boolean", "Only report what would change."),
                "keep_going" => (
                    "boolean",
                    "Leave out the entries that have a problem, and import the others.",
                ),
                "update" => ("boolean", "For users: let another system's file change existing ones."),
                "name" => ("string", "For a list of blocked callers: the id of its blocklist."),
                "prune" => ("boolean", "Also delete what is not in the file."),
                _ => (
                    "string",
                    "The `plan` of a dry run. ABORTED if the changes would now differ.",
                ),
            };
            let place = if name == "kind" { "path" } else { "query" };
            json!({"name": name, "in": place, "required": name == "kind", "description": description, "schema": {"type": ty}})
        };
        #[rustfmt::skip]
        let routes = [
            ("post", "/v1/import/{kind}", "Import", "kind dry_run keep_going update name expect", imported.clone(),
                "Imports a file of at most 64 MiB. Needs the role that may write its kind; users need the role admin."),
            ("get", "/v1/export/{kind}", "Export", "kind", content("text/csv", text.clone()),
                "Users or records, without secrets. Needs the role that may read them."),
            ("post", "/v1/configuration", "ApplyConfiguration", "dry_run prune expect", imported,
                "Applies a YAML file. Needs the role operator, and the role for what it writes."),
            ("get", "/v1/configuration", "ExportConfiguration", "", content("text/yaml", text),
                "The whole configuration, without secrets. Needs the role admin."),
            ("get", "/v1/doctor", "Doctor", "", report("DoctorReport"),
                "Checks this node's host and the federation. Needs the role operator."),
        ];
        for (verb, path, id, parameters, reply, description) in routes {
            paths[path][verb] = json!({
                "operationId": id,
                "tags": ["Files"],
                "description": description,
                "parameters": Value::from_iter(parameters.split_whitespace().map(parameter)),
                "responses": {"200": {"description": "Success.", "content": reply}, "default": reference("responses", "Error")},
            });
            if verb == "post" {
                paths[path][verb]["requestBody"] = json!({"required": true, "content": file});
            }
        }
    }

    /// Repeats the routes of one record with the kind's name and its typed body.
    fn add_kind(&mut self, kind: &Schema, paths: &mut Value) {
        let words = kind.name.split('-').map(|word| word[..1].to_uppercase() + &word[1..]);
        let name = String::from_iter(words);
        let properties = kind
            .fields
            .iter()
            .map(|field| (field.name.to_owned(), kind_field(kind, field)));
        let (mut body, mut record) = (object(properties.collect()), self.0["Record"].clone());
        body["description"] = kind.help.into();
        record["properties"]["body"] = reference("schemas", &format!("{name}Body"));
        let mut routes = paths[RECORD_PATH].clone();
        routes["put"]["requestBody"]["content"] = content(JSON, record["properties"]["body"].clone());
        routes["get"]["responses"]["200"]["content"] = content(JSON, reference("schemas", &format!("{name}Entry")));
        for (verb, prefix) in [("get", "Get"), ("put", "Put"), ("delete", "Delete")] {
            routes[verb]["operationId"] = format!("{prefix}{name}Record").into();
            if let Some(parameters) = routes[verb]["parameters"].as_array_mut() {
                parameters.retain(|parameter| parameter["name"] != "kind");
            }
        }
        paths[RECORD_PATH.replace("{kind}", kind.name)] = routes;
        self.0
            .extend([(format!("{name}Body"), body), (format!("{name}Entry"), record)]);
    }

    fn parameters(&mut self, route: &Route, request: &MessageDescriptor) -> Vec<Value> {
        let segments = route
            .path
            .split('/')
            .filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
        let in_path: Vec<&str> = segments.filter(|name| *name != "rpc").collect();
        let required = |name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}});
        let mut parameters: Vec<Value> = in_path.iter().map(required).collect();
        if matches!(route.verb, Verb::Put | Verb::Post) && route.body.is_none() {
            return parameters;
        }
        let mut query = |name: &str, field: &FieldDescriptor| {
            parameters.push(json!({"name": name, "in": "query", "schema": self.field(field)}));
        };
        for field in request.fields() {
            let name = field.name();
            match field.kind() {
                _ if in_path.contains(&name) || route.body == Some(name) => {}
                Kind::Message(inner) => inner
                    .fields()
                    .for_each(|field| query(&format!("{name}.{}", field.name()), &field)),
                _ => query(name, &field),
            }
        }
        parameters
    }

    fn message(&mut self, message: &MessageDescriptor) -> Value {
        let name = message.name();
        if !self.0.contains_key(name) {
            // The placeholder ends the recursion if a message contains itself.
            self.0.insert(name.to_owned(), Value::Null);
            let mut properties: Value = message
                .fields()
                .map(|field| (field.name().to_owned(), self.field(&field)))
                .collect();
            if name == DEVICE {
                let description = "Instead of realm and md5_ha1. Only its digest is stored.";
                properties["password"] = json!({"type": "string", "writeOnly": true, "description": description});
            }
            self.0[name] = described(object(properties), &message.parent_file(), message.path());
        }
        reference("schemas", name)
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        let schema = match field.kind() {
            _ if inlined(field.parent_message()) == Some(field.name()) => match field.name() {
                "body" => json!({"type": "object"}),
                "rows" => json!({"type": "array", "items": {"type": "array", "items": {}}}),
                _ => json!({"oneOf": [{"type": "array", "items": {}}, {"type": "object"}]}),
            },
            _ if field.is_map() => json!({"type": "object"}),
            Kind::Message(message) => self.message(&message),
            Kind::Enum(names) => {
                let names: Vec<String> = names.values().map(|value| value.name().to_owned()).collect();
                json!({"type": "string", "enum": names})
            }
            Kind::String => json!({"type": "string"}),
            Kind::Bytes => json!({"type": "string", "contentEncoding": "base64"}),
            Kind::Bool => json!({"type": "boolean"}),
            Kind::Double | Kind::Float => json!({"type": "number"}),
            _ => json!({"type": "integer", "format": "int64"}),
        };
        let schema = if field.is_list() {
            json!({"type": "array", "items": schema})
        } else {
            schema
        };
        described(schema, &field.parent_file(), field.path())
    }
}

fn kind_field(kind: &Schema, field: &Field) -> Value {
    let mut schema = match field.ty {
        FieldType::Integer => json!({"type": "integer", "minimum": 0}),
        FieldType::Boolean => json!({"type": "boolean"}),
        FieldType::List => json!({"type": "array", "items": {"type": "string"}}),
        FieldType::Map => json!({"type": "object", "additionalProperties": {"type": "string"}}),
        _ if kind.defaults[field.name].is_null() => json!({"type": ["string", "null"]}),
        _ => json!({"type": "string"}),
    };
    schema["description"] = field.help.into();
    schema
}

fn object(properties: Value) -> Value {
    json!({"type": "object", "properties": properties})
}

fn content(media: &str, schema: Value) -> Value {
    json!({media: {"schema": schema}})
}

fn reference(section: &str, name: &str) -> Value {
    json!({"$ref": format!("#/components/{section}/{name}")})
}

fn described(mut schema: Value, file: &FileDescriptor, path: &[i32]) -> Value {
    let text = comment(file, path);
    if !text.is_empty() {
        schema["description"] = text.into();
    }
    schema
}

/// The comment above the element at `path` of a .proto file, on one line.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = &file.file_descriptor_proto().source_code_info;
    let location = source
        .iter()
        .flat_map(|source| &source.location)
        .find(|location| location.path == path);
    let text = location.map_or("", |location| location.leading_comments());
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
