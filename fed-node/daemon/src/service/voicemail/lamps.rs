//! Follows the messages in the map: keeps the counts for message lamps, and wakes the other tasks.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use fed_ari::port::{MapEvent, of_kinds};
use fed_core::ids::UserId;
use fed_core::kinds::{Kind, RecordChange, SmtpServer, VoiceMessage};

use super::{Result, Voicemail};

#[derive(Default)]
struct Counts {
    /// The user of each counted message, and whether it was heard. The event of a deletion carries only the id.
    messages: HashMap<String, (UserId, bool)>,
    /// New and heard messages.
    users: HashMap<UserId, [u32; 2]>,
    unpublished: BTreeSet<UserId>,
}

impl Counts {
    fn set(&mut self, id: &str, message: Option<&VoiceMessage>) {
        if let Some((user, heard)) = self.messages.remove(id) {
            *self.count(user, heard) -= 1;
        }
        if let Some(message) = message.filter(|message| message.is_playable())
            && let Ok(user) = UserId::new(&message.user)
        {
            self.messages.insert(id.to_owned(), (user.clone(), message.heard));
            *self.count(user, message.heard) += 1;
        }
    }

    fn count(&mut self, user: UserId, heard: bool) -> &mut u32 {
        self.unpublished.insert(user.clone());
        &mut self.users.entry(user).or_default()[usize::from(heard)]
    }
}

impl Voicemail {
    pub(super) async fn follow_messages(self: Arc<Self>) {
        let mut counts = Counts::default();
        loop {
            match self.follow(&mut counts).await {
                Ok(MapEvent::Stopped) => return,
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(%error, "failed to count voicemail messages; retrying");
                    tokio::time::sleep(Duration::from_secs(10)).await;
                }
            }
        }
    }

    /// Counts all messages, then applies changes. Returns the event that ended the watch.
    async fn follow(&self, counts: &mut Counts) -> Result<MapEvent> {
        let port = &self.services.port;
        let snapshot = port.local();
        let mut watch = port.watch_only(snapshot.revision, of_kinds(&[SmtpServer::NAME, VoiceMessage::NAME]));
        let records = self
            .on_disk(move |_| Ok(snapshot.view().records::<VoiceMessage>()?))
            .await?;
        counts.messages.clear();
        counts.unpublished.extend(std::mem::take(&mut counts.users).into_keys());
        for (id, record) in records {
            counts.set(&id, Some(&record.value));
        }
        loop {
            for user in std::mem::take(&mut counts.unpublished) {
                let [new, heard] = counts.users.get(&user).copied().unwrap_or_default();
                self.services.set_message_counts(&user, new, heard);
            }
            let changes = match watch.next().await {
                MapEvent::Changes { changes, .. } => changes,
                end => return Ok(end),
            };
            for RecordChange { record, .. } in changes.iter().filter_map(RecordChange::of) {
                if record.kind == SmtpServer::NAME {
                    self.email_due.notify_one();
                } else if record.kind == VoiceMessage::NAME {
                    let message = port
                        .local()
                        .view()
                        .record::<VoiceMessage>(&record.id)?
                        .map(|found| found.value);
                    counts.set(&record.id, message.as_ref());
                    match message {
                        None => self.upkeep_due.notify_one(),
                        Some(message) if message.email_due => self.email_due.notify_one(),
                        Some(_) => {}
                    }
                }
            }
        }
    }
}
