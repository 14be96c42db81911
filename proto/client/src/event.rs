//! The changes of the map, as types.

use crate::{Result, Watch, pb};

/// One change of the map. It names the object; read that for its content.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// The user with this id was added or changed.
    UserPut(String),
    /// The user with this id was deleted.
    UserDeleted(String),
    /// The device with this id was added or changed.
    DevicePut(String),
    /// The device with this id was deleted.
    DeviceDeleted(String),
    /// A device has registered, or moved here.
    Bound(pb::Binding),
    /// A registration has ended.
    Unbound(pb::Binding, UnboundReason),
    /// The setting with this key was set.
    SettingPut(String),
    /// The setting with this key has its default again.
    SettingDeleted(String),
    /// A record was added or changed.
    #[non_exhaustive]
    RecordPut {
        /// Its kind, as [`Client::record`](crate::Client::record) takes it.
        kind: String,
        /// Its id.
        id: String,
    },
    /// A record was deleted.
    #[non_exhaustive]
    RecordDeleted {
        /// Its kind.
        kind: String,
        /// Its id.
        id: String,
    },
    /// A change of a node, session or token, or one that this version does not know.
    Other(pb::Event),
}

/// Why a registration has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnboundReason {
    /// The device unregistered, or its registration expired.
    Unregistered,
    /// The device registered elsewhere.
    Superseded,
    /// The device was deleted.
    DeviceDeleted,
    /// Its node was removed, or that node's session ended.
    NodeLost,
    /// A reason that this version does not know.
    Other,
}

impl From<pb::Event> for Event {
    fn from(mut event: pb::Event) -> Self {
        let id = event.object.clone();
        let reason = match event.why.as_str() {
            "unregistered" => UnboundReason::Unregistered,
            "superseded" => UnboundReason::Superseded,
            "device_deleted" => UnboundReason::DeviceDeleted,
            "node_deleted" | "dead" => UnboundReason::NodeLost,
            _ => UnboundReason::Other,
        };
        match event.kind.rsplit_once('_').unwrap_or(("", &event.kind)) {
            ("", "bound") => Self::Bound(event.binding.take().unwrap_or_default()),
            ("", "unbound") => Self::Unbound(event.binding.take().unwrap_or_default(), reason),
            ("user", "put") => Self::UserPut(id),
            ("user", "deleted") => Self::UserDeleted(id),
            ("device", "put") => Self::DevicePut(id),
            ("device", "deleted") => Self::DeviceDeleted(id),
            ("setting", "put") => Self::SettingPut(id),
            ("setting", "deleted") => Self::SettingDeleted(id),
            ("node" | "token" | "", _) => Self::Other(event),
            (kind, "put") => Self::RecordPut {
                kind: kind.replace('_', "-"),
                id,
            },
            (kind, "deleted") => Self::RecordDeleted {
                kind: kind.replace('_', "-"),
                id,
            },
            _ => Self::Other(event),
        }
    }
}

impl Watch {
    /// [`Watch::next`] with typed events. [`Watch::revision`] is then their revision.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn next_events(&mut self) -> Result<Vec<Event>> {
        Ok(self.next().await?.events.into_iter().map(Event::from).collect())
    }
}
