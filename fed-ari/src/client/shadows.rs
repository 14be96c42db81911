//! Endpoints from Asterisk's own files that have the name of a device.
//!
//! Such an endpoint is the device, as between an import and its cut-over, unless it has another password. It is then
//! another phone that happens to have the same extension.

use std::collections::{BTreeSet, HashMap};

use fed_core::{
    features::home::HomeExtension,
    ids::{DeviceId, NodeId},
    map::MapView,
};
use parking_lot::Mutex;

use super::{AriClient, AriError, Fields, ObjectType};
use crate::{digest::md5_hex, names::is_ours, port::MapPort};

/// For each such name, whether the endpoint was last found to be another phone.
pub(super) type Shadows = Mutex<HashMap<DeviceId, bool>>;

/// The endpoints that provisioning has yet to read, and that may therefore be such.
pub(super) type Unverified = Mutex<BTreeSet<String>>;

/// `None` if that cannot be told, as of a digest for another realm.
fn is_auth_of(auth: &Fields, view: &MapView<'_>, id: &DeviceId) -> Option<bool> {
    let device = view.device(id).ok()??.value;
    let (digest, field) = (view.ha1(&device).ok()?, |name| auth.get(name).unwrap_or_default());
    let of_password = md5_hex(&format!(
        "{}:{}:{}",
        field("username"),
        device.credentials.realm,
        field("password")
    ));
    let stored = [field("md5_cred"), field("password_digest").rsplit(':').next()?];
    let is_same = of_password == digest || stored.iter().any(|stored| stored.eq_ignore_ascii_case(&digest));
    let is_comparable = !field("password").is_empty() || field("realm") == device.credentials.realm;
    (is_same || is_comparable).then_some(is_same)
}

/// Whether this node is the device's home. If not, an endpoint of that name here is another phone whatever its password
/// if the device has another home, or (`true`) if the endpoint is mirrored as another user.
fn mirrored(view: &MapView<'_>, here: NodeId, device: &DeviceId) -> (bool, Option<bool>) {
    match HomeExtension::user_at(view, here, device.as_str()) {
        Ok(Some(user)) => (user.as_str() == device.as_str(), Some(true)),
        _ => (
            false,
            matches!(HomeExtension::of(view, device.as_str()), Ok(Some(_))).then_some(false),
        ),
    }
}

impl AriClient {
    /// Notes that Asterisk's own files have an object with this name. Returns whether that is new.
    pub(crate) fn note_shadow(&self, device: &DeviceId) -> bool {
        let mut shadows = self.inner.shadows.lock();
        !shadows.contains_key(device) && shadows.insert(device.clone(), false).is_none()
    }

    pub(crate) fn set_unverified(&self, endpoints: BTreeSet<String>) {
        *self.inner.unverified.lock() = endpoints;
    }

    pub(crate) fn is_unverified(&self, device: &DeviceId) -> bool {
        self.inner.unverified.lock().contains(device.as_str())
    }

    /// The result of the last [`AriClient::check_foreign`].
    pub(crate) fn is_foreign(&self, device: &DeviceId) -> bool {
        self.inner.shadows.lock().get(device) == Some(&true)
    }

    /// Whether the endpoint of this name is another phone. Asks Asterisk only about the names that were noted or
    /// are unverified.
    pub(crate) async fn check_foreign(&self, port: &dyn MapPort, device: &DeviceId) -> Result<bool, AriError> {
        let (is_own, is_other) = mirrored(&port.local().view(), port.here(), device);
        if is_own && self.is_foreign(device) {
            self.set_global(&format!("FED_FOREIGN_{device}"), "").await?;
        }
        if is_own {
            self.inner.shadows.lock().remove(device);
        } else if is_other == Some(true) || self.inner.unverified.lock().remove(device.as_str()) {
            self.note_shadow(device);
        }
        if !self.inner.shadows.lock().contains_key(device) {
            return Ok(false);
        }
        let endpoint = self.get_object(ObjectType::Endpoint, device.as_str()).await?;
        let Some(endpoint) = endpoint.filter(|fields| !is_ours(device.as_str(), &fields.joined("aors"))) else {
            self.inner.shadows.lock().remove(device);
            return Ok(false);
        };
        let auths = endpoint.joined("auth");
        let mut is_foreign = !auths.is_empty();
        for name in auths.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            if let Some(auth) = self.get_object(ObjectType::Auth, name).await? {
                is_foreign &= is_auth_of(&auth, &port.local().view(), device) == Some(false);
            }
        }
        is_foreign |= is_other.is_some();
        // For `fed-site`. The value stops matching once the endpoint is replaced by the device's.
        if is_foreign || self.is_foreign(device) {
            let mark = is_foreign.then(|| md5_hex(&format!("~{}", endpoint.joined("aors"))));
            self.set_global(&format!("FED_FOREIGN_{device}"), &mark.unwrap_or_default())
                .await?;
        }
        if self.inner.shadows.lock().insert(device.clone(), is_foreign) == Some(false) && is_foreign {
            tracing::warn!(%device, "an endpoint of Asterisk's own has this name, but is another phone; it stays local");
        }
        Ok(is_foreign)
    }
}
