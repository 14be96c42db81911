//! Resolves pending messages that no node is going to finish: their node was removed, or their recording has vanished.
//!
//! If any member has the audio, the message is delivered. Otherwise its record is deleted together with its receipts, so
//! that the recording is collected again if it ever reappears.

use std::collections::HashSet;

use fed_core::command::Expect;
use fed_core::ids::NodeId;
use fed_core::kinds::{RecordCommand, Schema, VoiceMessage, VoicemailReceipts};

use super::{Result, Voicemail};

impl Voicemail {
    /// At the leader: resolves the pending messages that were reserved by nodes that are no longer members.
    pub(super) async fn resolve_orphans(&self) -> Result {
        let snapshot = self.services.port.local();
        if !self.is_leader() || snapshot.view().record_count(Schema::of::<VoiceMessage>())? == 0 {
            return Ok(());
        }
        // Read after the snapshot, so that the author of every receipt in it is known.
        let members = self.member_ids();
        let orphans = self.on_disk(move |_| {
            let (view, mut abandoned) = (snapshot.view(), HashSet::new());
            for (node, receipts) in view.records::<VoicemailReceipts>()? {
                if node.parse::<u64>().is_ok_and(|id| !members.contains(&NodeId(id))) {
                    abandoned.extend(receipts.value.messages);
                }
            }
            let mut pending = Vec::new();
            for id in abandoned {
                let record = view.record::<VoiceMessage>(&id)?;
                pending.extend(record.filter(|record| record.value.pending).map(|_| id));
            }
            Ok(pending)
        });
        for id in orphans.await? {
            self.resolve(&id).await?;
        }
        Ok(())
    }

    /// Resolves this node's pending messages whose recordings are not in `spool`.
    pub(super) async fn resolve_vanished(&self, spool: &HashSet<String>) -> Result {
        let (snapshot, node) = (self.services.port.local(), self.cluster.id().to_string());
        let receipts = snapshot.view().record::<VoicemailReceipts>(&node)?;
        for id in receipts.map(|record| record.value.messages).unwrap_or_default() {
            let record = snapshot.view().record::<VoiceMessage>(&id)?;
            if !spool.contains(&id) && record.is_some_and(|record| record.value.pending) {
                self.resolve(&id).await?;
            }
        }
        Ok(())
    }

    async fn resolve(&self, id: &str) -> Result {
        let snapshot = self.linearizable().await?;
        let record = snapshot.view().record::<VoiceMessage>(id)?;
        let Some(record) = record.filter(|record| record.value.pending) else {
            return Ok(());
        };
        let members = self.member_ids();
        let inventory = self.inventory_at(&members, vec![id.to_owned()]).await;
        if inventory.values().any(|held| held.contains(id)) {
            self.publish(id, record.value).await?;
            self.upkeep_due.notify_one();
            return Ok(());
        }
        if inventory.len() < members.len() {
            // A member that is down may have the audio.
            return Ok(());
        }
        let mut commands = vec![RecordCommand::delete::<VoiceMessage>(
            id,
            Expect::Revision(record.modified),
        )];
        for (node, mut receipts) in snapshot.view().records::<VoicemailReceipts>()? {
            if receipts.value.messages.iter().any(|other| other == id) {
                receipts.value.messages.retain(|other| other != id);
                commands.push(RecordCommand::put(
                    &node,
                    &receipts.value,
                    Expect::Revision(receipts.modified),
                )?);
            }
        }
        self.commit(commands).await?;
        let VoiceMessage { user, caller, .. } = record.value;
        tracing::warn!(
            user,
            caller,
            id,
            "removed a pending voicemail whose recording was lost with its server"
        );
        Ok(())
    }
}
