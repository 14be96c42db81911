//! Validates the settings for encryption between servers, so that turning it on does not cut a server off.

use fed_ari::render::LOCATE_DIRECTLY;
use fed_ari::trunk_encryption::{self, PORT_SETTING, SETTING};
use fed_core::command::Command;
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::records::setting::LOCATE;
use fed_node_base::records::convert::BadRequest;
use fed_node_base::records::settings::choices;

use crate::service::ServiceError;
use crate::service::error::damaged;

const CONFLICT: &str = "locate=direct bypasses the trunks and cannot be combined with trunk_encryption=on";

/// Refuses an invalid value, or one that would make calls between servers fail.
pub(super) fn check(command: &Command, view: &MapView<'_>) -> Result<(), ServiceError> {
    let Command::PutSetting { key, value, .. } = command else {
        return Ok(());
    };
    match objection(key, value.as_str(), view).map_err(|error| damaged(&error))? {
        Some(why) => Err(BadRequest::field(format!("setting {key}"), "value", why).into()),
        None => Ok(()),
    }
}

fn objection(key: &str, value: &str, view: &MapView<'_>) -> Result<Option<String>, StoreError> {
    Ok(match (key, value) {
        (SETTING, _) if !choices(SETTING).contains(&value) => Some("use on or off".to_owned()),
        (SETTING, "on")
            if view
                .setting(LOCATE)?
                .is_some_and(|how| how.value.as_str() == LOCATE_DIRECTLY) =>
        {
            Some(CONFLICT.to_owned())
        }
        (SETTING, "on") => {
            let nodes = view.nodes()?.into_iter().map(|node| node.value);
            let unready: Vec<String> = nodes
                .filter(|node| node.asterisk_version.is_some() && !node.capabilities.iter().any(|has| has == SETTING))
                .map(|node| node.name)
                .collect();
            (!unready.is_empty()).then(|| {
                format!(
                    "these servers are not ready: {}; on each, upgrade fed-node, run `fed-node asterisk-config \
                     --write`, reload Asterisk and restart fed-node",
                    unready.join(", ")
                )
            })
        }
        (PORT_SETTING, port) if !matches!(port.parse::<u16>(), Ok(1..)) => {
            Some("use a port from 1 to 65535".to_owned())
        }
        (LOCATE, LOCATE_DIRECTLY) => trunk_encryption::port(view)?.map(|_| CONFLICT.to_owned()),
        _ => None,
    })
}
