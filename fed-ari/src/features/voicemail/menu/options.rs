//! The mailbox options: greetings and the PIN.

use fed_core::kinds::{Greeting, Mailbox};

use super::{Menu, QUORUM_TIMEOUT};
use crate::call::{Ended, Result};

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
                _ => self.cx.say("vm-sorry").await?,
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
        let quorum = self.cx.services.port.linearizable(QUORUM_TIMEOUT).await;
        let writable = quorum.map_err(Into::into).and_then(|_| self.store.check_space());
        if !self.confirm(writable, prompt).await? {
            return Ok(());
        }
        self.cx.announce("beep").await?;
        let name = self.store.greeting_name(greeting, &self.user, self.cx.unique_id())?;
        let record = format!("Record(${{ASTSPOOLDIR}}/recording/{name}.wav,10,{GREETING_SECONDS},q)");
        self.cx.command("EXEC", &["TryExec", &record]).await?;
        let outcome = match self.cx.read(["RECORD_STATUS"]).await?.concat().as_str() {
            "HANGUP" => return Err(Ended.into()),
            "DTMF" | "SILENCE" | "TIMEOUT" => self.store.store_greeting(&name).await,
            _ => {
                if let Some(ari) = &self.cx.services.ari {
                    // A partial file, if there is one, must not replace the greeting later.
                    let _ = ari.delete_recording(&name).await;
                }
                Err("Asterisk failed to record; is its disk full?".into())
            }
        };
        self.confirm(outcome, "vm-msgsaved").await.map(drop)
    }

    async fn change_pin(&mut self) -> Result {
        let pin = self.cx.read_digits("vm-newpassword").await?;
        if !Mailbox::is_pin(&pin) {
            return self.cx.announce("vm-invalid-password").await;
        }
        if self.cx.read_digits("vm-reenterpassword").await? != pin {
            return self.cx.announce("vm-mismatch").await;
        }
        let outcome = self.store.set_pin(&self.user, pin).await;
        self.confirm(outcome, "vm-passchanged").await.map(drop)
    }
}
