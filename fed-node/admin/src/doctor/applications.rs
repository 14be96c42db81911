//! Checks the administrator's dialplan for applications that stay separate at each server.

use fed_node_base::config::Config;
use fed_node_base::install;

use super::{Finding, ok, skipped, warn};
use crate::dialplan;

pub(super) fn check(config: &Config) -> Finding {
    let Ok(file) = install::parsed(&config.asterisk.config_dir, dialplan::FILE) else {
        return skipped("extensions.conf is not available");
    };
    let found = dialplan::per_server(&file).into_iter();
    let (used, remedies): (Vec<_>, Vec<_>) = found.map(|found| (found.used, found.remedy)).unzip();
    if used.is_empty() {
        return ok("your contexts use no VoiceMail, ConfBridge, Queue or Park");
    }
    warn(
        format!("these stay separate at each server: {}", used.join("; ")),
        format!("use {}", remedies.join(", ")),
    )
}
