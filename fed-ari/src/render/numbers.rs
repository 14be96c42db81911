//! The global variables by which the dialplan knows the federation's numbers, with or without fed-node.

use fed_core::{
    ids::{DeviceId, Number, UserId},
    kv::StoreError,
    map::MapView,
    records::User,
};

use super::{Global, devices_variable};

/// Set once all numbers are written. Until then the dialplan asks a running fed-node about every number.
pub(crate) const NUMBERS_LOADED: &str = "FED_NUMBERS_LOADED";

/// The device list of a user without devices; an empty variable would count as unset.
const NO_DEVICES: &str = "&";

/// Numbers up to this length can be dialled digit by digit, at the cost of one variable per prefix.
const LONGEST_EXTENSION: usize = 8;

/// The nominal owner of prefixes. Users share them, so only a reconciliation of the whole map removes one.
const SHARED: &str = "fed-prefixes";

impl Global {
    /// Whether the variable belongs to no single user.
    pub(crate) fn is_shared(&self) -> bool {
        self.user.as_str() == SHARED
    }
}

/// The devices behind each number and name of a user, and the prefixes of the numbers.
///
/// A user id that is also the id of its only device needs no variable: the dialplan finds the device.
pub(super) fn globals(view: &MapView<'_>, user: &User) -> Result<Vec<(String, Global)>, StoreError> {
    let ids = view.device_ids_of(&user.id)?;
    let devices = match ids.is_empty() {
        true => NO_DEVICES.to_owned(),
        false => ids.iter().map(DeviceId::as_str).collect::<Vec<_>>().join("&"),
    };
    let numbers = user.numbers.iter().map(Number::as_str);
    let id = user.id.as_str();
    let names = numbers.clone().chain((devices != id).then_some(id));
    let owned = Global {
        user: user.id.clone(),
        devices,
    };
    let shared = Global {
        user: UserId::new(SHARED).expect("the constant is a valid id"),
        devices: NO_DEVICES.to_owned(),
    };
    let prefixes = numbers.chain([id]).flat_map(prefixes);
    Ok(names
        .map(|name| (devices_variable(name), owned.clone()))
        .chain(prefixes.map(|prefix| (format!("FED_PREFIX_{prefix}"), shared.clone())))
        .collect())
}

/// The proper prefixes of a number that can be dialled on a keypad.
fn prefixes(number: &str) -> impl Iterator<Item = &str> {
    let keypad = number.len() <= LONGEST_EXTENSION && number.bytes().all(|b| b.is_ascii_digit() || b"*#".contains(&b));
    (1..number.len())
        .filter(move |_| keypad)
        .map(move |length| &number[..length])
}

#[cfg(test)]
mod tests {
    use super::prefixes;

    #[test]
    fn only_short_keypad_numbers_have_prefixes() {
        assert_eq!(prefixes("*101").collect::<Vec<_>>(), ["*", "*1", "*10"]);
        for other in ["7", "alice", "+4930", "030123456"] {
            assert_eq!(prefixes(other).count(), 0, "{other}");
        }
    }
}
