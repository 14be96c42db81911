//! Keeps the behaviour of a federation that is upgraded from feature level 4 or lower.
//!
//! There, an unset `locate` and the value `redirect` meant what is now `direct`. Older members read `direct` as their
//! default, so the first upgraded member can store it. The feature level rises only afterwards
//! ([`Machine::needs_migration`]), which makes this happen exactly once.

use std::time::Duration;

use fed_ari::render::LOCATE_DIRECTLY;
use fed_core::audit::Actor;
use fed_core::command::{Command, Expect, Reply};
use fed_core::machine::Machine;
use fed_core::map::{FederationMap, MapView};
use fed_core::records::setting;
use fed_raft::{Cluster, Consistency};

use crate::security::{Vault, in_the_name_of};

const RETRY: Duration = Duration::from_millis(100);
const READ_WITHIN: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Whether the local replica needs the migration. It may be out of date.
fn is_due(cluster: &Cluster<FederationMap>) -> bool {
    let state = cluster.local();
    matches!(FederationMap.needs_migration(cluster.feature_level(), &state), Ok(true))
}

/// Returns once the local replica does not need the migration.
pub(super) async fn completed(cluster: &Cluster<FederationMap>) {
    while is_due(cluster) {
        tokio::time::sleep(RETRY).await;
    }
}

/// Runs until the newest feature level is reached, because an older member can still unset `locate`.
pub(super) async fn run(cluster: &Cluster<FederationMap>, vault: &Vault) {
    while cluster.feature_level() < FederationMap.newest_level() {
        let mut pause = CHECK_EVERY;
        if is_due(cluster)
            && let Err(error) = migrate(cluster, vault).await
        {
            tracing::debug!(%error, "failed to migrate the setting locate; retrying");
            pause = RETRY;
        }
        tokio::time::sleep(pause).await;
    }
}

async fn migrate(
    cluster: &Cluster<FederationMap>,
    vault: &Vault,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    // A member that replays the log passes through the states of earlier levels.
    let state = cluster.read(Consistency::Linearizable, READ_WITHIN).await?;
    if !FederationMap.needs_migration(cluster.feature_level(), &state)? {
        return Ok(());
    }
    let stored = MapView::new(&state).setting(setting::LOCATE)?;
    let put = Command::PutSetting {
        key: setting::LOCATE.to_owned(),
        value: LOCATE_DIRECTLY.into(),
        expect: stored.map_or(Expect::Absent, |record| Expect::Revision(record.modified)),
    };
    // A leader refuses this setting from a member in its own name, so it is attributed to the local administrator.
    let proposed = cluster
        .propose(in_the_name_of(Actor::Local, cluster, vault, put))
        .await?;
    if let Reply::Refused(why) = proposed.reply {
        return Err(why.into());
    }
    tracing::warn!("set locate to direct, which keeps this federation's Dial mechanism; see Upgrading in the manual");
    Ok(())
}
