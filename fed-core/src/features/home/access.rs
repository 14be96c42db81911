//! Who may change the mirror: its home's node, and nobody else while that home exists.

use super::{Home, HomeExtension, HomeNumber};
use crate::call::Objection;
use crate::command::Command;
use crate::features::desk::DeskLogin;
use crate::features::mobile::Mobile;
use crate::ids::{NodeId, UserId};
use crate::kinds::{DeviceOptions, Iax2Secret, Kind, Mailbox, RecordCommand, Schema};
use crate::kv::StoreError;
use crate::map::MapView;

/// Companions that would have no effect, because the home's dialplan and endpoint decide.
const OF_THE_HOME: [&str; 5] = [
    DeviceOptions::NAME,
    Iax2Secret::NAME,
    Mailbox::NAME,
    Mobile::NAME,
    DeskLogin::NAME,
];

pub(crate) fn is_mirror(schema: &Schema) -> bool {
    [HomeExtension::NAME, HomeNumber::NAME].contains(&schema.name)
}

/// Why a client may not make this change.
pub(crate) fn objection(view: &MapView<'_>, command: &Command) -> Objection {
    let record = RecordCommand::of(command);
    if let Some(record) = record.as_ref().filter(|record| is_mirror(record.schema)) {
        let why = "it mirrors a home: change it at that server, or see `fed-node adopt --help`";
        return Ok(Some(format!("{}: {why}", record.record)));
    }
    if view.record_count(Schema::of::<Home>())? == 0 {
        return Ok(None);
    }
    let ids = match (command, &record) {
        (_, Some(record)) if OF_THE_HOME.contains(&record.schema.name) => {
            let guest = record.value::<DeskLogin>().map(|login| login.user);
            [record.record.id.clone()].into_iter().chain(guest).collect()
        }
        (Command::PutUser { user, .. }, _) if view.user(&user.id)?.is_none_or(|stored| stored.value != *user) => {
            vec![user.id.to_string()]
        }
        (Command::DeleteUser { id, .. }, _) => vec![id.to_string()],
        (Command::PutDevice { device, .. }, _) => vec![device.id.to_string(), device.user.to_string()],
        (Command::DeleteDevice { id, .. }, _) => vec![id.to_string()],
        _ => Vec::new(),
    };
    for id in ids {
        if let Some(HomeExtension { home, number, .. }) = HomeExtension::of(view, &id)?
            && let Some(number) = number
        {
            return Ok(Some(format!(
                "user {id} is extension {number} of its home {home}: change it on that server"
            )));
        }
    }
    Ok(None)
}

/// Whether these commands change only the member's own mirror, or remove that of a home that is gone.
pub(crate) fn may_mirror(view: &MapView<'_>, member: NodeId, commands: &[Command]) -> Result<bool, StoreError> {
    let own = Home::of(view, member)?;
    let is_own = |home: &str| own.as_ref().is_some_and(|(name, _)| name == home);
    let may_change = |home: &str| Ok::<_, StoreError>(is_own(home) || Home::node(view, home)?.is_none());
    let holds = |id: &str| match HomeExtension::of(view, id)? {
        Some(extension) => may_change(&extension.home),
        None => {
            let mut puts = commands.iter().filter_map(RecordCommand::of);
            let is_marked = puts.any(|put| put.record.id == id && put.value::<HomeExtension>().is_some());
            Ok(own.is_some() && is_marked && view.user(&UserId::stored(id.to_owned()))?.is_none())
        }
    };
    for command in commands {
        let is_allowed = match (command, RecordCommand::of(command)) {
            (_, Some(record)) if record.check().is_err() => false,
            (_, Some(record)) => match (record.schema.name, record.record.id.as_str()) {
                (DeviceOptions::NAME, id) => holds(id)?,
                (HomeExtension::NAME, id) => {
                    let put = record.value::<HomeExtension>();
                    holds(id)? && put.is_some_and(|put| is_own(&put.home) || put.number.is_none())
                }
                (HomeNumber::NAME, id) => {
                    let stored = view.record::<HomeNumber>(id)?;
                    stored.map_or(Ok(true), |stored| may_change(&stored.value.home))?
                        && record.value::<HomeNumber>().is_none_or(|put| is_own(&put.home))
                }
                (Home::NAME, id) => match record.value::<Home>() {
                    None => false,
                    Some(put) => own
                        .as_ref()
                        .is_some_and(|(name, stored)| name == id && put.with_findings_of(stored) == *stored),
                },
                _ => false,
            },
            (Command::PutUser { user, .. }, _) => user.check().is_ok() && holds(user.id.as_str())?,
            (Command::DeleteUser { id, .. }, _) => holds(id.as_str())?,
            (Command::PutDevice { device, .. }, _) => {
                let is_others = view.device(&device.id)?.is_some_and(|of| of.value.user != device.user);
                device.id.as_str() == device.user.as_str() && !is_others && holds(device.user.as_str())?
            }
            _ => false,
        };
        if !is_allowed {
            return Ok(false);
        }
    }
    Ok(true)
}
