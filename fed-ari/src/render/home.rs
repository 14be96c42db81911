//! What homes change in the objects of a device.

use fed_core::{
    features::home::{Home, HomeExtension, is_digits},
    ids::NodeId,
    kv::StoreError,
    map::MapView,
    services::{Patterns, emergency_numbers},
    trunks::emergency_routes,
};

use super::{DEVICES_CONTEXT, Object, class::set};
use crate::{
    client::ObjectType,
    names::{GUEST_CONTEXT, HINTS_CONTEXT, LOCAL_EMERGENCY, NOWHERE},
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

/// Where this server sends an emergency call whose number only the caller's home knows, such as 9911 for its 911.
pub(crate) fn local_emergency(view: &MapView<'_>, here: NodeId, dialled: &str) -> Result<Option<String>, StoreError> {
    let own = Home::of(view, here)?
        .into_iter()
        .flat_map(|(_, home)| home.emergency_routes);
    let own = own
        .filter(|number| is_digits(number))
        .map(|number| (LOCAL_EMERGENCY, number));
    let all = own.chain(
        emergency_routes(view)?
            .into_keys()
            .map(|number| ("fed-emergency", number.to_string())),
    );
    let best = all.min_by_key(|(context, number)| (*context != LOCAL_EMERGENCY, !dialled.ends_with(number)));
    Ok(best.map(|(context, number)| format!("{context},{number},1")))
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
        let routes = routes.unwrap_or_default();
        let (of_home, first) = (Patterns::of(&routes).regex(), routes.first().map_or("", String::as_str));
        let regex = format!("{}|{of_home}", emergency_numbers(view)?.regex());
        let local = local_emergency(view, here, first)?.unwrap_or("fed-announce,unavailable,1".to_owned());
        endpoint.fields.extend([("@fed_sos", of_home), ("@fed_sos_to", local)]);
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
