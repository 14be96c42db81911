//! Homes: servers that keep their own extensions and dialplan.
//!
//! The map holds a read-only [mirror](Mirror) of a home's numbers, and calls to them go to that server's dialplan.

mod access;
mod elsewhere;
#[allow(missing_docs, reason = "its items are hidden: only fed-ari uses them")]
mod mirror;
mod record;
#[cfg(test)]
mod tests;

pub(crate) use access::{is_mirror, may_mirror, objection};
#[doc(hidden)]
pub use elsewhere::Elsewhere;
#[doc(hidden)]
pub use mirror::{DOES_NOT_ROAM, Login, Mirror, Mirrored, Phone, Removal, Survey};
pub use record::{Home, HomeExtension, HomeNumber};
#[doc(hidden)]
pub use record::{NO_NUMBER, is_context, is_digits, is_number};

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

/// The feature level that introduced a home's answers and findings, and its numbers with `+` or `*`.
#[doc(hidden)]
pub const ANSWERS_LEVEL: u32 = 15;

/// The capability of a node that, as a home, keeps its mailboxes from taking the call of a group or queue.
#[doc(hidden)]
pub const TAKES_MEMBERS: &str = "home_members";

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

    /// One of its numbers as the federation dials it. The prefix follows a leading `*`; a number with `+` gets none.
    #[must_use]
    pub fn published(&self, number: &str) -> String {
        let digits = number.trim_start_matches('*');
        let prefix = self.prefix.as_deref().filter(|_| !number.starts_with('+'));
        let stars = &number[..number.len() - digits.len()];
        format!("{stars}{}{digits}", prefix.unwrap_or_default())
    }

    /// Replaces the fields that its node writes by those of `other`.
    fn with_findings_of(self, other: &Self) -> Self {
        Self {
            emergency_routes: other.emergency_routes.clone(),
            internal_numbers: other.internal_numbers.clone(),
            unadopted: other.unadopted.clone(),
            ..self
        }
    }
}

impl HomeNumber {
    /// The id of the record for a number of the federation. An id has no `*` or `+`.
    fn id(published: &str) -> String {
        published.replace('*', "star.").replace('+', "plus.")
    }

    /// The one that the federation dials by this number.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    #[doc(hidden)]
    pub fn of(view: &MapView<'_>, published: &str) -> Result<Option<Self>, StoreError> {
        Ok(view.record::<Self>(&Self::id(published))?.map(|record| record.value))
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

/// Whether a group or queue calls this member through its home's dialplan. The mailbox at a home of an earlier release
/// would take the call from the other members, so its phones ring directly, if they are devices.
pub(crate) fn rings_at_home(planner: &Planner<'_>, user: &UserId) -> Result<bool, StoreError> {
    let view = planner.view;
    let extension = HomeExtension::of(view, user.as_str())?.filter(|of| planner.call.services && of.number.is_some());
    let Some(extension) = extension else { return Ok(false) };
    let node = view.node_by_name(&extension.home)?;
    let is_able = node.is_some_and(|node| node.value.capabilities.iter().any(|name| name == TAKES_MEMBERS));
    Ok(is_able || view.device_ids_of(user)?.is_empty())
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
