//! Rejects new names that Asterisk's dialplan reserves, and device ids that differ only in case. Existing records with
//! such names stay editable; `doctor` reports them.

use std::collections::HashMap;

pub(crate) use fed_core::call::RESERVED_NAMES as RESERVED;
use fed_core::command::Command;
use fed_core::ids::{DeviceId, Number};
use fed_core::map::MapView;

use super::convert::BadRequest;
use crate::service::ServiceError;
use crate::service::error::damaged;

/// Checks the id and the numbers of a user; `had` are the numbers of the one that is there.
///
/// # Errors
/// [`BadRequest`] for the first name that the dialplan keeps for itself and the user does not have yet.
pub(crate) fn user<'n>(
    id: &str,
    numbers: impl IntoIterator<Item = &'n str>,
    had: Option<&[&str]>,
) -> Result<(), BadRequest> {
    let bad = |field, name: &str| BadRequest::field(format!("user {}", id.escape_debug()), field, why(name));
    if had.is_none() && RESERVED.contains(&id) {
        return Err(bad("id", id));
    }
    let had = had.unwrap_or_default();
    let mut numbers = numbers.into_iter();
    match numbers.find(|number| RESERVED.contains(number) && !had.contains(number)) {
        Some(number) => Err(bad("numbers", number)),
        None => Ok(()),
    }
}

/// Checks the id of a device that is not there yet.
///
/// # Errors
/// [`BadRequest`] when the dialplan keeps it for itself.
pub(crate) fn new_device(id: &str) -> Result<(), BadRequest> {
    if !RESERVED.contains(&id) {
        return Ok(());
    }
    let object = format!("device {}", id.escape_debug());
    Err(BadRequest::field(object, "id", why(id)))
}

/// What is said of a device that is not there yet, where another has its id in other letters. Asterisk would take the registrations of each for
/// the other's.
pub(crate) fn spelt_otherwise(id: &str, other: &str) -> BadRequest {
    let why =
        format!("differs only in case from the existing device {other}, and Asterisk ignores case: choose another");
    BadRequest::field(format!("device {}", id.escape_debug()), "id", why)
}

fn why(name: &str) -> String {
    format!("{name:?} is a reserved extension in Asterisk's dialplan: choose another")
}

/// Device ids of one call, in small letters: of two that Asterisk does not tell apart neither is in the map yet.
#[derive(Default)]
pub(crate) struct Together(HashMap<String, DeviceId>);

impl Together {
    /// Refuses a device whose id another of the same call has in other letters.
    pub(crate) fn check(&mut self, command: &Command) -> Result<(), BadRequest> {
        let Command::PutDevice { device, .. } = command else {
            return Ok(());
        };
        let id = &device.id;
        let first = self
            .0
            .entry(id.as_str().to_ascii_lowercase())
            .or_insert_with(|| id.clone());
        if first == id {
            return Ok(());
        }
        Err(spelt_otherwise(id.as_str(), first.as_str()))
    }
}

/// Whether it depends on the map if the command may be done.
pub(crate) fn concerns(command: &Command) -> bool {
    match command {
        Command::PutUser { user, .. } => {
            let mut names = user.numbers.iter().map(Number::as_str).chain([user.id.as_str()]);
            names.any(|name| RESERVED.contains(&name))
        }
        Command::PutDevice { .. } => true,
        _ => false,
    }
}

/// Refuses a command that would give somebody such a name.
pub(crate) fn check(command: &Command, view: &MapView<'_>) -> Result<(), ServiceError> {
    if !concerns(command) {
        return Ok(());
    }
    let checked = match command {
        Command::PutUser { user, .. } => {
            let there = view.user(&user.id).map_err(|error| damaged(&error))?;
            let had: Option<Vec<&str>> = there
                .as_ref()
                .map(|there| there.value.numbers.iter().map(Number::as_str).collect());
            self::user(
                user.id.as_str(),
                user.numbers.iter().map(Number::as_str),
                had.as_deref(),
            )
        }
        Command::PutDevice { device, .. } => match view.device(&device.id).map_err(|error| damaged(&error))? {
            Some(_) => Ok(()),
            None => {
                new_device(device.id.as_str())?;
                let other = view.device_spelt_otherwise(&device.id);
                let other = other.map_err(|error| damaged(&error))?;
                other.map_or(Ok(()), |other| Err(spelt_otherwise(device.id.as_str(), other.as_str())))
            }
        },
        _ => Ok(()),
    };
    Ok(checked?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_the_dialplan_keeps_for_itself_go_to_nobody() {
        for taken in ["a", "e", "failed", "fax", "h", "i", "o", "s", "t", "T"] {
            for refused in [
                user(taken, [], None),
                user("alice", ["1001", taken], None),
                user("alice", ["1001", taken], Some(&["1001"])),
                new_device(taken),
            ] {
                let error = refused.unwrap_err().to_string();
                assert!(error.contains(&format!("{taken:?} is a reserved extension")), "{error}");
            }
        }
        for free in ["A", "aa", "fax1", "Failed"] {
            user(free, [free], None).unwrap();
            new_device(free).unwrap();
        }
    }

    #[test]
    fn who_has_such_a_name_keeps_it_and_gets_no_second_one() {
        user("fax", ["1001", "o"], Some(&["o", "1001"])).unwrap();
        user("fax", ["1001"], Some(&["o"])).unwrap();
        let second = user("fax", ["o", "t"], Some(&["o"])).unwrap_err().to_string();
        assert!(
            second.starts_with("numbers of user fax: \"t\" is a reserved extension"),
            "{second}"
        );
    }
}
