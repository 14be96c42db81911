//! Ensures one fed-node per Asterisk. A global dialplan variable holds the owner and its last heartbeat.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::{
    bridge::{BridgeFault, backend::Server},
    client::{AriClient, AriError},
};

/// The variable.
const VARIABLE: &str = "FED_NODE_OWNER";

/// The dialplan notes here when nobody answered a call; for some seconds it asks nobody then.
const SILENT: &str = "FED_SILENT";

/// How often the owner shows that it is there.
pub(crate) const REFRESH: Duration = Duration::from_secs(3);

/// An owner that was silent for longer counts as gone.
const FRESH_S: u64 = 10;

/// Who this is, and how it says so.
#[derive(Clone, Debug)]
pub(crate) struct Owner {
    identity: String,
}

/// What the variable held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Before {
    /// Nothing: Asterisk has been restarted, or never seen a fed-node, or its variables were cleared.
    Nobody,
    /// Somebody, perhaps this one.
    Somebody,
}

impl Owner {
    /// `identity` is the same for every start of the same node and different for any other node.
    pub(crate) fn new(identity: impl Into<String>) -> Self {
        Self {
            identity: identity
                .into()
                .replace(|c: char| c.is_whitespace() || c.is_control(), "_"),
        }
    }

    /// Takes the Asterisk, or shows that this one still has it; the fault where somebody else has.
    pub(crate) async fn claim<S: Server>(&self, client: &S) -> Result<Result<Before, BridgeFault>, S::Error> {
        let there = client.get_global(VARIABLE).await?;
        if let Some(owner) = self.another(&there, now_s()) {
            return Ok(Err(BridgeFault::SecondFedNode {
                owner,
                after_s: FRESH_S,
            }));
        }
        self.write(client).await?;
        Ok(Ok(if there.is_empty() {
            Before::Nobody
        } else {
            Before::Somebody
        }))
    }

    /// Shows that this one has stopped, unless somebody else has the Asterisk: calls ask nobody from then on. It stays this one's for as long as that of one that
    /// was killed: mostly it is only being restarted.
    pub(crate) async fn release<S: Server>(&self, client: &S) -> Result<(), S::Error> {
        if self.another(&client.get_global(VARIABLE).await?, now_s()).is_some() {
            return Ok(());
        }
        let stopped = format!("0 {} {}", self.identity, now_s());
        client.set_global(VARIABLE, &stopped).await
    }

    /// Nobody has this Asterisk, and nothing of the federation's is in it.
    pub(crate) async fn forget(&self, client: &AriClient) -> Result<(), AriError> {
        client.set_global(VARIABLE, "").await
    }

    /// Shows that this one is here, and ready to be asked.
    async fn write<S: Server>(&self, client: &S) -> Result<(), S::Error> {
        client
            .set_global(VARIABLE, &format!("{} {}", now_s(), self.identity))
            .await?;
        client.set_global(SILENT, "").await
    }

    fn another(&self, value: &str, now_s: u64) -> Option<String> {
        owner_in(value, now_s).filter(|identity| *identity != self.identity)
    }
}

/// Whose an Asterisk is: the identity of the node ([`BridgeConfig::identity`](crate::bridge::BridgeConfig::identity)) that showed itself within the last ten seconds.
///
/// # Errors
/// Where Asterisk does not tell.
pub async fn owner_of(client: &AriClient) -> Result<Option<String>, AriError> {
    Ok(owner_in(&client.get_global(VARIABLE).await?, now_s()))
}

/// `SEEN IDENTITY` of one that runs, `0 IDENTITY SEEN` of one that has stopped; `None` where that was too long ago.
fn owner_in(value: &str, now_s: u64) -> Option<String> {
    let mut words = value.split(' ');
    let (first, identity) = (words.next()?, words.next()?);
    let seen: u64 = words.next().unwrap_or(first).parse().ok()?;
    (now_s.saturating_sub(seen) < FRESH_S).then(|| identity.to_owned())
}

fn now_s() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fresh_stranger_stands_in_the_way() {
        let owner = Owner::new("cluster 1/node 2");
        for (value, stranger) in [
            ("", None),
            ("garbage", None),
            ("100 cluster_1/node_2", None),
            ("100 other/node_3", Some("other/node_3")),
            ("89 other/node_3", None),
            ("0 other/node_3", None),
            ("0 other/node_3 100", Some("other/node_3")),
            ("0 other/node_3 89", None),
            ("0 cluster_1/node_2 100", None),
        ] {
            assert_eq!(owner.another(value, 100).as_deref(), stranger, "{value:?}");
        }
    }
}
