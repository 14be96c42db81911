//! This node's record in the map: its name and addresses, and what its Asterisk is.

use std::time::Duration;

use fed_ari::port::{MapEvent, MapPort};
use fed_core::command::{Command, Expect, Refusal, Reply};
use fed_core::event::Change;
use fed_core::kv::StoreError;
use fed_core::records::{Node, NodeState};
use fed_node_base::codes::Code;
use fed_raft::Member;
use tokio::sync::{Mutex, watch};

/// What only the Asterisk can tell; `None` before it has told.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Told {
    pub(super) version: Option<String>,
    pub(super) capabilities: Vec<String>,
    /// The capabilities that begin so are not known yet, and stay as the record has them.
    pub(super) undecided: [Option<&'static str>; 2],
}

/// Pause before another try.
const PAUSE: Duration = Duration::from_millis(300);

/// Pause before looking whether a name has become free.
const TAKEN: Duration = Duration::from_secs(5);

/// What became of an attempt to write the record.
#[derive(PartialEq, Eq)]
enum Written {
    Yes,
    NotYet,
    /// Another node has the name.
    NameTaken,
}

/// Keeps the record as it should be until dropped: after a start, a change of configuration, an upgrade of Asterisk.
///
/// Each write holds `writing`. A node that leaves takes that lock first, so that no write follows the deletion.
pub(super) async fn keep(port: &dyn MapPort, wanted: Node, mut told: watch::Receiver<Told>, writing: &Mutex<()>) {
    let here = wanted.id;
    let is_own =
        move |change: &Change| matches!(change, Change::NodePut { id } | Change::NodeDeleted { id } if *id == here);
    let from_now = || port.watch_only(port.applied(), Box::new(is_own));
    let mut watch = from_now();
    let mut complained = false;
    loop {
        let asterisk = told.borrow_and_update().clone();
        let written = {
            let _writing = writing.lock().await;
            put(port, &wanted, asterisk).await
        };
        match written {
            Ok(Written::Yes) => complained = false,
            Ok(Written::NotYet) => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Ok(Written::NameTaken) => {
                if !complained {
                    tracing::error!(
                        name = wanted.name,
                        "another node has this name, so this node has no record and receives no calls: set a unique \
                         node.name and restart it, or remove the other with `fed-node leave` [{}]",
                        Code::NameInUse
                    );
                }
                complained = true;
                tokio::time::sleep(TAKEN).await;
                continue;
            }
            Err(error) => return tracing::error!(%error, "the map cannot be read [{}]", Code::StoreDamaged),
        }
        tokio::select! {
            changed = told.changed() => if changed.is_err() { return },
            event = watch.next() => match event {
                MapEvent::Changes { .. } => {}
                MapEvent::Compacted => watch = from_now(),
                MapEvent::Stopped => return,
            },
        }
    }
}

/// Warns where the members know this node at another address than the configuration says. fed-raft tells them by itself.
pub(super) fn warn_of_another_address(members: &[Member], wanted: &Node) {
    let known = members.iter().find(|member| member.id == wanted.id);
    if let Some(known) = known.filter(|known| known.address != wanted.peer_address) {
        tracing::warn!(
            known = known.address,
            now = wanted.peer_address,
            "this node's address has changed; if it reaches no other node, see `fed-node node set-addresses`"
        );
    }
}

/// Writes the record unless it is right already.
async fn put(port: &dyn MapPort, wanted: &Node, told: Told) -> Result<Written, StoreError> {
    let snapshot = port.local();
    let there = snapshot.view().node(wanted.id)?;
    let mut node = wanted.clone();
    if told.version.is_some() {
        node.asterisk_version = told.version;
        node.capabilities.extend(told.capabilities);
        let recorded = there.iter().flat_map(|there| &there.value.capabilities);
        let is_undecided = |name: &&String| told.undecided.iter().flatten().any(|start| name.starts_with(start));
        node.capabilities.extend(recorded.filter(is_undecided).cloned());
    } else if let Some(there) = &there {
        node.asterisk_version = there.value.asterisk_version.clone();
        node.capabilities = there.value.capabilities.clone();
    }
    // Draining is the administrator's decision, not this node's.
    node.state = there.as_ref().map_or(NodeState::Up, |there| there.value.state);
    if there.as_ref().is_some_and(|there| there.value == node) {
        return Ok(Written::Yes);
    }
    let expect = there.map_or(Expect::Absent, |there| Expect::Revision(there.modified));
    match port
        .propose(Command::PutNode { node, expect })
        .await
        .map(|proposed| proposed.reply)
    {
        Ok(Reply::Refused(Refusal::InUse { .. })) => Ok(Written::NameTaken),
        Ok(Reply::Refused(why)) => {
            tracing::debug!(%why, "failed to write this node's record");
            Ok(Written::NotYet)
        }
        Ok(_) => Ok(Written::Yes),
        Err(error) => {
            tracing::debug!(%error, "failed to write this node's record");
            Ok(Written::NotYet)
        }
    }
}

#[cfg(test)]
mod tests {
    use fed_ari::port::memory::MemoryMap;
    use fed_core::ids::NodeId;
    use fed_node_base::identity::edge;
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_leaving_node_writes_its_record_again_only_if_it_stays() {
        let (map, id, writing) = (MemoryMap::new(), NodeId(9), Mutex::new(()));
        let (port, wanted) = (map.port(id), edge::record(id, "n2".into(), "192.0.2.2:5060".into()));
        let exists = || {
            map.snapshot()
                .view()
                .node(id)
                .expect("a map in memory is readable")
                .is_some()
        };
        let (_tell, told) = watch::channel(Told::default());
        let mut keeper = std::pin::pin!(keep(&port, wanted, told, &writing));
        assert!(poll!(&mut keeper).is_pending() && exists());

        let leaving = writing.lock().await;
        map.apply(Command::DeleteNode { id });
        assert!(poll!(&mut keeper).is_pending());
        assert!(!exists(), "the record came back");

        drop(leaving);
        assert!(poll!(&mut keeper).is_pending() && exists());
    }
}
