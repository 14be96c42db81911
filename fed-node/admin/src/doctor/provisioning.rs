//! Checks that the provisioning mode suits the size of the federation, and that Asterisk runs in the installed mode.

use std::os::unix::fs::MetadataExt;

use fed_ari::client::AriClient;
use fed_node_base::config::Config;
use fed_node_base::install::realtime::{self, Provisioning};

use super::{Facts, Finding, fail, ok, skipped, warn};
use crate::engine::size::PUSH_LIMIT;

const RESTART: &str = "systemctl restart asterisk";
const INSTALL: &str = "fed-node asterisk-config --write --provisioning realtime, then: systemctl restart asterisk";

pub(super) async fn check(config: &Config, facts: &Facts) -> Finding {
    let installed = Provisioning::installed(&config.asterisk.config_dir);
    let (folder, store) = (realtime::folder(config), realtime::store(config));
    match store.path().metadata().and_then(|_| folder.metadata()) {
        Ok(found) if found.mode() & 0o027 != 0 => {
            let folder = folder.display();
            return fail(
                format!("{folder} holds all digests, and other accounts have access"),
                format!("chmod 2750 {folder}"),
            );
        }
        Err(error) if installed == Provisioning::Realtime => {
            return fail(format!("{}: {error}", store.path().display()), INSTALL);
        }
        _ => {}
    }
    let running = async {
        AriClient::new(config.asterisk.ari())?
            .with_realtime(store)
            .is_realtime()
            .await
    };
    let counts = facts.node.as_ref().ok().and_then(|node| node.status.counts.as_ref());
    match (running.await, counts) {
        (Ok(is_realtime), Some(counts)) => judge(installed, is_realtime, counts.devices),
        _ => skipped("the node or ARI does not answer"),
    }
}

fn judge(installed: Provisioning, is_realtime: bool, devices: u64) -> Finding {
    match (installed, is_realtime) {
        (Provisioning::Realtime, true) => ok(format!("realtime, {devices} devices")),
        (Provisioning::Realtime, false) => warn(
            "realtime is installed, but Asterisk does not read the database, so devices are still pushed",
            format!("{RESTART}; if that does not help, look for res_config_sqlite3 in Asterisk's log"),
        ),
        (Provisioning::Push, true) => warn("push is installed, but Asterisk still uses realtime", RESTART),
        (Provisioning::Push, false) if devices > PUSH_LIMIT => warn(
            format!(
                "all {devices} devices are pushed to this Asterisk, which refuses even emergency calls for seconds \
                 after its start; above {PUSH_LIMIT}, use realtime"
            ),
            INSTALL,
        ),
        (Provisioning::Push, false) => ok(format!("push, {devices} devices")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn realtime_is_advised_for_large_federations_only() {
        assert_eq!(judge(Provisioning::Push, false, PUSH_LIMIT).mend, "");
        assert_eq!(judge(Provisioning::Push, false, PUSH_LIMIT + 1).mend, INSTALL);
        assert_eq!(judge(Provisioning::Realtime, true, 100_000).mend, "");
    }
}
