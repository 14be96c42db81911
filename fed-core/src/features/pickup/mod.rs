//! Which call a pickup or a call pull takes.

mod record;

pub use record::PickupGroup;

use std::collections::BTreeSet;

use super::codes::Code;
use super::{AtEdges, Declaration, Permission};
use crate::call::service::Service;
use crate::ids::{DeviceId, UserId};
use crate::kinds::Schema;
use crate::kv::StoreError;
use crate::map::MapView;
use crate::presence::{Call, CallState, Table};

pub(crate) const PICKUP: Permission = Permission::new("pickup", 6).adding_call();
pub(crate) const PULL: Permission = Permission::new("pull", 6);

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<PickupGroup>(AtEdges::All)])
    .with_permissions(&[PICKUP, PULL])
    .with_codes(&[
        Code::new("pickup", "*40", Service::Pickup, Some(PICKUP)),
        Code::new("pickup-directed", "**", Service::DirectedPickup, Some(PICKUP)).needing_number(),
        Code::new("pull", "*11", Service::Pull, Some(PULL)),
    ]);

/// The call that has rung longest at a user's devices.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn directed_pickup(view: &MapView<'_>, table: &Table, ringing: &UserId) -> Result<Option<Call>, StoreError> {
    Ok(ringing_calls(table, &view.phones_of(ringing)?).into_iter().next())
}

/// The call that has rung longest in the user's pickup groups, or in the groups that the profile of `device` picks up.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn group_pickup(
    view: &MapView<'_>,
    table: &Table,
    user: &UserId,
    device: Option<&DeviceId>,
) -> Result<Option<Call>, StoreError> {
    let groups = view
        .records::<PickupGroup>()?
        .into_iter()
        .map(|(_, group)| group.value.member);
    let colleagues: BTreeSet<String> = groups
        .filter(|members| members.contains(&user.to_string()))
        .flatten()
        .collect();
    let picks = device.map(|device| profile_groups(view, device, "pickup_group"));
    let picks = picks.transpose()?.unwrap_or_default();
    let others: BTreeSet<&DeviceId> = table.active_devices().filter(|other| Some(*other) != device).collect();
    for call in ringing_calls(table, &others.into_iter().cloned().collect::<Vec<_>>()) {
        if let Some(ringing) = view.user_at_id(&call.device)?
            && (colleagues.contains(ringing.as_str())
                || !picks.is_disjoint(&profile_groups(view, &call.device, "call_group")?))
        {
            return Ok(Some(call));
        }
    }
    Ok(None)
}

/// The call that `device` pulls from the user's other devices or mobile: an active one before a held one, and the latest first.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn pull(
    view: &MapView<'_>,
    table: &Table,
    user: &UserId,
    device: Option<&DeviceId>,
) -> Result<Option<Call>, StoreError> {
    let mut calls = table.calls(&view.phones_of(user)?);
    // A call on the user's mobile is listed under one of the phones, with a Local channel.
    let is_elsewhere = |call: &Call| Some(&call.device) != device || call.channel.starts_with("Local/");
    calls.retain(|call| is_elsewhere(call) && matches!(call.state, CallState::Up | CallState::Held));
    Ok(calls
        .into_iter()
        .max_by_key(|call| (call.state == CallState::Up, call.since_ms)))
}

/// Oldest first.
fn ringing_calls(table: &Table, devices: &[DeviceId]) -> Vec<Call> {
    let mut calls = table.calls(devices);
    calls.retain(|call| call.state == CallState::Ringing);
    calls.sort_by_key(|call| call.since_ms);
    calls
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Numbered(u8),
    Named(String),
}

/// The groups in a profile option such as `call_group=1,3-5`, and in its `named_` counterpart.
fn profile_groups(view: &MapView<'_>, device: &DeviceId, option: &str) -> Result<BTreeSet<Group>, StoreError> {
    let profile = view.profile_of(&view.device_options(device)?)?;
    let items = |option: &str| -> Vec<String> {
        let items = profile.options.get(option).into_iter().flat_map(|list| list.split(','));
        items
            .map(|item| item.trim().to_owned())
            .filter(|item| !item.is_empty())
            .collect()
    };
    let mut groups: BTreeSet<Group> = items(&format!("named_{option}"))
        .into_iter()
        .map(Group::Named)
        .collect();
    for item in items(option) {
        let (low, high) = item.split_once('-').unwrap_or((&item, &item));
        if let (Ok(low), Ok(high)) = (low.parse::<u8>(), high.parse::<u8>()) {
            groups.extend((low..=high).map(Group::Numbered));
        }
    }
    Ok(groups)
}
