//! The menu in which users hear their messages. It has the keys of `VoiceMailMain`, because it uses the same prompts.

mod options;
mod speech;

use std::io;
use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use fed_ari::router::{Handler, Session};
use fed_core::command::Expect;
use fed_core::ids::UserId;
use fed_core::kinds::{RecordCommand, VoiceMessage};

use super::greeting::digits;
use super::lockout::Verdict;
use super::{Result, Voicemail, mailbox, messages};
use speech::{ATTEMPTS, Ended};

const TRY_LATER: &str = "im-sorry&please-try-call-later";

type Folder = Vec<(String, VoiceMessage)>;

pub(super) struct MenuHandler(pub(super) Arc<Voicemail>);

#[async_trait]
impl Handler for MenuHandler {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let user = UserId::new(session.argument()).map_err(io::Error::other)?;
        let mut menu = Menu {
            voicemail: &self.0,
            session,
            user,
            key: None,
        };
        match menu.run().await {
            Err(error) if !error.is::<Ended>() => {
                tracing::warn!(user = %menu.user, %error, "the voicemail menu failed");
                Ok(())
            }
            _ => menu.session.set("FED_VM_DONE", "1").await,
        }
    }
}

struct Menu<'a, 's> {
    voicemail: &'a Voicemail,
    session: &'a mut Session<'s>,
    user: UserId,
    /// A key that interrupted a prompt and has not been handled yet.
    key: Option<char>,
}

impl Menu<'_, '_> {
    async fn run(&mut self) -> Result {
        self.log_in().await?;
        let mut other_folder = false;
        loop {
            let mut stored = self.stored().await?;
            stored.retain(|(_, message)| message.is_playable());
            let (old, new): (Folder, Folder) = stored.into_iter().partition(|(_, message)| message.heard);
            self.say_counts(new.len(), old.len()).await?;
            let (name, folder) = if new.is_empty() || (other_folder && !old.is_empty()) {
                ("vm-Old", old)
            } else {
                ("vm-INBOX", new)
            };
            if !folder.is_empty() {
                self.say(&format!("vm-onefor&{name}&vm-messages")).await?;
            }
            match self.ask("vm-opts&vm-helpexit").await? {
                '1' => self.browse(folder).await?,
                '2' => other_folder = !other_folder,
                '0' | '3' => self.options().await?,
                '*' => {}
                _ => self.say("vm-sorry").await?,
            }
        }
    }

    async fn stored(&mut self) -> Result<Folder> {
        messages(&self.voicemail.snapshot_for_caller().await.view(), &self.user)
    }

    /// Ends the call unless the caller may open the mailbox.
    async fn log_in(&mut self) -> Result {
        let own_device = self.session.user().as_ref() == Some(&self.user);
        let options = mailbox(&self.voicemail.snapshot_for_caller().await.view(), &self.user)?;
        let pin = match options.map(|mailbox| mailbox.pin) {
            Some(Some(pin)) => pin,
            Some(None) if own_device => return Ok(()),
            _ => return self.announce("feature-not-avail-line").await.and(Err(Ended.into())),
        };
        for _ in 0..ATTEMPTS {
            let guess = self.read_digits("vm-password").await?;
            if guess.is_empty() {
                continue;
            }
            let verdict = self
                .voicemail
                .lockout
                .lock()
                .check(&self.user, own_device, &pin, &guess, Instant::now());
            if verdict == Verdict::Correct {
                return Ok(());
            }
            tracing::warn!(user = %self.user, channel = self.session.channel(), ?verdict, "refused a voicemail PIN");
            if verdict == Verdict::Locked {
                self.announce(TRY_LATER).await?;
                break;
            }
            self.announce("vm-incorrect").await?;
        }
        Err(Ended.into())
    }

    async fn say_counts(&mut self, new: usize, old: usize) -> Result {
        self.say(if new + old == 0 {
            "vm-youhave&vm-no"
        } else {
            "vm-youhave"
        })
        .await?;
        if new > 0 {
            self.say_number(new).await?;
            self.say(if old > 0 { "vm-INBOX&vm-and" } else { "vm-INBOX" }).await?;
        }
        if old > 0 {
            self.say_number(old).await?;
            self.say("vm-Old").await?;
        }
        self.say(if new + old == 1 { "vm-message" } else { "vm-messages" })
            .await
    }

    async fn browse(&mut self, mut folder: Folder) -> Result {
        let (mut index, mut play) = (0, true);
        while let Some((id, message)) = folder.get(index).cloned() {
            if play {
                self.play(index + 1, &id, &message).await?;
            }
            if index > 0 {
                self.say("vm-prev").await?;
            }
            play = true;
            match self
                .ask("vm-repeat&vm-next&vm-delete&vm-savemessage&vm-tohearenv&vm-starmain")
                .await?
            {
                '3' => {
                    self.say_envelope(&message).await?;
                    play = false;
                }
                '4' => index = index.saturating_sub(1),
                '5' => {}
                '6' => index += 1,
                '7' => {
                    play = self.delete(&id, "vm-deleted").await?;
                    if play {
                        folder.remove(index);
                    }
                }
                '9' => {
                    let kept = self.voicemail.update(&id, |message| message.heard = true).await;
                    play = self.confirm(kept, "vm-saved").await?;
                    index += usize::from(play);
                }
                '*' => return Ok(()),
                _ => {
                    self.say("vm-sorry").await?;
                    play = false;
                }
            }
        }
        self.say("vm-nomore").await
    }

    /// A message that is played to its end counts as heard.
    async fn play(&mut self, position: usize, id: &str, message: &VoiceMessage) -> Result {
        self.say("vm-message").await?;
        self.say_number(position).await?;
        let url = match self.voicemail.audio(id, message).await {
            Ok(audio) => self.voicemail.media.offer(audio).await?,
            Err(error) => return self.confirm(Err(error), "").await.map(drop),
        };
        self.say(&url).await?;
        if self.key.is_none()
            && !message.heard
            && self.voicemail.cluster.status().quorum
            && let Err(error) = self.voicemail.update(id, |message| message.heard = true).await
        {
            tracing::warn!(id, %error, "a voicemail that was heard stays new");
        }
        Ok(())
    }

    async fn say_envelope(&mut self, message: &VoiceMessage) -> Result {
        self.say("vm-received").await?;
        self.say_time(message.received).await?;
        match digits(&message.caller) {
            Some(digits) => self.say(&format!("vm-from&{digits}")).await,
            None => self.say("vm-unknown-caller").await,
        }
    }

    async fn delete(&mut self, id: &str, prompt: &str) -> Result<bool> {
        let voicemail = self.voicemail;
        let deleted = async {
            // Another call may have deleted it. This read also fails sooner than a write if there is no quorum.
            if voicemail
                .linearizable()
                .await?
                .view()
                .record::<VoiceMessage>(id)?
                .is_none()
            {
                return Ok(());
            }
            voicemail
                .commit(vec![RecordCommand::delete::<VoiceMessage>(id, Expect::Any)])
                .await
        };
        self.confirm(deleted.await, prompt).await
    }

    /// Tells the caller whether an action succeeded, and returns that.
    async fn confirm(&mut self, outcome: Result, prompt: &str) -> Result<bool> {
        match outcome {
            Ok(()) => self.say(prompt).await.map(|()| true),
            Err(error) => {
                tracing::warn!(user = %self.user, %error, "an action in the voicemail menu failed");
                self.announce(TRY_LATER).await.map(|()| false)
            }
        }
    }
}
