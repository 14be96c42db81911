//! Reads objects so that a failure of one does not hide the others.

use crate::{
    client::{AriClient, AriError, Fields, ObjectType},
    render::{is_ours, redirect_aor},
};

/// The object, or `None` if it does not exist. An object that Asterisk cannot return, for example because a value is
/// not valid UTF-8, has no fields ([`Fields::is_unreadable`]) and so differs from whatever is wanted.
///
/// # Errors
/// Only those that concern the whole Asterisk.
pub(crate) async fn object(client: &AriClient, kind: ObjectType, id: &str) -> Result<Option<Fields>, AriError> {
    match client.get_object(kind, id).await {
        Err(error) if error.concerns_one_object() => {
            tracing::debug!(%error, "failed to read an object");
            Ok(Some(Fields::default()))
        }
        other => other,
    }
}

/// A global variable; empty if it is unset or unreadable.
///
/// # Errors
/// As [`object`].
pub(crate) async fn global(client: &AriClient, name: &str) -> Result<String, AriError> {
    match client.get_global(name).await {
        Err(error) if error.concerns_one_object() => Ok(String::new()),
        other => other,
    }
}

/// True if the federation created this endpoint. An unreadable device is recognised by its redirect aor.
///
/// # Errors
/// As [`object`].
pub(crate) async fn is_federation_endpoint(client: &AriClient, id: &str) -> Result<bool, AriError> {
    let Some(fields) = object(client, ObjectType::Endpoint, id).await? else {
        return Ok(false);
    };
    Ok(is_ours(id, fields.get("aors").unwrap_or_default())
        || (fields.is_unreadable() && object(client, ObjectType::Aor, &redirect_aor(id)).await?.is_some()))
}
