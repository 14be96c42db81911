//! Changes of the map that users make from their phones.

use std::time::Duration;

use fed_core::{
    command::{Command, Reply},
    map::MapView,
};
use tokio::time::timeout;

use super::{Fault, Services};

/// Without a quorum the read fails first, so nothing is proposed that could take effect later.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Attempts when a concurrent change wins the compare-and-set.
const WRITE_ATTEMPTS: usize = 3;

impl Services {
    /// Proposes the compare-and-set command that `change` derives from the current map, and returns its other result.
    /// The outer error means that the change could not be stored.
    pub(crate) async fn commit<T, E>(
        &self,
        change: impl Fn(&MapView<'_>) -> Result<(Command, T), E>,
    ) -> Result<Result<T, E>, Fault> {
        let port = &self.port;
        for _ in 0..WRITE_ATTEMPTS {
            let snapshot = port.linearizable(READ_TIMEOUT).await?;
            let (command, result) = match change(&snapshot.view()) {
                Ok(changed) => changed,
                Err(why) => return Ok(Err(why)),
            };
            if !matches!(
                timeout(WRITE_TIMEOUT, port.propose(command)).await??.reply,
                Reply::Refused(_)
            ) {
                return Ok(Ok(result));
            }
        }
        Err("the change was refused, or conflicts with others".into())
    }
}
