//! Checks that an Asterisk that restarts without its fed-node still serves phones and emergency calls.

use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use fed_ari::client::AriClient;
use fed_ari::stanzas::standby::{MODULES, try_loader};
use fed_node_base::config::{Config, asterisk_group};
use fed_node_base::install::release::Release;
use fed_node_base::install::{self, drivers, realtime, standby};
use tokio::time::timeout;

use super::{AsteriskFacts, Finding, fail, ok, skipped, warn};

const TIMEOUT: Duration = Duration::from_secs(10);
const INSTALL: &str = "fed-node asterisk-config --write --standby on";

pub(super) async fn check(config: &Config, asterisk: &AsteriskFacts) -> Finding {
    if matches!(drivers::read(config), Ok(Some((drivers, _))) if !drivers.has_pjsip()) {
        return ok("devices and emergency routes are on disk");
    }
    let (folder, parent) = (standby::folder(config), realtime::folder(config));
    if !standby::is_installed(&config.asterisk.config_dir) || !folder.is_dir() {
        return warn(
            "off: if Asterisk restarts while this fed-node is down, emergency calls fail",
            INSTALL,
        );
    }
    if parent.metadata().is_ok_and(|found| found.mode() & 0o027 != 0) {
        let parent = parent.display();
        return fail(
            format!("{parent} holds digests, and other accounts have access"),
            format!("chmod 2750 {parent}"),
        );
    }
    let group = asterisk_group(config);
    let running = asterisk.modules.iter().flatten().next();
    let is_missing = |module: &&&str| running.is_some_and(|running| !running.iter().any(|name| name == **module));
    match MODULES.iter().find(is_missing) {
        Some(module) => warn(
            format!("{module} is not running, so Asterisk cannot load it"),
            format!("remove the noload line of {module} from modules.conf"),
        ),
        None if std::fs::read_dir(&folder).is_ok_and(|mut files| files.next().is_none()) => warn(
            format!("{} is empty", folder.display()),
            "start fed-node and Asterisk; fed-node's account and its unit's ReadWritePaths must allow writing there",
        ),
        None if group.is_some_and(|group| folder.metadata().is_ok_and(|found| found.gid() != group)) => warn(
            format!("Asterisk's group cannot read {}", folder.display()),
            format!("chgrp -R {} {}", group.unwrap_or_default(), parent.display()),
        ),
        None if running.is_none() => skipped("on, but not tested: ARI does not answer"),
        None if install::release::of(config) != Release::This => ok("on, with the loader of an earlier release"),
        None => test(config).await,
    }
}

/// Has Asterisk read the files and send their probes to itself, as it would at its start.
async fn test(config: &Config) -> Finding {
    let loaded = async { try_loader(&AriClient::new(config.asterisk.ari())?).await };
    match timeout(TIMEOUT, loaded).await {
        Ok(Ok(true)) => ok("on, and Asterisk can load it"),
        Ok(Ok(false)) => warn(
            format!(
                "Asterisk cannot load {}, so emergency calls fail if it restarts without fed-node",
                standby::folder(config).display()
            ),
            "let Asterisk's account see and read that folder, run bash and coreutils, and read /proc/net/tcp; start \
             fed-node if the ARI password has changed; if Asterisk's HTTP address has: fed-node asterisk-config --write",
        ),
        _ => warn("Asterisk does not run the loader", "asterisk -rx 'dialplan reload'"),
    }
}
