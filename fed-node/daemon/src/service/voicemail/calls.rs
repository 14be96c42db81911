//! What the voicemail handlers need from the store.

use async_trait::async_trait;
use fed_ari::services::VoicemailStore;
use fed_core::command::Expect;
use fed_core::ids::UserId;
use fed_core::kinds::{Greeting, Mailbox, RecordCommand, VoiceMessage};
use fed_node_base::time::unix_now;

use super::recording::Recording;
use super::{Result, Voicemail, accepted, mailbox};

#[async_trait]
impl VoicemailStore for Voicemail {
    fn check_space(&self) -> Result {
        Voicemail::check_space(self)
    }

    async fn offer(&self, id: &str, message: &VoiceMessage) -> Result<String> {
        Ok(self.media.offer(self.audio(id, message).await?).await?)
    }

    async fn mark_heard(&self, id: &str) -> Result {
        self.update(id, |message| message.heard = true).await
    }

    async fn delete(&self, id: &str) -> Result {
        // Another call may have deleted it. This read also fails sooner than a write if there is no quorum.
        if self.linearizable().await?.view().record::<VoiceMessage>(id)?.is_none() {
            return Ok(());
        }
        self.commit(vec![RecordCommand::delete::<VoiceMessage>(id, Expect::Any)])
            .await
    }

    fn greeting_name(&self, greeting: Greeting, user: &UserId, channel_id: &str) -> Result<String> {
        let recording = Recording::of_greeting(greeting, user, unix_now(), channel_id);
        Ok(recording.ok_or("the channel has no usable id")?.name)
    }

    async fn store_greeting(&self, name: &str) -> Result {
        let recording = &Recording::parse(name).ok_or("the recording has an invalid name")?;
        self.mark_finished(recording).await;
        self.collect().await?;
        match self
            .linearizable()
            .await?
            .view()
            .record::<VoiceMessage>(&recording.id)?
        {
            Some(record) if !record.value.pending => Ok(()),
            _ => Err("the greeting is too short, or not stored yet".into()),
        }
    }

    async fn set_pin(&self, user: &UserId, pin: String) -> Result {
        let snapshot = self.linearizable().await?;
        let mut options = mailbox(&snapshot.view(), user)?.ok_or("the mailbox was removed")?;
        let stored = snapshot.view().record::<Mailbox>(user.as_str())?;
        let expect = stored.map_or(Expect::Absent, |record| Expect::Revision(record.modified));
        options.pin = Some(pin);
        let mut put = RecordCommand::put(user.as_str(), &options, expect)?;
        let key = self.vault.sealing_key().ok_or("this node lacks the cluster key")?;
        put.seal(&key, rand::random);
        accepted(self.services.port.propose(put.into()).await?.reply)
    }
}
