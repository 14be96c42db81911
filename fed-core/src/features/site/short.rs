//! Short numbers: a phone may omit its site's prefix, unless the rest is a number of its own.

use std::net::IpAddr;

use super::record::{LONGEST_PREFIX, prefix_key};
use super::{Sites, exist};
use crate::call::{Call, Origin};
use crate::features::class::emergency_numbers;
use crate::features::codes::Code;
use crate::features::outbound::is_internal;
use crate::ids::{DeviceId, NodeId, Number};
use crate::kv::StoreError;
use crate::map::MapView;

/// An emergency number is never short, even if only the administrator's dialplan routes it.
fn may_be_short(view: &MapView<'_>, digits: &str) -> Result<bool, StoreError> {
    let is_number = digits.len() >= 2 && digits.bytes().all(|c| c.is_ascii_digit());
    Ok(is_number && emergency_numbers(view)?.find(digits).is_none())
}

/// What the phones of some site may dial for `number`.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn short_numbers<'n>(view: &MapView<'_>, number: &'n str) -> Result<Vec<&'n str>, StoreError> {
    let mut found = Vec::new();
    if exist(view)? {
        for (prefix, rest) in (1..=LONGEST_PREFIX).filter_map(|length| number.split_at_checked(length)) {
            if view.record_of_key(&prefix_key(prefix))?.is_some() && may_be_short(view, rest)? {
                found.push(rest);
            }
        }
    }
    Ok(found)
}

/// What the call's actor means, if it has dialled a short number, alone or after a feature code.
pub(crate) fn expand(view: &MapView<'_>, call: &Call<'_>) -> Result<Option<String>, StoreError> {
    match (&call.actor, call.origin) {
        (Some(actor), Origin::Dialled | Origin::Forwarded | Origin::Transferred) => {
            expand_at(view, (actor, call.address), call.here, call.dialled)
        }
        _ => Ok(None),
    }
}

/// The full form of what a device has dialled, if that is a short number.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn expand_for(
    view: &MapView<'_>,
    device: &DeviceId,
    here: NodeId,
    dialled: &str,
) -> Result<Option<String>, StoreError> {
    expand_at(view, (device, None), here, dialled)
}

/// As [`expand_for`], with the address from which the device has called.
///
/// # Errors
/// [`StoreError`] when the store fails.
#[doc(hidden)]
pub fn expand_at(
    view: &MapView<'_>,
    (device, address): (&DeviceId, Option<IpAddr>),
    here: NodeId,
    dialled: &str,
) -> Result<Option<String>, StoreError> {
    if !exist(view)? {
        return Ok(None);
    }
    let short = Code::parse(view, dialled)?.map_or(dialled, |(_, number)| number);
    if is_internal(view, short)? || !may_be_short(view, short)? {
        return Ok(None);
    }
    let sites = Sites::read(view)?;
    let site = sites.of_caller_at(view, Some(device), here, address)?;
    let Some(prefix) = site.and_then(|(_, site)| site.prefix.as_ref()) else {
        return Ok(None);
    };
    let full = Number::stored(format!("{prefix}{short}"));
    let exists = view.number(&full)?.is_some() || view.record_of_number(&full)?.is_some();
    Ok(exists.then(|| format!("{}{full}", &dialled[..dialled.len() - short.len()])))
}
