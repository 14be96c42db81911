//! Parts of the map that are rendered and reconciled on their own.

use fed_core::{
    event::Change,
    features::{
        desk::DeskLogin,
        home::{Home, HomeExtension},
        site::{Location, Site},
    },
    ids::{DeviceId, NodeId, UserId},
    kinds::{Class, DeviceOptions, FeatureCodes, Iax2Secret, Kind, Mailbox, Music, Profile, RecordChange},
    records::setting,
    services::EMERGENCY_NUMBERS,
};

use super::{Key, PEERS, identify, redirect_aor, trunk};
use crate::{client::ObjectType, port::MapPort, trunk_encryption};

/// A part of the map that one change can make differ from Asterisk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The whole map.
    All,
    /// A user, its devices and its numbers.
    User(UserId),
    /// One device.
    Device(DeviceId),
    /// The trunk to one node.
    Node(NodeId),
    /// Other SIP software.
    Peers,
}

impl Scope {
    /// Whether realtime provisioning puts this part into the database.
    pub(crate) fn is_of_user(&self) -> bool {
        matches!(self, Self::User(_) | Self::Device(_))
    }

    /// [`Scope::All`] if this change can have made the node a home, which alters every endpoint there.
    pub(crate) fn of_adoption(change: &Change, port: &dyn MapPort) -> Option<Self> {
        let is_own = matches!(change, Change::NodePut { id } if *id == port.here());
        let is_home = || Home::of(&port.local().view(), port.here()).is_ok_and(|home| home.is_some());
        (is_own && is_home()).then_some(Self::All)
    }

    /// Every object that this part may own, whether or not it does now. Empty for [`Scope::All`] and [`Scope::User`], whose objects the
    /// map itself lists.
    pub fn keys(&self) -> Vec<Key> {
        let keys = |id: &str, kinds: &[ObjectType]| kinds.iter().map(|kind| (*kind, id.to_owned())).collect::<Vec<_>>();
        // An identify was called like its endpoint once.
        let of_trunk = |id: &str, kinds: &[ObjectType]| {
            let mut all = keys(id, kinds);
            all.extend([identify(id), id.to_owned()].map(|id| (ObjectType::Identify, id)));
            all
        };
        match self {
            Self::All | Self::User(_) => Vec::new(),
            Self::Device(id) => {
                let mut all = keys(id.as_str(), &[ObjectType::Auth, ObjectType::Aor, ObjectType::Endpoint]);
                all.push((ObjectType::Aor, redirect_aor(id.as_str())));
                all
            }
            Self::Node(id) => of_trunk(&trunk(*id), &[ObjectType::Aor, ObjectType::Endpoint]),
            Self::Peers => of_trunk(PEERS, &[ObjectType::Endpoint]),
        }
    }

    /// Which part a change concerns; `None` where nothing in Asterisk depends on it, as for a binding: nothing is pushed when a device moves.
    pub fn of_change(change: &Change) -> Option<Self> {
        if let Some(RecordChange { record, schema, .. }) = RecordChange::of(change) {
            return match record.kind {
                Profile::NAME | Class::NAME | FeatureCodes::NAME | Music::NAME | Site::NAME => Some(Self::All),
                // An extension can hide the objects of a device with another id.
                Home::NAME | HomeExtension::NAME => Some(Self::All),
                // Its numbers may have changed.
                _ if schema.takes_calls() => Some(Self::All),
                Mailbox::NAME => UserId::new(record.id).ok().map(Self::User),
                DeviceOptions::NAME | Iax2Secret::NAME | Location::NAME | DeskLogin::NAME => {
                    DeviceId::new(record.id).ok().map(Self::Device)
                }
                _ => None,
            };
        }
        match change {
            Change::UserPut { id } | Change::UserDeleted { id } => Some(Self::User(id.clone())),
            Change::DevicePut { id } | Change::DeviceDeleted { id } => Some(Self::Device(id.clone())),
            Change::NodePut { id } | Change::NodeDeleted { id } => Some(Self::Node(*id)),
            Change::SettingPut { key } | Change::SettingDeleted { key } => match key.as_str() {
                setting::DIALPLAN_CONTEXT | setting::LOCATE | setting::QUALIFY_FREQUENCY | setting::TRUNK_CODECS => {
                    Some(Self::All)
                }
                trunk_encryption::SETTING
                | trunk_encryption::PORT_SETTING
                | setting::TRUNK_MEDIA
                | EMERGENCY_NUMBERS => Some(Self::All),
                setting::SIP_PEERS => Some(Self::Peers),
                _ => None,
            },
            _ => None,
        }
    }
}
