//! Checks the administrator's dialplan for applications that stay separate at each server.

use std::time::Duration;

use fed_core::features::home::Home;
use fed_core::kinds::Schema;
use fed_node_base::config::Config;
use fed_node_base::install;
use tokio::time::timeout;

use super::{Finding, Known, ok, skipped, warn};
use crate::client::records;
use crate::dialplan;

const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn check(config: &Config, known: &Known) -> Finding {
    if let (Some(client), Ok(node)) = (&known.client, &known.facts.node)
        && let Ok(Ok(_)) = timeout(
            TIMEOUT,
            records::get(client, Schema::of::<Home>(), &node.status.node_name),
        )
        .await
    {
        return ok("this server is a home: all calls for its extensions come to its dialplan");
    }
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
        format!("keep them with `fed-node adopt`, or use {}", remedies.join(", ")),
    )
}
