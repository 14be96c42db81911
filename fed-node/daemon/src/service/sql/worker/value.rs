//! Conversions between SQLite's values and JSON.

use std::cmp::Ordering;

use rusqlite::types::ValueRef;
use serde_json::Value;

/// Turns a boolean into 0 or 1, and an array or object into its JSON text.
pub(crate) fn scalar(value: Value) -> Value {
    match value {
        Value::Bool(flag) => u8::from(flag).into(),
        Value::Array(_) | Value::Object(_) => value.to_string().into(),
        value => value,
    }
}

/// Arrays and objects must have passed through [`scalar`].
pub(crate) fn to_sql(value: &Value) -> ValueRef<'_> {
    match (value, value.as_i64()) {
        (_, Some(integer)) => ValueRef::Integer(integer),
        (Value::String(text), _) => ValueRef::Text(text.as_bytes()),
        (Value::Bool(flag), _) => ValueRef::Integer(i64::from(*flag)),
        _ => value.as_f64().map_or(ValueRef::Null, ValueRef::Real),
    }
}

/// A blob becomes hexadecimal text, and infinity null.
pub(super) fn to_json(value: ValueRef<'_>) -> Value {
    match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(integer) => integer.into(),
        ValueRef::Real(real) => real.into(),
        ValueRef::Text(text) => String::from_utf8_lossy(text).into(),
        ValueRef::Blob(bytes) => data_encoding::HEXUPPER.encode(bytes).into(),
    }
}

/// SQLite's order: null, numbers, then text by its bytes.
pub(super) fn compare(a: &Value, b: &Value) -> Ordering {
    let [a, b] = [a, b].map(|value| (value.as_str(), value.as_f64(), value.as_i64()));
    a.partial_cmp(&b).unwrap_or(Ordering::Equal)
}

pub(in crate::service::sql) fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
