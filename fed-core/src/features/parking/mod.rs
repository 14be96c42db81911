//! Where a call may be parked.

mod record;

pub use record::ParkingLot;

use super::codes::Code;
use super::{AtEdges, Declaration, Permission};
use crate::call::service::Service;
use crate::ids::{Number, UserId};
use crate::kinds::Kind;
use crate::kinds::Schema;
use crate::kv::StoreError;
use crate::map::MapView;

pub(crate) const PERMISSION: Permission = Permission::new("park", 6).adding_call();

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<ParkingLot>(AtEdges::All)])
    .with_permissions(&[PERMISSION])
    .with_codes(&[Code::new("park", "*70", Service::Park, Some(PERMISSION))]);

/// A parking slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Slot {
    /// Its number.
    pub number: u32,
    /// Seconds until a call returns from it.
    pub return_after: u32,
}

impl Slot {
    /// The slot with the dialled number, if there is one.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn named(view: &MapView<'_>, dialled: &str) -> Result<Option<Self>, StoreError> {
        let holder = view.record_of_number(&Number::stored(dialled.to_owned()))?;
        let Some(holder) = holder.filter(|holder| holder.kind == ParkingLot::NAME) else {
            return Ok(None);
        };
        let lot = view.record::<ParkingLot>(&holder.id)?;
        Ok(lot.and_then(|lot| Self::of_lot(&lot.value).find(|slot| dialled.parse() == Ok(slot.number))))
    }

    /// The slots that a user's park code tries, in order: those of the user's lots, or else of the lots without members.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_user(view: &MapView<'_>, user: Option<&UserId>) -> Result<Vec<Self>, StoreError> {
        let lots = view.records::<ParkingLot>()?.into_iter().map(|(_, lot)| lot.value);
        let is_member = |lot: &ParkingLot| user.is_some_and(|user| lot.member.contains(&user.to_string()));
        let (own, mut shared): (Vec<_>, Vec<_>) = lots.partition(is_member);
        shared.retain(|lot| own.is_empty() && lot.member.is_empty());
        Ok(own.iter().chain(&shared).flat_map(Self::of_lot).collect())
    }

    fn of_lot(lot: &ParkingLot) -> impl Iterator<Item = Self> + use<> {
        let return_after = lot.return_after;
        lot.slots().map(move |number| Self { number, return_after })
    }
}
