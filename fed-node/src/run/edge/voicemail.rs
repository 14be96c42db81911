//! Voicemail at an edge: calls go to a core server, and message lamps follow the map.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use fed_ari::port::{MapEvent, MapPort};
use fed_ari::router::{Handler, Session};
use fed_ari::services::Services;
use fed_core::edge::is_edge;
use fed_core::ids::{NodeId, UserId};
use fed_core::kinds::{Kind, RecordChange, VoiceMessage};
use fed_core::records::NodeState;
use fed_core::services::CAPABILITY;

/// Answers `fed-edge-voicemail`. Parameter: the extension in `fed-voicemail`.
pub(super) struct SendToCore;

#[async_trait]
impl Handler for SendToCore {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let node = server(&*session.port()).ok_or_else(|| io::Error::other("no core server is available"))?;
        let argument = format!("{}~{}", session.parameter(0), session.argument());
        session.send_to(node, "fed-voicemail", &argument).await
    }
}

/// A live member with the services, if possible undrained and in this zone.
fn server(port: &dyn MapPort) -> Option<NodeId> {
    let snapshot = Some(port.local()).filter(|snapshot| !snapshot.stale)?;
    let view = snapshot.view();
    let zone = view.node(port.here()).ok()??.value.zone;
    let live = view
        .sessions()
        .ok()?
        .into_iter()
        .filter_map(|session| Some(view.node(session.node).ok()??.value));
    let able = live.filter(|node| !is_edge(node) && node.capabilities.iter().any(|name| name == CAPABILITY));
    let best = able.min_by_key(|node| (node.state != NodeState::Up, node.zone != zone, rand::random::<u32>()));
    best.map(|node| node.id)
}

/// Counts the messages of this node's users whenever one changes.
pub(super) async fn count_messages(services: Arc<Services>) {
    let port = &services.port;
    let (mut watch, mut before) = (port.watch(port.applied()), BTreeMap::<UserId, [u32; 2]>::new());
    loop {
        let mut counts: BTreeMap<_, _> = before.keys().map(|user| (user.clone(), [0; 2])).collect();
        for (_, message) in port.local().view().records::<VoiceMessage>().unwrap_or_default() {
            if let (true, Ok(user)) = (message.value.is_playable(), UserId::new(&message.value.user)) {
                counts.entry(user).or_default()[usize::from(message.value.heard)] += 1;
            }
        }
        for (user, count) in counts.iter().filter(|(user, count)| before.get(*user) != Some(*count)) {
            services.set_message_counts(user, count[0], count[1]);
        }
        before = counts;
        let mut changed = false;
        while !changed {
            match watch.next().await {
                MapEvent::Changes { changes, .. } => {
                    changed = changes
                        .iter()
                        .filter_map(RecordChange::of)
                        .any(|change| change.record.kind == VoiceMessage::NAME);
                }
                MapEvent::Compacted => (watch, changed) = (port.watch(port.applied()), true),
                MapEvent::Stopped => return,
            }
        }
    }
}
