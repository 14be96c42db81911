//! Converts between JSON and protobuf messages.
//!
//! This is the protobuf JSON mapping with snake_case names, integers as numbers and explicit defaults. Two exceptions
//! spare clients some work: JSON text in a string field is inlined, and a device may have a `password`.

use std::collections::HashMap;

use fed_core::kinds::{DeviceOptions, Kind as _};
use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};
use serde::de::value::MapDeserializer;
use serde_json::{Map, Value, json};

use super::bounded;
use super::routes::{Route, Verb};

type Object = Map<String, Value>;
pub(super) type Parameters = Vec<(String, String)>;

pub(super) const DEVICE: &str = "Device";
/// The RPCs whose requests can contain a device.
pub(super) const WRITES_DEVICES: [&str; 3] = ["PutDevice", "Write", "WriteRecords"];

/// The string field of this message that holds JSON text.
pub(super) fn inlined(message: &MessageDescriptor) -> Option<&'static str> {
    match message.name() {
        "Record" | "PutRecordRequest" => Some("body"),
        "SqlRequest" => Some("parameters"),
        "SqlReply" => Some("rows"),
        _ => None,
    }
}

/// Builds an encoded request. Parameters are named by field paths such as `expect.revision`.
pub(super) fn request(
    route: &Route,
    message: &MessageDescriptor,
    parameters: &Parameters,
    body: &[u8],
    realm: Option<&str>,
) -> Result<Vec<u8>, String> {
    // A PUT replaces the object, so a forgotten body must not count as an empty one.
    let body: Object = match body.is_empty() && route.verb != Verb::Put {
        true => Object::new(),
        false => bounded::parse(body, message.name() == "UploadSoundRequest")?,
    };
    let mut request = match route.body {
        Some(field) => Value::from_iter([(field, body)]),
        None => Value::Object(body),
    };
    for (path, text) in parameters {
        set(message, &mut request, path, text).map_err(|why| format!("parameter {path:?}: {why}"))?;
    }
    if let Some(realm) = realm {
        hash_passwords(message, &mut request, realm)?;
    }
    visit(message, &mut request, &mut |message, object| {
        if let Some(value) = inlined(message).and_then(|field| object.get_mut(field))
            && !value.is_null()
        {
            *value = value.to_string().into();
        }
        Ok(())
    })?;
    match DynamicMessage::deserialize(message.clone(), &request) {
        Ok(request) => Ok(request.encode_to_vec()),
        Err(why) => Err(format!(
            "request{}: {why}",
            invalid_field(message, &request).unwrap_or_default()
        )),
    }
}

/// Converts an encoded reply.
pub(super) fn reply(message: &MessageDescriptor, bytes: &[u8]) -> Result<Value, String> {
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .stringify_64_bit_integers(false)
        .skip_default_fields(false);
    let mut reply = DynamicMessage::decode(message.clone(), bytes)
        .map_err(|why| why.to_string())?
        .serialize_with_options(serde_json::value::Serializer, &options)
        .map_err(|why| why.to_string())?;
    visit(message, &mut reply, &mut |message, object| {
        if let Some(value) = inlined(message).and_then(|field| object.get_mut(field)) {
            *value = serde_json::from_str(value.as_str().unwrap_or_default()).map_err(|why| why.to_string())?;
        }
        Ok(())
    })?;
    Ok(reply)
}

fn field(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    message
        .get_field_by_name(name)
        .or_else(|| message.get_field_by_json_name(name))
}

fn set(message: &MessageDescriptor, target: &mut Value, path: &str, text: &str) -> Result<(), String> {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    let field = field(message, name).ok_or_else(|| {
        let names: Vec<String> = message.fields().map(|field| field.name().to_owned()).collect();
        format!("unknown field; the fields are [{}]", names.join(", "))
    })?;
    let slot = target
        .as_object_mut()
        .ok_or("its parent is not an object")?
        .entry(field.name());
    let value = match field.kind() {
        Kind::Message(inner) => return set(&inner, slot.or_insert(json!({})), rest, text),
        _ if !rest.is_empty() => return Err(format!("{name} has no fields")),
        Kind::Bool => Value::Bool(text.parse().map_err(|_| "must be true or false")?),
        Kind::Enum(_) => text.to_ascii_uppercase().into(),
        // The JSON mapping accepts numbers as strings.
        _ => text.into(),
    };
    if field.is_list() {
        slot.or_insert(json!([]))
            .as_array_mut()
            .ok_or("must be a list")?
            .push(value);
    } else if *slot.or_insert(value.clone()) != value {
        return Err("the request also gives a different value".to_owned());
    }
    Ok(())
}

