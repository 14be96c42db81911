//! The variables by which the dialplan knows the federation's numbers, with or without fed-node.

use fed_core::{
    features::site::{Location, short_numbers},
    ids::{DeviceId, Number, UserId},
    kinds::FeatureCodes,
    kv::StoreError,
    map::MapView,
    records::User,
    services::{Patterns, has_mailbox},
};

use super::{Global, devices_variable};

/// Set once all numbers are written. Until then the dialplan asks a running fed-node about every number.
pub(crate) const NUMBERS_LOADED: &str = "FED_NUMBERS_LOADED";

/// The feature codes that a number may follow.
pub(crate) const CODES: &str = "FED_CODES";

/// The device list of a user without devices; an empty variable would count as unset.
const NO_DEVICES: &str = "&";

/// Numbers up to this length can be dialled digit by digit, at the cost of one variable per prefix.
const LONGEST_EXTENSION: usize = 8;

/// The nominal owner of prefixes. Users share them, so only a reconciliation of the whole map removes one.
const SHARED: &str = "fed-prefixes";

/// Whether a variable of this name stays until the next such reconciliation.
pub(crate) fn may_outlive_its_number(name: &str) -> bool {
    name.starts_with("FED_PREFIX_") || name.starts_with("FED_SHORT_")
}

impl Global {
    /// Whether the variable belongs to no single user.
    pub(crate) fn is_shared(&self) -> bool {
        self.user.as_str() == SHARED
    }
}

/// The devices behind each number and name of a user, the prefixes and short forms of the numbers, and the
/// locations of the devices.
///
/// A user id that is also the id of its only device needs no variable: the dialplan finds the device.
pub(super) fn globals(view: &MapView<'_>, user: &User) -> Result<Vec<(String, Global)>, StoreError> {
    let ids = view.phones_of(&user.id)?;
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
    let mut globals: Vec<_> = names.map(|name| (devices_variable(name), owned.clone())).collect();
    globals.extend(numbers.clone().chain([id]).flat_map(prefix_variables));
    for number in numbers.clone() {
        globals.extend(short_variables(view, number)?);
    }
    for device in &ids {
        if let Some(Location { site, callback, .. }) = Location::of(view, device)? {
            let location = Global {
                devices: format!("{site}~{}", callback.unwrap_or_default()),
                ..owned.clone()
            };
            globals.push((format!("FED_LOCATION_{device}"), location));
        }
    }
    if has_mailbox(view, user)? {
        let mailbox = Global {
            devices: id.to_owned(),
            ..owned
        };
        globals.extend(
            numbers
                .chain([id])
                .map(|name| (format!("FED_MAILBOX_{name}"), mailbox.clone())),
        );
    }
    Ok(globals)
}

/// The numbers of groups, queues and other records, and the feature codes that a number may follow.
pub(super) fn of_records(view: &MapView<'_>) -> Result<Vec<(String, Global)>, StoreError> {
    let mut globals = Vec::new();
    for number in view.record_numbers()? {
        globals.push((devices_variable(number.as_str()), shared(NO_DEVICES)));
        globals.extend(prefix_variables(number.as_str()));
        globals.extend(short_variables(view, number.as_str())?);
    }
    let sets = view.records::<FeatureCodes>()?;
    if !sets.is_empty() {
        let codes = Patterns::of(sets.iter().flat_map(|(_, set)| set.value.prefixes()));
        globals.push((CODES.to_owned(), shared(&format!("|{}", codes.regex()))));
    }
    Ok(globals)
}

fn shared(value: &str) -> Global {
    Global {
        user: UserId::new(SHARED).expect("the constant is a valid id"),
        devices: value.to_owned(),
    }
}

/// Several sites can have the same short number.
fn short_variables(view: &MapView<'_>, number: &str) -> Result<Vec<(String, Global)>, StoreError> {
    let variables = |short| prefix_variables(short).chain([(format!("FED_SHORT_{short}"), shared(NO_DEVICES))]);
    Ok(short_numbers(view, number)?.into_iter().flat_map(variables).collect())
}

fn prefix_variables(number: &str) -> impl Iterator<Item = (String, Global)> {
    prefixes(number).map(|prefix| (format!("FED_PREFIX_{prefix}"), shared(NO_DEVICES)))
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
