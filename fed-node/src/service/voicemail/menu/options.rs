//! The mailbox options: greetings and the PIN.

use fed_core::command::Expect;
use fed_core::ids::UserId;
use fed_core::kinds::{Greeting, Mailbox, RecordCommand, VoiceMessage};

use super::Menu;
use crate::base::time::unix_now;
use crate::service::voicemail::recording::Recording;
use crate::service::voicemail::{Result, Voicemail, accepted, mailbox};

const GREETING_SECONDS: u32 = 60;

impl Menu<'_, '_> {
    pub(super) async fn options(&mut self) -> Result {
        loop {
            match self.ask("vm-options").await? {
                '1' => self.record(Greeting::Unavailable, "vm-rec-unv").await?,
                '2' => self.record(Greeting::Busy, "vm-rec-busy").await?,
                '3' => self.record(Greeting::Name, "vm-rec-name").await?,
                '4' => self.temporary_greeting().await?,
                '5' => self.change_pin().await?,
                '*' => return Ok(()),
                _ => self.say("vm-sorry").await?,
            }
        }
    }

    async fn temporary_greeting(&mut self) -> Result {
        let stored = self.stored().await?;
        let current = stored
            .into_iter()
            .find(|(_, message)| message.greeting == Some(Greeting::Temporary));
        if let Some((id, _)) = current {
            match self.ask("vm-tempgreeting2").await? {
                '1' => {}
                '2' => return self.delete(&id, "vm-tempremoved").await.map(drop),
                _ => return Ok(()),
            }
        }
        self.record(Greeting::Temporary, "vm-rec-temp").await
    }

    /// Hanging up before `#` keeps the previous greeting.
    async fn record(&mut self, greeting: Greeting, prompt: &str) -> Result {
        let writable = self.voicemail.linearizable().await.and(self.voicemail.check_space());
        if !self.confirm(writable, prompt).await? {
            return Ok(());
        }
        self.key = None;
        let recording = Recording::of_greeting(greeting, &self.user, unix_now(), self.session.unique_id());
        let recording = recording.ok_or("the channel has no usable id")?;
        let record = format!(
            "Record(${{ASTSPOOLDIR}}/recording/{}.wav,10,{GREETING_SECONDS})",
            recording.name
        );
        self.command("EXEC", &["TryExec", &record]).await?;
        let outcome = match self.session.evaluate("${RECORD_STATUS}").await?.as_str() {
            "HANGUP" => return Err(super::Ended.into()),
            "DTMF" | "SILENCE" | "TIMEOUT" => self.voicemail.store_greeting(&recording).await,
            _ => {
                if let Some(ari) = &self.voicemail.services.ari {
                    // A partial file, if there is one, must not replace the greeting later.
                    let _ = ari.delete_recording(&recording.name).await;
                }
                Err("Asterisk failed to record; is its disk full?".into())
            }
        };
        self.confirm(outcome, "vm-msgsaved").await.map(drop)
    }

    async fn change_pin(&mut self) -> Result {
        let pin = self.read_digits("vm-newpassword").await?;
        if !Mailbox::is_pin(&pin) {
            return self.announce("vm-invalid-password").await;
        }
        if self.read_digits("vm-reenterpassword").await? != pin {
            return self.announce("vm-mismatch").await;
        }
        let outcome = self.voicemail.set_pin(&self.user, pin).await;
        self.confirm(outcome, "vm-passchanged").await.map(drop)
    }
}

impl Voicemail {
    async fn store_greeting(&self, recording: &Recording) -> Result {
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
