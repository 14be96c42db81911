//! Where a text message goes.

use super::class::allows;
use super::{Declaration, Permission};
use crate::ids::{DeviceId, NodeId};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::Binding;
use crate::route::{Dialled, resolve};

pub(crate) const PERMISSION: Permission = Permission::new("message", 6);

pub(super) const FEATURE: Declaration = Declaration::new(&[]).with_permissions(&[PERMISSION]);

/// Why a text message is not sent. The sender is shown the error's text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Undeliverable {
    /// The sender is not a device of the federation, or its class lacks the feature.
    #[error("you may not send messages")]
    Forbidden,
    /// No user or device has that number or name.
    #[error("there is no such user")]
    Unknown,
    /// The recipient has no live binding.
    #[error("the recipient is offline")]
    Offline,
    /// The store failed.
    #[error("the server cannot read its data")]
    Store(#[from] StoreError),
}

/// The number under which a message from `sender` appears, and the registrations that receive it.
///
/// # Errors
/// See [`Undeliverable`].
pub fn route_text(
    view: &MapView<'_>,
    sender: &DeviceId,
    dialled: &str,
) -> Result<(String, Vec<Binding>), Undeliverable> {
    let user = crate::call::actor::user_of(view, Some(sender))?.ok_or(Undeliverable::Forbidden)?;
    if !allows(view, &user, PERMISSION)? {
        return Err(Undeliverable::Forbidden);
    }
    // No node is preferred among the sender's registrations.
    let full = super::site::expand_for(view, sender, NodeId::default(), dialled)?;
    let devices = match resolve(view, full.as_deref().unwrap_or(dialled))?.ok_or(Undeliverable::Unknown)? {
        Dialled::User(user) => view.phones_of(&user)?,
        Dialled::Device(device) => vec![device],
    };
    let mut bindings = Vec::new();
    for device in &devices {
        bindings.extend(view.live_bindings_of(device)?.into_iter().map(|binding| binding.value));
    }
    if bindings.is_empty() {
        return Err(Undeliverable::Offline);
    }
    let from = user.numbers.first().map_or(user.id.as_str(), |number| number.as_str());
    Ok((from.to_owned(), bindings))
}
