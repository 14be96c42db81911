//! Nodes that have joined but not yet started. They are recorded in the map so that any leader admits them and waits
//! for them before it completes a CA rotation.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, Instant};

use fed_core::command::{Command, Expect, Reply};
use fed_core::ids::{NodeId, Revision};
use fed_core::map::{FederationMap, MapView};
use fed_core::records::setting;
use fed_node_base::identity::folder::FileError;
use fed_raft::Cluster;

use crate::security::by_node;

/// So long an old authority is kept for one that was let in and has not come yet.
const EXPECTED_FOR: Duration = Duration::from_secs(120);

/// A newcomer, and the name of its certificate ([`super::authorities::name_of`]).
#[derive(Debug, Clone, PartialEq, Eq)]
struct Newcomer {
    node: NodeId,
    certificate: String,
}

/// The value of the setting: `<node>:<certificate>`, separated by blanks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Newcomers(Vec<Newcomer>);

impl fmt::Display for Newcomers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, Newcomer { node, certificate }) in self.0.iter().enumerate() {
            let blank = if at == 0 { "" } else { " " };
            write!(f, "{blank}{node}:{certificate}")?;
        }
        Ok(())
    }
}

impl FromStr for Newcomers {
    type Err = std::convert::Infallible;

    /// What cannot be read is nobody.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let newcomer = |text: &str| {
            let (node, certificate) = text.split_once(':')?;
            Some(Newcomer {
                node: node.parse().ok()?,
                certificate: certificate.to_owned(),
            })
        };
        Ok(Self(text.split_whitespace().filter_map(newcomer).collect()))
    }
}

/// What the map says of them, and at which revision that was written.
fn noted(cluster: &Cluster<FederationMap>) -> Result<(Newcomers, Option<Revision>), FileError> {
    let record = MapView::new(&cluster.local()).setting(setting::NEWCOMERS);
    let record = record.map_err(|error| FileError(error.to_string()))?;
    Ok(record.map_or_else(Default::default, |record| {
        let Ok(newcomers) = record.value.as_str().parse();
        (newcomers, Some(record.modified))
    }))
}

async fn note(cluster: &Cluster<FederationMap>, newcomers: &Newcomers, at: Option<Revision>) -> Result<(), FileError> {
    let command = Command::PutSetting {
        key: setting::NEWCOMERS.to_owned(),
        value: newcomers.to_string().into(),
        expect: at.map_or(Expect::Absent, Expect::Revision),
    };
    let proposed = cluster.propose(by_node(cluster, command)).await;
    match proposed.map_err(|error| FileError(error.to_string()))?.reply {
        Reply::Refused(why) => Err(FileError(why.to_string())),
        _ => Ok(()),
    }
}

/// Since when this node has known of each newcomer. No clock is compared with another's: whoever leads next waits as long once more, at most.
#[derive(Debug, Default)]
pub(crate) struct Expected(Vec<(Newcomer, Instant)>);

impl Expected {
    /// Takes up what the map says now.
    pub(crate) fn look(&mut self, cluster: &Cluster<FederationMap>) -> Result<(), FileError> {
        let (noted, _) = noted(cluster)?;
        self.take(noted, Instant::now());
        Ok(())
    }

    fn take(&mut self, noted: Newcomers, now: Instant) {
        self.0.retain(|(known, _)| noted.0.contains(known));
        for newcomer in noted.0 {
            if !self.0.iter().any(|(known, _)| *known == newcomer) {
                self.0.push((newcomer, now));
            }
        }
    }

    /// Whether this node was let in a short time ago, with a certificate of this name.
    pub(crate) fn has(&self, node: NodeId, certificate: &str, now: Instant) -> bool {
        self.waited_for(now)
            .any(|known| known.node == node && known.certificate == certificate)
    }

    /// One that was let in a short time ago and has not come yet, as `came` has it.
    pub(crate) fn first(&self, came: impl Fn(NodeId) -> bool, now: Instant) -> Option<NodeId> {
        self.waited_for(now).map(|known| known.node).find(|node| !came(*node))
    }

    fn waited_for(&self, now: Instant) -> impl Iterator<Item = &Newcomer> {
        let lately = move |since: &Instant| now.saturating_duration_since(*since) < EXPECTED_FOR;
        let all = self.0.iter();
        all.filter(move |(_, since)| lately(since)).map(|(known, _)| known)
    }

    /// The leader's part: has the map forget those who came, and those who did not in time.
    pub(crate) async fn tidy(
        &self,
        cluster: &Cluster<FederationMap>,
        came: impl Fn(NodeId) -> bool,
    ) -> Result<(), FileError> {
        let (noted, at) = noted(cluster)?;
        let over = |newcomer: &Newcomer| {
            let late = |(known, since): &(Newcomer, Instant)| known == newcomer && since.elapsed() >= EXPECTED_FOR;
            came(newcomer.node) || self.0.iter().any(late)
        };
        let (over, left): (Vec<_>, Vec<_>) = noted.0.into_iter().partition(over);
        if over.is_empty() {
            return Ok(());
        }
        note(cluster, &Newcomers(left), at).await
    }
}

/// Has the map say that a node is let in with this certificate.
pub(crate) async fn expect(
    cluster: &Cluster<FederationMap>,
    node: NodeId,
    certificate: String,
) -> Result<(), FileError> {
    let (mut newcomers, at) = noted(cluster)?;
    newcomers.0.push(Newcomer { node, certificate });
    note(cluster, &newcomers, at).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noted(text: &str) -> Newcomers {
        let Ok(newcomers) = text.parse();
        newcomers
    }

    #[test]
    fn what_the_map_says_survives_being_written() {
        for text in ["", "4:ab", "4:ab 17:cd"] {
            assert_eq!(noted(text).to_string(), text);
        }
        assert_eq!(noted("x:ab 4 5:cd"), noted("5:cd"));
    }

    #[test]
    fn a_newcomer_is_waited_for_once_and_not_for_ever() {
        let (four, nobody) = (NodeId(4), |_| false);
        let start = Instant::now();
        let mut expected = Expected::default();
        expected.take(noted("4:ab"), start);
        assert!(expected.has(four, "ab", start));
        assert!(!expected.has(four, "cd", start) && !expected.has(NodeId(5), "ab", start));
        assert_eq!(expected.first(nobody, start), Some(four));
        assert_eq!(expected.first(|node| node == four, start), None, "it came");
        expected.take(noted("4:ab 5:cd"), start + EXPECTED_FOR / 2);
        let late = start + EXPECTED_FOR;
        assert!(
            !expected.has(four, "ab", late),
            "the map says it still, and that is no new start"
        );
        assert_eq!(expected.first(nobody, late), Some(NodeId(5)));
        expected.take(noted(""), late);
        assert_eq!(expected.first(nobody, late), None);
    }
}
