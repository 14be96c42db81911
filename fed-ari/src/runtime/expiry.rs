//! Deletes the records whose time is up. The state machine has no clock, so one member does it.

use std::time::{Duration, SystemTime};

use fed_core::{
    command::Expect,
    kinds::{Kind, RecordCommand},
};
use tokio::time::timeout;

use super::{Fault, Follower, Services};

/// Bounds the effect of a clock that is set.
const RECHECK: Duration = Duration::from_secs(60);

/// Runs until the map stops or a deletion fails.
pub(crate) async fn run<K: Kind>(services: &Services, end: fn(&K) -> Option<SystemTime>) -> Result<(), Fault> {
    let port = &*services.port;
    loop {
        let seen = port.applied();
        let (now, mut wait, mut due) = (SystemTime::now(), RECHECK, Vec::new());
        if services.members().first() == Some(&port.here()) {
            for (id, record) in port.local().view().records::<K>()? {
                let Some(end) = end(&record.value) else { continue };
                match end.duration_since(now) {
                    Ok(left) => wait = wait.min(left),
                    Err(_) if services.clock.has_reached(end) => {
                        due.push(RecordCommand::delete::<K>(&id, Expect::Revision(record.modified)).into());
                    }
                    Err(_) => {}
                }
            }
        }
        for command in due {
            port.propose(command).await?;
        }
        let matters = |change: &_| Follower::is_of(change, &[K::NAME]) || Follower::moves_hosts(change);
        if timeout(wait, Follower::changed(port, seen, matters)).await == Ok(false) {
            return Ok(());
        }
    }
}
