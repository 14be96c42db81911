//! Routes the calls of a device whose user has a service class through the context `fed-class`.
//!
//! Asterisk also uses an endpoint's context for its transfers and forwards. The rules are extended fields of the
//! endpoint, so they apply without fed-node and exist whenever the endpoint does.

use fed_core::{
    kv::StoreError,
    map::MapView,
    records::User,
    services::{Feature, Patterns, class_of, emergency_numbers},
};

use super::Object;
use crate::client::ObjectType;

const CONTEXT: &str = "fed-class";

/// Runs after the profile is applied, and overrides it.
pub(super) fn apply(view: &MapView<'_>, user: &User, objects: &mut [Object]) -> Result<(), StoreError> {
    let endpoint = objects.iter_mut().find(|object| object.kind == ObjectType::Endpoint);
    let (Some(class), Some(endpoint)) = (class_of(view, user)?, endpoint) else {
        return Ok(());
    };
    let context = endpoint.get("context").unwrap_or_default().to_owned();
    if endpoint.get("subscribe_context").is_none_or(str::is_empty) {
        set(endpoint, "subscribe_context", &context);
    }
    set(endpoint, "context", CONTEXT);
    if !class.has(Feature::Transfer) && !class.has(Feature::Park) {
        set(endpoint, "allow_transfer", "no");
    }
    let diversions = [Feature::Forward, Feature::Transfer]
        .into_iter()
        .filter(|feature| class.has(*feature));
    let actions: Vec<&str> = diversions.map(Feature::name).chain(["dial"]).collect();
    endpoint.fields.extend([
        ("@fed_context", context),
        ("@fed_emergency", emergency_numbers(view)?.regex()),
        ("@fed_actions", actions.join("|")),
        ("@fed_allow", Patterns::of(&class.allow).regex()),
        ("@fed_deny", Patterns::of(&class.deny).regex()),
    ]);
    Ok(())
}

pub(super) fn set(endpoint: &mut Object, name: &'static str, value: &str) {
    endpoint.fields.retain(|(other, _)| *other != name);
    endpoint.fields.insert(0, (name, value.to_owned()));
}
