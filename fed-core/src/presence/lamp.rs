//! What a busy lamp shows.

use serde::{Deserialize, Serialize};

use super::{Call, CallState, Slot, Table};
use crate::ids::DeviceId;
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Dialled, resolve};

/// The state of a busy lamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Lamp {
    /// Unknown, or not registered at any live node.
    Unavailable,
    /// Registered and without a call, or a free parking slot.
    Idle,
    /// Do-not-disturb is on, or a phone has as many calls as its `device_state_busy_at`.
    Busy,
    /// Ringing.
    Ringing,
    /// In a call, or an occupied parking slot.
    InUse,
    /// In a call while another one rings.
    RingingInUse,
    /// Every call is on hold.
    OnHold,
}

impl Lamp {
    /// The lamp for these calls; `None` if there are none.
    #[must_use]
    pub fn of_calls(calls: &[Call]) -> Option<Self> {
        let count = |state| calls.iter().filter(|call| call.state == state).count();
        Some(match count(CallState::Ringing) {
            _ if calls.is_empty() => return None,
            0 if count(CallState::Held) == calls.len() => Self::OnHold,
            0 => Self::InUse,
            ringing if ringing == calls.len() => Self::Ringing,
            _ => Self::RingingInUse,
        })
    }

    /// The same for the calls of one device, whose profile may set `device_state_busy_at`.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_device(view: &MapView<'_>, device: &DeviceId, calls: &[Call]) -> Result<Option<Self>, StoreError> {
        let answered = calls.iter().filter(|call| call.state != CallState::Ringing).count();
        if answered > 0 {
            let profile = view.profile_of(&view.device_options(device)?)?;
            let limit = profile
                .options
                .get("device_state_busy_at")
                .and_then(|limit| limit.parse().ok());
            if limit.is_some_and(|limit| (1..=answered).contains(&limit)) {
                return Ok(Some(Self::Busy));
            }
        }
        Ok(Self::of_calls(calls))
    }

    /// The lamp for a number, user, device or parking slot.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_name(view: &MapView<'_>, table: &Table, name: &str) -> Result<Self, StoreError> {
        if let Some(lamp) = table.hint(name) {
            return Ok(lamp);
        }
        let (devices, user) = match resolve(view, name)? {
            Some(Dialled::User(user)) => (view.phones_of(&user)?, view.user(&user)?),
            Some(Dialled::Device(device)) => (vec![device], None),
            None => {
                return Ok(match Slot::named(view, name)? {
                    Some(slot) if table.parked_at(slot.number).is_some() => Self::InUse,
                    Some(_) => Self::Idle,
                    None => Self::Unavailable,
                });
            }
        };
        if let Some(lamp) = Self::of_calls(&table.calls(&devices)) {
            for device in devices.iter().filter(|_| lamp != Self::RingingInUse) {
                if Self::of_device(view, device, &table.calls(std::slice::from_ref(device)))? == Some(Self::Busy) {
                    return Ok(Self::Busy);
                }
            }
            return Ok(lamp);
        }
        let do_not_disturb = user.is_some_and(|user| user.value.do_not_disturb);
        for device in &devices {
            if !view.live_bindings_of(device)?.is_empty() {
                return Ok(if do_not_disturb { Self::Busy } else { Self::Idle });
            }
        }
        Ok(Self::Unavailable)
    }

    /// The devices whose calls [`Lamp::of_name`] reads.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn devices_of(view: &MapView<'_>, name: &str) -> Result<Vec<DeviceId>, StoreError> {
        match resolve(view, name)? {
            Some(Dialled::User(user)) => view.phones_of(&user),
            Some(Dialled::Device(device)) => Ok(vec![device]),
            None => Ok(Vec::new()),
        }
    }

    /// Asterisk's name for the device state.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unavailable => "UNAVAILABLE",
            Self::Idle => "NOT_INUSE",
            Self::Busy => "BUSY",
            Self::Ringing => "RINGING",
            Self::InUse => "INUSE",
            Self::RingingInUse => "RINGINUSE",
            Self::OnHold => "ONHOLD",
        }
    }
}
