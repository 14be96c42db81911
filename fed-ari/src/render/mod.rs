//! Rendering: what the map means for one Asterisk, as PJSIP objects and global variables.
//!
//! Pure: the same map, node and capabilities give the same objects. Whole objects always, because a PUT on an existing object merges.

pub(crate) mod annotation;
mod attribute;
pub(crate) mod caller_id;
mod class;
mod device;
mod home;
pub(crate) mod lamps;
mod meaning;
mod numbers;
mod profile;
mod scope;
mod trunk;

pub(crate) use home::local_emergency;

use std::collections::BTreeMap;

use fed_core::{
    ids::{DeviceId, NodeId, UserId},
    kv::StoreError,
    map::MapView,
};

use crate::client::{Capabilities, ObjectType};

pub(crate) use crate::names::FORWARDING_CONTACT;
pub use crate::names::{
    ASKING_CONTEXT, DEVICES_CONTEXT, NO_MESSAGES, OUTSIDE_CONTEXT, PEERS, PULSE, PUT_EXTEN, TRUNK_CONTEXT,
    device_of_channel, devices_variable, identify, is_ours, is_redirect_aor, redirect_aor, trunk,
};
pub(crate) use crate::names::{MESSAGES_CONTEXT, PROBE};
pub use attribute::{Attribute, Meaning, attribute};
pub use device::LOCATE_DIRECTLY;
pub(crate) use device::allowed_codecs;
pub(crate) use meaning::one_address;
pub use meaning::same_meaning;
pub(crate) use numbers::{CODES, NUMBERS_LOADED, may_outlive_its_number};
pub(crate) use profile::{is_foreign_music, music_class, music_of};
pub use scope::Scope;
pub(crate) use trunk::{NO_NATIVE_BRIDGE, has_direct_media, hooks_every_leg, wants_direct_media};

/// Which object: auths sort before aors, aors before endpoints, endpoints before identifies, the order in which they are to be made.
pub type Key = (ObjectType, String);

/// One PJSIP object, whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// Its kind.
    pub kind: ObjectType,
    /// Its id.
    pub id: String,
    /// Every field that the federation cares about and this version knows.
    pub fields: Vec<(&'static str, String)>,
}

impl Object {
    /// Which object it is.
    pub fn key(&self) -> Key {
        (self.kind, self.id.clone())
    }

    /// A field's value. As in Asterisk, the last occurrence wins.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.fields.iter().rfind(|(n, _)| *n == name).map(|(_, v)| v.as_str())
    }
}

/// What one Asterisk should hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Desired {
    /// PJSIP objects.
    pub objects: BTreeMap<Key, Object>,
    /// Global variables of the dialplan: whom a number rings while fed-node is down.
    pub globals: BTreeMap<String, Global>,
}

/// A global variable of the dialplan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Global {
    /// Whose number it is for.
    pub user: UserId,
    /// The user's devices, with `&` between them.
    pub devices: String,
}

impl Global {
    /// The variable's value: as many whole devices as the dialplan can expand.
    pub(crate) fn value(&self) -> &str {
        crate::limits::split_list(&self.devices, crate::limits::VARIABLE).0
    }

    /// Whether it lists the device.
    pub fn names(&self, device: &DeviceId) -> bool {
        self.devices.split('&').any(|id| id == device.as_str())
    }
}

/// What rendering has to know besides the map.
#[derive(Clone, Debug)]
pub struct Target {
    /// The node whose Asterisk it is.
    pub here: NodeId,
    /// What that Asterisk can do.
    pub capabilities: Capabilities,
    /// `host:port` of the redirect server as that Asterisk reaches it, such as `127.0.0.1:5070`, with URI parameters such as
    /// `;transport=tcp` behind it.
    pub redirect: String,
}

impl Target {
    /// An object with the attributes that this Asterisk knows; the others are left out.
    fn object(&self, kind: ObjectType, id: impl Into<String>, fields: Vec<(&'static str, String)>) -> Object {
        let known = |name: &str| {
            attribute(kind, name)
                .and_then(|a| a.needs)
                .is_none_or(|feature| self.capabilities.has(feature))
        };
        Object {
            kind,
            id: id.into(),
            fields: fields.into_iter().filter(|(name, _)| known(name)).collect(),
        }
    }
}

impl Desired {
    fn add(&mut self, objects: impl IntoIterator<Item = Object>) {
        self.objects
            .extend(objects.into_iter().map(|object| (object.key(), object.stamped())));
    }
}

/// Everything this Asterisk should hold.
///
/// # Errors
/// Where the map cannot be read.
pub fn render(view: &MapView<'_>, target: &Target) -> Result<Desired, StoreError> {
    render_scope(view, target, &Scope::All)
}

/// What this Asterisk should hold of one part of the map; what [`Scope::keys`] names and this does not hold should not be there.
///
/// # Errors
/// Where the map cannot be read.
pub fn render_scope(view: &MapView<'_>, target: &Target, scope: &Scope) -> Result<Desired, StoreError> {
    render_part(view, target, scope, true)
}

/// Renders one page of the users behind `after`. Also returns its last user if more may follow.
pub(crate) fn render_users(
    view: &MapView<'_>,
    target: &Target,
    after: Option<&UserId>,
) -> Result<(Desired, Option<UserId>), StoreError> {
    let mut desired = Desired::default();
    let last = device::page(view, target, &device::Settings::read(view)?, after, &mut desired)?;
    Ok((desired, last))
}

/// As [`render_scope`]. Without `users`, [`Scope::All`] omits what belongs to a [`Scope::User`].
pub(crate) fn render_part(
    view: &MapView<'_>,
    target: &Target,
    scope: &Scope,
    users: bool,
) -> Result<Desired, StoreError> {
    let mut desired = Desired::default();
    match scope {
        Scope::All => {
            if users {
                device::all(view, target, &device::Settings::read(view)?, &mut desired)?;
            }
            desired.globals.extend(numbers::of_records(view)?);
            desired.add(trunk::to_all(view, target)?);
            desired.add(trunk::from_peers(view, target)?);
        }
        Scope::User(id) => {
            let settings = device::Settings::read(view)?;
            if let Some(user) = view.user(id)? {
                device::of_user(view, target, &settings, &user.value, &mut desired)?;
            }
        }
        Scope::Device(id) => {
            let settings = device::Settings::read(view)?;
            if let Some(found) = view.device(id)?
                && let Some(user) = view.user(&view.user_at(&found.value)?)?
            {
                desired.add(device::objects(view, target, &settings, &user.value, &found.value)?);
                desired.globals.extend(numbers::globals(view, &user.value)?);
                // A desk's owner has lost it to the user who is logged in.
                if let Some(owner) = view
                    .user(&found.value.user)?
                    .filter(|owner| owner.value.id != user.value.id)
                {
                    desired.globals.extend(numbers::globals(view, &owner.value)?);
                }
            }
        }
        // Each trunk depends on this node's capabilities too.
        Scope::Node(id) if *id == target.here => desired.add(trunk::to_all(view, target)?),
        Scope::Node(id) => {
            if let Some(node) = view.node(*id)? {
                desired.add(trunk::to_node(view, target, &node.value)?);
            }
        }
        Scope::Peers => desired.add(trunk::from_peers(view, target)?),
    }
    Ok(desired)
}
