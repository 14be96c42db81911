//! What homes change in the objects of a device.

use fed_core::{
    features::home::{Home, HomeExtension},
    ids::NodeId,
    kv::StoreError,
    map::MapView,
    services::{Patterns, emergency_numbers},
};

use super::{DEVICES_CONTEXT, Object, class::set};
use crate::{
    client::ObjectType,
    names::{GUEST_CONTEXT, HINTS_CONTEXT, NOWHERE},
};

/// Whether a device gets no objects here, because its endpoint is in the files of this server or may only be in another's.
pub(super) fn is_own_file(
    view: &MapView<'_>,
    here: NodeId,
    device: &str,
    extension: Option<&HomeExtension>,
) -> Result<bool, StoreError> {
    Ok(extension.is_some_and(|of| !of.roams) || HomeExtension::user_at(view, here, device)?.is_some())
}

/// Runs last, and overrides the rest.
pub(super) fn apply(
    view: &MapView<'_>,
    here: NodeId,
    extension: Option<&HomeExtension>,
    objects: &mut [Object],
) -> Result<(), StoreError> {
    let Some(endpoint) = objects.iter_mut().find(|object| object.kind == ObjectType::Endpoint) else {
        return Ok(());
    };
    if let Some(extension) = extension {
        // The administrator's context for the federation's phones may have this server's emergency routes.
        let own = endpoint.get("context").filter(|own| *own != DEVICES_CONTEXT);
        let own = own.unwrap_or(NOWHERE).to_owned();
        let routes = view
            .record::<Home>(&extension.home)?
            .map(|home| home.value.emergency_routes);
        let numbers = [emergency_numbers(view)?, Patterns::of(routes.unwrap_or_default())];
        let regex = numbers.map(|numbers| numbers.regex()).join("|");
        endpoint
            .fields
            .extend([("@fed_context", own), ("@fed_emergency", regex)]);
        set(endpoint, "context", GUEST_CONTEXT);
        set(endpoint, "subscribe_context", HINTS_CONTEXT);
    }
    // A global TRANSFER_CONTEXT, as FreePBX has, would give a transfer the rights of this server's own phones.
    let is_chosen = |(name, value): &(&str, String)| *name == "set_var" && value.contains("TRANSFER_CONTEXT=");
    if (extension.is_some() || Home::of(view, here)?.is_some()) && !endpoint.fields.iter().any(is_chosen) {
        let context = endpoint.get("context").unwrap_or_default();
        endpoint
            .fields
            .insert(0, ("set_var", format!("TRANSFER_CONTEXT={context}")));
    }
    Ok(())
}
