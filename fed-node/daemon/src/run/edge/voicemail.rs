//! Message lamps at an edge, which follow the map.

use std::collections::BTreeMap;
use std::sync::Arc;

use fed_ari::port::MapEvent;
use fed_ari::services::Services;
use fed_core::ids::UserId;
use fed_core::kinds::{Kind, RecordChange, VoiceMessage};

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