/// Calls `each` for every message in `value`, innermost first.
fn visit(
    message: &MessageDescriptor,
    value: &mut Value,
    each: &mut impl FnMut(&MessageDescriptor, &mut Object) -> Result<(), String>,
) -> Result<(), String> {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(|item| visit(message, item, each)),
        Value::Object(object) => {
            for (name, value) in object.iter_mut() {
                if let Some(Kind::Message(inner)) = field(message, name).map(|field| field.kind()) {
                    visit(&inner, value, each)?;
                }
            }
            each(message, object)
        }
        _ => Ok(()),
    }
}

fn text<'a>(object: &'a Object, name: &str) -> &'a str {
    object.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Replaces each device's password with its digest. The service layer refuses a digest for a device with an
/// authentication name unless the same request states that name, so the request is the only place to look for one.
fn hash_passwords(message: &MessageDescriptor, request: &mut Value, realm: &str) -> Result<(), String> {
    let mut auth_names = HashMap::new();
    visit(message, request, &mut |_, record| {
        if text(record, "kind") == DeviceOptions::NAME
            && let Some(name) = record.get("body").and_then(|body| body["auth_name"].as_str())
            && !name.is_empty()
        {
            auth_names.insert(text(record, "id").to_owned(), name.to_owned());
        }
        Ok(())
    })?;
    visit(message, request, &mut |message, device| {
        if message.name() != DEVICE || !device.contains_key("password") {
            return Ok(());
        }
        let (id, password) = (text(device, "id"), text(device, "password"));
        if password.is_empty() || !text(device, "md5_ha1").is_empty() {
            return Err(format!(
                "password of device {id:?}: must be a non-empty string, given without md5_ha1"
            ));
        }
        let digest = fed_client::ha1(auth_names.get(id).map_or(id, String::as_str), realm, password);
        device.remove("password");
        device.insert("realm".to_owned(), realm.into());
        device.insert("md5_ha1".to_owned(), digest.into());
        Ok(())
    })
}

/// The path of the first invalid field, such as `.user.numbers`, which the deserializer's errors lack.
fn invalid_field(message: &MessageDescriptor, value: &Value) -> Option<String> {
    if let Value::Array(items) = value {
        let mut items = items.iter().enumerate();
        return items.find_map(|(index, item)| Some(format!("[{index}]{}", invalid_field(message, item)?)));
    }
    value.as_object()?.iter().find_map(|(name, value)| {
        let alone = MapDeserializer::<_, serde_json::Error>::new([(name.as_str(), value)].into_iter());
        DynamicMessage::deserialize(message.clone(), alone).err()?;
        let inner = field(message, name).and_then(|field| invalid_field(field.kind().as_message()?, value));
        Some(format!(".{}{}", name.escape_debug(), inner.unwrap_or_default()))
    })
}

#[cfg(test)]
mod fuzz {
    use super::super::routes::{ANY_RPC, rpc};
    use super::*;
    use crate::fuzzing::fuzz;

    #[test]
    fn a_damaged_request_is_refused_or_becomes_a_valid_message() {
        let message = rpc("WriteRecords").unwrap().input();
        let body = json!({"writes": [
            {"change": {"put_device": {"device": {"id": "a", "password": "b"}, "expect": {"revision": 7}}}},
            {"put": {"kind": "device-options", "id": "a", "body": {"auth_name": "c"}}},
        ]});
        let corpus = [format!("dry_run=true={body}").into_bytes()];
        fuzz(
            "HTTP request",
            &corpus,
            &["writes.put.", "null", "[]", "{}", "-1e999"],
            |bytes| {
                let input = String::from_utf8_lossy(bytes);
                let [name, value, body] = input.splitn(3, '=').collect::<Vec<_>>()[..] else {
                    return false;
                };
                let parameters = vec![(name.to_owned(), value.to_owned())];
                request(&ANY_RPC, &message, &parameters, body.as_bytes(), Some("realm"))
                    .map(|encoded| fed_proto::client::WriteRecordsRequest::decode(&encoded[..]).unwrap())
                    .is_ok()
            },
        );
    }
}
