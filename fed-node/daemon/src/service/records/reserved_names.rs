//! Checks the names that a command introduces against the map.

use std::collections::HashMap;

use fed_core::command::Command;
use fed_core::ids::{DeviceId, Number};
use fed_core::map::MapView;
use fed_node_base::records::convert::BadRequest;
use fed_node_base::records::reserved::{self, RESERVED, new_device, spelt_otherwise};

use crate::service::ServiceError;
use crate::service::error::damaged;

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
            reserved::user(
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
