//! Records membership and leadership changes in the audit log. Runs on the leader.

use bytes::Bytes;
use fed_core::audit::Actor;
use fed_core::ids::NodeId;
use fed_core::map::FederationMap;
use fed_raft::{Cluster, Notice, Scribe};
use futures::future::BoxFuture;

use super::notes::note_now;
use crate::security::REFUSED;

/// Characters of a note.
const LONGEST: usize = 200;

/// Writes them down for this node's member of the cluster.
pub(crate) struct MembersLog(pub(crate) Cluster<FederationMap>);

impl Scribe for MembersLog {
    fn write(&self, notice: Notice) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let who = asked_by(notice.asked_by, &notice.for_whom);
            let via = notice.asked_by;
            note_now(&self.0, who, via, text(&notice)).await
        })
    }
}

/// What the leader is told of who asked this node for a change.
pub(crate) fn for_whom(who: &Actor) -> Bytes {
    who.to_string().into()
}

/// Who that was: a node that says nothing, or names another node, asked by itself.
pub(crate) fn asked_by(node: NodeId, for_whom: &[u8]) -> Actor {
    match std::str::from_utf8(for_whom) {
        Ok("local") => Actor::Local,
        Ok("anyone") => Actor::Anyone,
        Ok(text) => {
            let token = text.strip_prefix("token ").and_then(|id| id.parse().ok());
            token.map_or(Actor::Node(node), Actor::Token)
        }
        Err(_) => Actor::Node(node),
    }
}

/// The words of the entry. An address is what a member says, and must not keep the entry out of the log.
fn text(notice: &Notice) -> String {
    let text = match &notice.failed {
        None => notice.what.clone(),
        Some(why) => format!("{REFUSED} {}: {why}", notice.what),
    };
    text.chars().filter(|c| !c.is_control()).take(LONGEST).collect()
}

#[cfg(test)]
mod fuzz {
    use super::*;
    use crate::fuzzing::fuzz;

    #[test]
    fn damaged_names_of_who_asked_are_the_members_own() {
        let names = ["local", "anyone", "token 0123456789abcdef"].map(|name| name.as_bytes().to_vec());
        fuzz(
            "who asked for a change of members",
            &names,
            &["token ", "node 1"],
            |bytes| match asked_by(NodeId(3), bytes) {
                Actor::Node(node) => {
                    assert_eq!(node, NodeId(3));
                    false
                }
                _ => true,
            },
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_names_whom_it_asks_for_and_no_other_node() {
        let token = Actor::Token("0123456789abcdef".parse().unwrap());
        for who in [Actor::Local, Actor::Anyone, token] {
            assert_eq!(asked_by(NodeId(3), &for_whom(&who)), who);
        }
        for text in ["", "node 1", "token ", "token a b", "\u{202e}"] {
            assert_eq!(asked_by(NodeId(3), text.as_bytes()), Actor::Node(NodeId(3)), "{text:?}");
        }
    }

    #[test]
    fn whatever_address_a_member_names_its_change_is_written_down() {
        let notice = |address: &str, failed| Notice {
            what: format!("member 3 is at {address} now"),
            asked_by: NodeId(3),
            for_whom: Bytes::new(),
            failed,
        };
        assert_eq!(text(&notice("a\nb", None)), "member 3 is at ab now");
        assert_eq!(text(&notice(&"x".repeat(1_000), None)).len(), LONGEST);
        let failed = text(&notice("a:1", Some("no majority".to_owned())));
        assert_eq!(failed, "refused member 3 is at a:1 now: no majority");
    }
}
