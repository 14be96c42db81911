//! Counts the copies of every stored message. Only the leader does so periodically; other nodes fetch its result.

use std::collections::BTreeSet;
use std::time::Duration;

use fed_ari::port::MapSnapshot;
use fed_ari::services::Metric;
use fed_core::ids::NodeId;
use fed_core::kinds::{Schema, VoiceMessage};
use serde::{Deserialize, Serialize};

use super::replicas::{PAGE, Request};
use super::{Result, Voicemail};

const FETCH_TIMEOUT: Duration = Duration::from_secs(1);
const USERS_NAMED: usize = 10;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Census {
    pub(super) messages: u64,
    /// 0 if there is only one member.
    pub(super) with_one_copy: u64,
    pub(super) without_copy: u64,
    /// The first of the users who have a message without a copy.
    pub(super) users: BTreeSet<String>,
}

/// A stored message, and the number of reachable members that have its audio.
pub(super) struct Counted {
    pub(super) id: String,
    pub(super) message: VoiceMessage,
    pub(super) copies: usize,
}

impl Census {
    pub(super) fn of(counted: &[Counted], members: usize) -> Self {
        let with = |copies| counted.iter().filter(move |one| one.copies == copies);
        let users: BTreeSet<&String> = with(0).map(|one| &one.message.user).collect();
        Self {
            messages: counted.len() as u64,
            with_one_copy: if members > 1 { with(1).count() as u64 } else { 0 },
            without_copy: with(0).count() as u64,
            users: users.into_iter().take(USERS_NAMED).cloned().collect(),
        }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.with_one_copy + self.without_copy == 0
    }
}

impl Voicemail {
    /// Counts the copies of the messages in `snapshot` at all members but `except`.
    pub(super) async fn count_copies(&self, snapshot: MapSnapshot, except: Option<NodeId>) -> Result<Vec<Counted>> {
        let records = self.on_disk(move |_| Ok(snapshot.view().records::<VoiceMessage>()?));
        let mut counted = Vec::new();
        for (id, record) in records.await? {
            let (message, copies) = (record.value, 0);
            counted.extend((!message.pending).then_some(Counted { id, message, copies }));
        }
        let mut members = self.member_ids();
        members.retain(|member| Some(*member) != except);
        for page in counted.chunks_mut(PAGE) {
            let ids = page.iter().map(|one| one.id.clone()).collect();
            let inventory = self.inventory_at(&members, ids).await;
            for one in page {
                one.copies = inventory.values().filter(|held| held.contains(&one.id)).count();
            }
        }
        // A message that was deleted meanwhile has lost its audio on purpose.
        let current = self.services.port.local();
        counted.retain(|one| one.copies > 1 || !matches!(current.view().record::<VoiceMessage>(&one.id), Ok(None)));
        Ok(counted)
    }

    /// Updates the leader's census. Returns false if a message has too few copies.
    pub(super) async fn take_census(&self) -> Result<bool> {
        if !self.is_leader() {
            *self.census.lock() = None;
            return Ok(true);
        }
        let counted = self.count_copies(self.services.port.local(), None).await?;
        let census = Census::of(&counted, self.member_ids().len());
        let before = self.census.lock().replace(census.clone()).unwrap_or_default();
        if census.without_copy > before.without_copy {
            let (messages, users) = (census.without_copy, &census.users);
            tracing::warn!(messages, ?users, "no reachable node has the audio of some voicemail");
        }
        Ok(census.is_healthy())
    }

    /// The leader's census.
    pub(super) async fn census(&self) -> Result<Census> {
        let messages = self
            .services
            .port
            .local()
            .view()
            .record_count(Schema::of::<VoiceMessage>())?;
        if messages == 0 {
            return Ok(Census::default());
        }
        let leader = self.cluster.leader().ok_or("there is no leader")?;
        let reply = self.ask(leader, Request::Census, FETCH_TIMEOUT).await?;
        let census: Option<Census> = serde_json::from_slice(&reply)?;
        Ok(census.ok_or("the leader has not counted them yet")?)
    }

    /// In the OpenMetrics text format.
    pub(crate) fn metrics(&self) -> String {
        let census = self.census.lock().clone().unwrap_or_default();
        let help = "Voicemail messages and greetings with too few reachable copies; 0 except at the leader.";
        Metric::gauge("fed_node_voicemail_underreplicated", help)
            .by("copies", [(0, census.without_copy), (1, census.with_one_copy)])
    }
}
