//! What homes change in the objects of a device.

use fed_core::{
    features::home::{Home, HomeExtension, is_digits},
    ids::NodeId,
    kv::StoreError,
    map::MapView,
    services::{EMERGENCY_NUMBERS, Patterns, emergency_numbers},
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

/// The contexts and numbers with which this server can place an emergency call that only the caller's home knows, such as
/// 9911 for its 911. The best one comes first.
pub(crate) fn local_emergency(
    view: &MapView<'_>,
    here: NodeId,
    dialled: &str,
) -> Result<Vec<(&'static str, String)>, StoreError> {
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
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|(context, number)| (*context != LOCAL_EMERGENCY, distance(dialled, number)));
    Ok(all)
}

/// Least for the same number, also behind another digit for the outside line.
fn distance(dialled: &str, number: &str) -> [bool; 4] {
    let is_same_line = dialled.len() > 3 && dialled.get(1..) == number.get(1..);
    [
        number == dialled,
        dialled.ends_with(number),
        number.ends_with(dialled),
        is_same_line,
    ]
    .map(|is| !is)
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
        let home = view.record::<Home>(&extension.home)?.map(|home| home.value);
        let (routes, mut internal) = home
            .map(|of| (of.emergency_routes, of.internal_numbers))
            .unwrap_or_default();
        // The default list has the numbers of several countries. One that the administrator has set is stated.
        if view.setting(EMERGENCY_NUMBERS)?.is_some() {
            let stated = emergency_numbers(view)?;
            internal.retain(|number| stated.find(number).is_none());
        }
        let (of_home, first) = (Patterns::of(&routes).regex(), routes.first().map_or("", String::as_str));
        let regex = format!("{}|{of_home}", emergency_numbers(view)?.regex());
        let local = local_emergency(view, here, first)?.into_iter().next();
        let local = local.map_or("fed-announce,unavailable,1".to_owned(), |(context, number)| {
            format!("{context},{number},1")
        });
        endpoint.fields.extend([
            ("@fed_sos", of_home),
            ("@fed_sos_to", local),
            ("@fed_own", Patterns::of(&internal).regex()),
        ]);
        endpoint
            .fields
            .extend([("@fed_context", own), ("@fed_emergency", regex)]);
        // chan_pjsip takes this server's pickup code before the dialplan could send it home.
        endpoint
            .fields
            .push(("set_var", "FEATURE(pickupexten)=fed-none".into()));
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

#[cfg(test)]
mod tests {
    #[test]
    fn the_nearest_emergency_number_differs_only_in_the_outside_line() {
        for (dialled, nearest) in [("911", "9911"), ("8911", "9911"), ("9112", "9112"), ("0999", "999")] {
            let all = ["9112", "9911", "999"].into_iter();
            assert_eq!(all.min_by_key(|number| super::distance(dialled, number)), Some(nearest));
        }
    }
}
