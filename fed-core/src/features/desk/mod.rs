//! Hot desking: for a time, a device acts for a user who is not its owner.
//!
//! Whatever concerns calls asks [`MapView::user_at`] and [`MapView::phones_of`]. Administration sees the owner.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::class::{Class, class_of};
use super::codes::Code;
use super::site::LEVEL;
use super::{AtEdges, Declaration, Permission};
use crate::call::service::Service;
use crate::command::{Command, Expect};
use crate::event::Change;
use crate::ids::{DeviceId, UserId};
use crate::kinds::Schema;
use crate::kinds::{
    Access, Field, FieldType, Input, InvalidField, Kind, Owner, RecordChange, RecordCommand, RecordRef, SetBy,
};
use crate::kinds::{deadline, rules};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::{Device, User};

pub(crate) const PERMISSION: Permission = Permission::new("hot-desk", LEVEL);

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<DeskLogin>(AtEdges::WithOwner)])
    .with_permissions(&[PERMISSION])
    .with_codes(&[
        Code::new("desk-login", "*88", Service::DeskLogin, Some(PERMISSION))
            .with_number()
            .since(LEVEL),
        Code::new("desk-logout", "*89", Service::DeskLogout, None).since(LEVEL),
    ]);

/// Who is logged in at the device with the same id.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DeskLogin {
    /// The id of the user.
    pub user: String,
    /// When a node deletes the record.
    pub until: Option<String>,
}

impl DeskLogin {
    /// When it ends by itself.
    #[must_use]
    pub fn end(&self) -> Option<SystemTime> {
        deadline::time(&self.until)
    }

    /// The command that logs the user in at `device`, and out anywhere else.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn log_in(view: &MapView<'_>, user: &User, device: &DeviceId, now: SystemTime) -> Result<Command, StoreError> {
        let hours = class_of(view, user)?.unwrap_or_else(Class::default).desk_hours;
        let login = Self {
            user: user.id.to_string(),
            until: Some(deadline::text(now + Duration::from_secs(3_600 * hours))),
        };
        let put = RecordCommand::put(device.as_str(), &login, Expect::Any);
        let put = put.map_err(|why| StoreError::Inconsistent(why.to_string()))?;
        let left = view.desk_of(&user.id)?.filter(|desk| desk != device);
        let left = left.map(|desk| RecordCommand::delete::<Self>(desk.as_str(), Expect::Any));
        Ok(Command::Batch(left.into_iter().chain([put]).map(Into::into).collect()))
    }

    /// The device that may act for another user after this change.
    #[must_use]
    pub fn reassigned_by(change: &Change) -> Option<DeviceId> {
        match change {
            Change::DevicePut { id } => Some(id.clone()),
            _ => RecordChange::of(change)
                .filter(|change| change.record.kind == Self::NAME)
                .map(|change| DeviceId::stored(change.record.id)),
        }
    }
}

fn user_key(user: &str) -> String {
    format!("the desk login of user |{user}")
}

impl MapView<'_> {
    /// The user for whom a device rings and calls: the one who is logged in there, else its owner.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn user_at(&self, device: &Device) -> Result<UserId, StoreError> {
        Ok(self.guest_at(&device.id)?.unwrap_or_else(|| device.user.clone()))
    }

    /// [`MapView::user_at`] for the device with this id, if it exists.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn user_at_id(&self, device: &DeviceId) -> Result<Option<UserId>, StoreError> {
        let device = self.device(device)?;
        device.map(|device| self.user_at(&device.value)).transpose()
    }

    /// The devices that ring and call for a user, in order.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn phones_of(&self, user: &UserId) -> Result<Vec<DeviceId>, StoreError> {
        let mut phones = Vec::from_iter(self.desk_of(user)?);
        for device in self.device_ids_of(user)? {
            if self.guest_at(&device)?.is_none() {
                phones.push(device);
            }
        }
        phones.sort();
        Ok(phones)
    }

    /// The devices that the alert of an emergency call reaches: also a user's own at which a guest is logged in.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    #[doc(hidden)]
    pub fn alerted_phones_of(&self, user: &UserId) -> Result<BTreeSet<DeviceId>, StoreError> {
        Ok(self
            .device_ids_of(user)?
            .into_iter()
            .chain(self.desk_of(user)?)
            .collect())
    }

    pub(crate) fn guest_at(&self, device: &DeviceId) -> Result<Option<UserId>, StoreError> {
        let login = self.record::<DeskLogin>(device.as_str())?;
        Ok(login.map(|login| UserId::stored(login.value.user)))
    }

    pub(crate) fn desk_of(&self, user: &UserId) -> Result<Option<DeviceId>, StoreError> {
        let login = self.record_of_key(&user_key(user.as_str()))?;
        Ok(login.map(|login| DeviceId::stored(login.id)))
    }
}

impl Kind for DeskLogin {
    const NAME: &'static str = "desk-login";
    const HELP: &'static str = "Hot desking: who is logged in at which device";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new(
            "user",
            FieldType::Text,
            LEVEL,
            "User for whom the device rings and calls",
        )
        .input(Input::Reference(&["user"]))
        .required()
        .set_by(SetBy::Use),
        Field::deadline("until", LEVEL, "When the login ends, such as 8h (default: at logout)").set_by(SetBy::Use),
    ];
    const EXAMPLE: &'static str = r#"{"until":"2100-01-31T18:00:00Z","user":"example"}"#;
    const OWNER: Option<Owner> = Some(Owner::Device);
    const NODE_WRITABLE: bool = true;

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("user", &self.user, rules::id)?;
        rules::optional("until", &self.until, deadline::rule)
    }

    fn references(&self) -> Vec<RecordRef> {
        vec![Owner::User.reference(&self.user)]
    }

    fn keys(&self) -> Vec<String> {
        vec![user_key(&self.user)]
    }
}
