//! The menu in which users hear their messages. It has the keys of `VoiceMailMain`, because it uses the same prompts.

mod options;

use std::time::{Duration, Instant};

use fed_core::{ids::UserId, kinds::VoiceMessage};
use parking_lot::Mutex;

use super::{
    Folder, VoicemailStore,
    greeting::digits,
    lockout::{Lockout, Verdict},
    mailbox, messages, snapshot, store,
};
use crate::call::{Context, Ended, Ending, Result, Step};

const TRY_LATER: &str = Ending::UNAVAILABLE.prompts;

/// How often a question or the PIN prompt is played.
const ATTEMPTS: usize = 3;

/// How long a change waits to learn that there is a quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

/// Asks for the PIN of a user's mailbox, and ends the call without it. Only an own device may do without a PIN.
pub(crate) async fn require_pin(cx: &mut Context<'_>, user: &UserId, own_device: bool) -> Result {
    let options = mailbox(&snapshot(cx).await.view(), user)?;
    let pin = match options.map(|mailbox| mailbox.pin) {
        // An edge node does not get the PIN.
        Some(Some(pin)) if pin != fed_core::kinds::REDACTED => pin,
        Some(None) if own_device => return Ok(()),
        _ => return cx.announce("feature-not-avail-line").await.and(Err(Ended.into())),
    };
    for _ in 0..ATTEMPTS {
        let guess = cx.read_digits("vm-password").await?;
        if guess.is_empty() {
            continue;
        }
        let lockout = cx.services.state::<Mutex<Lockout>>();
        let verdict = lockout.lock().check(user, own_device, &pin, &guess, Instant::now());
        if verdict == Verdict::Correct {
            return Ok(());
        }
        tracing::warn!(%user, channel = cx.channel_name(), ?verdict, "refused a voicemail PIN");
        if verdict == Verdict::Locked {
            cx.announce(TRY_LATER).await?;
            break;
        }
        cx.announce("vm-incorrect").await?;
    }
    Err(Ended.into())
}

/// The argument is the mailbox's user.
pub(super) async fn open(cx: &mut Context<'_>) -> Result<Step> {
    let user = UserId::new(cx.argument.as_str())?;
    let Some(store) = store(cx) else {
        return cx.send_to_storage("fed-voicemail", format!("menu~{user}"));
    };
    cx.answer().await?;
    match (Menu {
        store: &*store,
        cx,
        user,
    })
    .run()
    .await
    {
        Err(error) if !error.is::<Ended>() => {
            tracing::warn!(user = cx.argument, %error, "the voicemail menu failed");
            Err(error)
        }
        _ => Ok(Step::End(Ending::say("vm-goodbye"))),
    }
}

struct Menu<'a, 's> {
    store: &'a dyn VoicemailStore,
    cx: &'a mut Context<'s>,
    user: UserId,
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
                self.cx.say(&format!("vm-onefor&{name}&vm-messages")).await?;
            }
            match self.ask("vm-opts&vm-helpexit").await? {
                '1' => self.browse(folder).await?,
                '2' => other_folder = !other_folder,
                '0' | '3' => self.options().await?,
                '*' => {}
                _ => self.cx.say("vm-sorry").await?,
            }
        }
    }

    async fn stored(&mut self) -> Result<Folder> {
        messages(&snapshot(self.cx).await.view(), &self.user)
    }

    /// Ends the call unless the caller may open the mailbox.
    async fn log_in(&mut self) -> Result {
        let own_device = self.cx.user.as_ref() == Some(&self.user);
        require_pin(self.cx, &self.user, own_device).await
    }

    async fn say_counts(&mut self, new: usize, old: usize) -> Result {
        self.cx
            .say(if new + old == 0 {
                "vm-youhave&vm-no"
            } else {
                "vm-youhave"
            })
            .await?;
        if new > 0 {
            self.say_number(new).await?;
            self.cx
                .say(if old > 0 { "vm-INBOX&vm-and" } else { "vm-INBOX" })
                .await?;
        }
        if old > 0 {
            self.say_number(old).await?;
            self.cx.say("vm-Old").await?;
        }
        self.cx
            .say(if new + old == 1 { "vm-message" } else { "vm-messages" })
            .await
    }

    async fn browse(&mut self, mut folder: Folder) -> Result {
        let (mut index, mut play) = (0, true);
        while let Some((id, message)) = folder.get(index).cloned() {
            if play {
                self.play(index + 1, &id, &message).await?;
            }
            if index > 0 {
                self.cx.say("vm-prev").await?;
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
                    let kept = self.store.mark_heard(&id).await;
                    play = self.confirm(kept, "vm-saved").await?;
                    index += usize::from(play);
                }
                '*' => return Ok(()),
                _ => {
                    self.cx.say("vm-sorry").await?;
                    play = false;
                }
            }
        }
        self.cx.say("vm-nomore").await
    }

    /// A message that is played to its end counts as heard.
    async fn play(&mut self, position: usize, id: &str, message: &VoiceMessage) -> Result {
        self.cx.say("vm-message").await?;
        self.say_number(position).await?;
        let url = match self.store.offer(id, message).await {
            Ok(url) => url,
            Err(error) => return self.confirm(Err(error), "").await.map(drop),
        };
        self.cx.say(&url).await?;
        if self.cx.key.is_none()
            && !message.heard
            && !self.cx.map().stale
            && let Err(error) = self.store.mark_heard(id).await
        {
            tracing::warn!(id, %error, "a voicemail that was heard stays new");
        }
        Ok(())
    }

    async fn say_envelope(&mut self, message: &VoiceMessage) -> Result {
        self.cx.say("vm-received").await?;
        self.cx
            .interruptible("SAY DATETIME", &message.received.to_string(), &["QIMp"])
            .await?;
        match digits(&message.caller) {
            Some(digits) => self.cx.say(&format!("vm-from&{digits}")).await,
            None => self.cx.say("vm-unknown-caller").await,
        }
    }

    async fn delete(&mut self, id: &str, prompt: &str) -> Result<bool> {
        let deleted = self.store.delete(id).await;
        self.confirm(deleted, prompt).await
    }

    async fn say_number(&mut self, number: usize) -> Result {
        self.cx.interruptible("SAY NUMBER", &number.to_string(), &[]).await
    }

    /// Plays prompts until the caller presses a key other than `#`, which ends the call.
    async fn ask(&mut self, prompts: &str) -> Result<char> {
        let (leading, last) = prompts.rsplit_once('&').unwrap_or(("", prompts));
        for _ in 0..ATTEMPTS {
            self.cx.say(leading).await?;
            match self.cx.wait_for_key(Some(last), None).await? {
                Some('#') => break,
                Some(key) => return Ok(key),
                None => {}
            }
        }
        Err(Ended.into())
    }

    /// Tells the caller whether an action succeeded, and returns that.
    async fn confirm(&mut self, outcome: Result, prompt: &str) -> Result<bool> {
        match outcome {
            Ok(()) => self.cx.say(prompt).await.map(|()| true),
            Err(error) => {
                tracing::warn!(user = %self.user, %error, "an action in the voicemail menu failed");
                self.cx.announce(TRY_LATER).await.map(|()| false)
            }
        }
    }
}
