//! Refuses writes that would conflict with the settings that nodes write at a bootstrap or an upgrade.

use fed_core::command::Command;
use fed_core::map::MapView;
use fed_core::records::setting::{LOCATE, LOCATE_BY_REDIRECT};
use fed_node_base::records::settings::is_bootstrapped;

use crate::service::error::damaged;
use crate::service::{ApiService, ServiceError, ServiceResult};

/// From this feature level on, every member knows the mechanism that `redirect` selects.
const FORWARDING_LEVEL: u32 = 5;

impl ApiService {
    /// Whether the local replica has the initial settings.
    pub(crate) fn is_bootstrapped(&self) -> bool {
        is_bootstrapped(&MapView::new(&self.0.cluster.local())).unwrap_or(false)
    }

    /// Whether [`check`] could refuse the command only because the local replica is behind.
    pub(super) fn initial_check_needs_newest(&self, command: &Command) -> bool {
        selects_redirect(command) || (fixes_realm(command) && !self.is_bootstrapped())
    }
}

/// The realm cannot change once there is a device.
fn fixes_realm(command: &Command) -> bool {
    matches!(command, Command::PutDevice { .. })
}

fn selects_redirect(command: &Command) -> bool {
    match command {
        Command::PutSetting { key, value, .. } => key == LOCATE && value.as_str() == LOCATE_BY_REDIRECT,
        Command::DeleteSetting { key, .. } => key == LOCATE,
        _ => false,
    }
}

pub(super) fn check(command: &Command, view: &MapView<'_>, level: u32) -> ServiceResult<()> {
    if fixes_realm(command) && !is_bootstrapped(view).map_err(|error| damaged(&error))? {
        return Err(ServiceError::unavailable(
            "the first node has not written the realm and the capability key yet; nothing was changed: try again, \
             or run `fed-node doctor`",
        ));
    }
    if selects_redirect(command) && level < FORWARDING_LEVEL {
        return Err(ServiceError::failed_precondition(format!(
            "locate=redirect needs feature level {FORWARDING_LEVEL}: upgrade every node first; until then, use \
             direct or ask"
        )));
    }
    Ok(())
}
