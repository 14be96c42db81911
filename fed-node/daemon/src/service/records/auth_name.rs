//! Keeps a device's digest and its authentication name consistent.
//!
//! The digest is `MD5(auth name:realm:password)`, and nodes never see the password. Changing one without the other
//! would lock the phone out, so a request must state both.

use std::collections::HashSet;

use fed_core::command::{Command, Expect};
use fed_core::kinds::{DeviceOptions, Kind, RecordCommand};
use fed_core::map::MapView;
use fed_core::records::Device;

use crate::service::error::damaged;
use crate::service::{ServiceError, ServiceResult};

/// The devices for which a request states a digest, and those for which it states options.
#[derive(Default)]
pub(super) struct Stated {
    digests: HashSet<String>,
    options: HashSet<String>,
}

impl Stated {
    /// Takes the commands as the client sent them, before omitted digests are filled in.
    pub(super) fn of(commands: &[Command]) -> Self {
        let mut stated = Self::default();
        for command in commands {
            if let Command::PutDevice { device, .. } = command
                && !device.credentials.md5_ha1.is_empty()
            {
                stated.digests.insert(device.id.to_string());
            }
            stated
                .options
                .extend(options_command(command).map(|options| options.record.id));
        }
        stated
    }

    /// Checks one sealed command of the request.
    pub(super) fn check(&self, command: Command, view: &MapView<'_>) -> ServiceResult<Command> {
        if let Command::PutDevice { device, .. } = &command
            && !self.options.contains(device.id.as_str())
        {
            check_digest_alone(device, view)?;
        }
        match options_command(&command) {
            Some(options) if !self.digests.contains(&options.record.id) => check_options_alone(options, view),
            _ => Ok(command),
        }
    }
}

fn options_command(command: &Command) -> Option<RecordCommand> {
    RecordCommand::of(command).filter(|command| command.record.kind == DeviceOptions::NAME)
}

/// A client that does not know authentication names computes a new digest from the device id.
fn check_digest_alone(device: &Device, view: &MapView<'_>) -> ServiceResult<()> {
    let id = &device.id;
    let options = view.device_options(id).map_err(|error| damaged(&error))?;
    let name = options.auth_name_or(id.as_str());
    if name == id.as_str() {
        return Ok(());
    }
    let stored = view.device(id).map_err(|error| damaged(&error))?;
    if stored.is_some_and(|stored| stored.value.credentials == device.credentials) {
        return Ok(());
    }
    Err(ServiceError::failed_precondition(format!(
        "device {id} authenticates as {name}, and its digest depends on that name: set the password with a current \
         `fed-node device set`, or put the device and its device-options in one WriteRecords call"
    )))
}

/// The returned command expects the record that was checked, so it cannot undo a concurrent rename.
fn check_options_alone(mut command: RecordCommand, view: &MapView<'_>) -> ServiceResult<Command> {
    let id = command.record.id.as_str();
    let stored = view.record::<DeviceOptions>(id).map_err(|error| damaged(&error))?;
    let before = stored.as_ref().map_or(id, |stored| stored.value.auth_name_or(id));
    if command.value::<DeviceOptions>().unwrap_or_default().auth_name_or(id) != before {
        return Err(ServiceError::failed_precondition(format!(
            "the digest of device {id} depends on its authentication name, so changing the name needs the password: \
             `fed-node device set {id} --auth-name NAME --password-stdin`"
        )));
    }
    if command.expect == Expect::Any {
        command.expect = stored.map_or(Expect::Absent, |stored| Expect::Revision(stored.modified));
    }
    Ok(command.into())
}
