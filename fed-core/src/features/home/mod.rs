//! Homes: servers that keep their own extensions and dialplan.
//!
//! The map holds a read-only [mirror](Mirror) of a home's numbers, and calls to them go to that server's dialplan.

mod access;
#[allow(missing_docs, reason = "its items are hidden: only fed-ari uses them")]
mod mirror;
mod record;
#[cfg(test)]
mod tests;

pub(crate) use access::{is_mirror, may_mirror, objection};
#[doc(hidden)]
pub use mirror::{Login, Mirror, Mirrored, Phone, Removal, Survey};
pub use record::{Home, HomeExtension, HomeNumber};
#[doc(hidden)]
pub use record::{is_context, is_digits};

use super::{AtEdges, Declaration};
use crate::call::service::Service;
use crate::call::{Follows, Planner};
use crate::ids::{DeviceId, NodeId, UserId};
use crate::kinds::Schema;
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::Cause;

/// The feature level that introduced homes.
pub(crate) const LEVEL: u32 = 13;

pub(super) const FEATURE: Declaration = Declaration::new(&[
    || Schema::new::<Home>(AtEdges::All),
    || Schema::new::<HomeExtension>(AtEdges::WithOwner),
    || Schema::new::<HomeNumber>(AtEdges::All),
]);

impl Home {
    /// The name and record of a node, if it is a home.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of(view: &MapView<'_>, node: NodeId) -> Result<Option<(String, Self)>, StoreError> {
        if view.record_count(Schema::of::<Self>())? == 0 {
            return Ok(None);
        }
        let Some(name) = view.node(node)?.map(|node| node.value.name) else {
            return Ok(None);
        };
        Ok(view.record::<Self>(&name)?.map(|home| (name, home.value)))
    }

    /// The node of the home with this name, unless either is gone.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn node(view: &MapView<'_>, name: &str) -> Result<Option<NodeId>, StoreError> {
        let node = view.node_by_name(name)?.map(|node| node.value.id);
        Ok(view.record::<Self>(name)?.and(node))
    }

    /// One of its numbers as the federation dials it.
    #[must_use]
    pub fn published(&self, number: &str) -> String {
        format!("{}{number}", self.prefix.as_deref().unwrap_or_default())
    }
}

impl HomeExtension {
    /// That of the user, or of the device, with this id.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of(view: &MapView<'_>, id: &str) -> Result<Option<Self>, StoreError> {
        Ok(view.record::<Self>(id)?.map(|record| record.value))
    }

    /// The user who mirrors an endpoint of a node's own files.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn user_at(view: &MapView<'_>, node: NodeId, endpoint: &str) -> Result<Option<UserId>, StoreError> {
        let Some((home, _)) = Home::of(view, node)? else {
            return Ok(None);
        };
        let record = view.record_of_key(&record::endpoint_key(&home, endpoint))?;
        Ok(record.map(|record| UserId::stored(record.id)))
    }

    /// The users who mirror the extensions of a home.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn users_of(view: &MapView<'_>, home: &str) -> Result<Vec<UserId>, StoreError> {
        let keys = view.record_keys(&record::endpoint_key(home, ""), usize::MAX)?;
        Ok(keys.into_iter().map(|(_, record)| UserId::stored(record.id)).collect())
    }
}

/// Sends a call for a mirrored user to the home's dialplan. `None` for other users, and if the plan can only ring.
pub(crate) fn enter(
    planner: &mut Planner<'_>,
    user: &UserId,
    follows: Follows,
) -> Result<Option<Result<(), Cause>>, StoreError> {
    let Some(HomeExtension { home, number, .. }) = HomeExtension::of(planner.view, user.as_str())? else {
        return Ok(None);
    };
    let Some(number) = number else {
        planner.explain(format!("its home {home} no longer has it"));
        return Ok(Some(Err(Cause::UnknownUser)));
    };
    planner.explain(format!("it is {number} at its home {home}"));
    let has_services = planner.call.services;
    Ok(has_services.then(|| planner.enter(Service::Home, user.as_str(), follows)))
}

/// Whether only its home's dialplan can ring the user, because another holds the name of its endpoint.
pub(crate) fn lacks_device(view: &MapView<'_>, user: &UserId) -> Result<bool, StoreError> {
    Ok(HomeExtension::of(view, user.as_str())?.is_some() && view.device_ids_of(user)?.is_empty())
}

/// Why a device may not use the federation's trunks and feature codes: its home decides what it may do.
pub(crate) fn restriction(view: &MapView<'_>, actor: Option<&DeviceId>) -> Result<Option<String>, StoreError> {
    let Some(device) = actor else { return Ok(None) };
    let extension = HomeExtension::of(view, device.as_str())?;
    Ok(extension.map(|of| {
        format!(
            "{device} has the outside lines and feature codes of its home {}",
            of.home
        )
    }))
}
