//! Tells the dialplan what a caller hears before the beep, or why no message can be left.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fed_ari::router::{Handler, Session};
use fed_core::ids::UserId;
use fed_core::kinds::{Greeting, VoiceMessage};

use super::{Result, Voicemail, mailbox, messages};

/// After this time the stock greeting is played. The dialplan waits three seconds in all.
const FETCH_TIMEOUT: Duration = Duration::from_millis(1_500);

pub(super) struct Greeter(pub(super) Arc<Voicemail>);

#[async_trait]
impl Handler for Greeter {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let (user, busy) = (session.argument().to_owned(), session.parameter(0) == "busy");
        let variables = self.0.greet(&user, busy).await.unwrap_or_else(|error| {
            tracing::warn!(user, %error, "failed to read a mailbox; recording with the defaults");
            Vec::new()
        });
        for (name, value) in variables {
            session.set(name, &value).await?;
        }
        Ok(())
    }
}

impl Voicemail {
    async fn greet(&self, user: &str, busy: bool) -> Result<Vec<(&'static str, String)>> {
        let refuse = |prompts: &str| Ok(vec![("FED_VM_REFUSAL", prompts.to_owned())]);
        let snapshot = self.snapshot_for_caller().await;
        let view = snapshot.view();
        let Ok(user) = UserId::new(user) else {
            return refuse("vm-nobodyavail");
        };
        let (Some(owner), Some(mailbox)) = (view.user(&user)?, mailbox(&view, &user)?) else {
            return refuse("vm-nobodyavail");
        };
        let stored = messages(&view, &user)?;
        // Pending messages have a quota of their own: they may be lost, or pile up while no peer accepts a copy.
        let voice = stored.iter().filter(|(_, message)| message.greeting.is_none());
        let (playable, pending): (Vec<_>, Vec<_>) = voice.partition(|(_, message)| message.is_playable());
        if playable.len().max(pending.len()) as u64 >= mailbox.max_messages {
            return refuse("vm-mailboxfull");
        }
        if let Err(error) = self.check_space() {
            tracing::warn!(%user, %error, "refused a voicemail");
            return refuse("vm-mailboxfull&please-try-call-later");
        }
        let state = if busy { "vm-isonphone" } else { "vm-isunavail" };
        let number = owner.value.numbers.iter().find_map(|number| digits(number.as_str()));
        let mut prompts = number.map_or("vm-nobodyavail".to_owned(), |digits| {
            format!("vm-theperson&{digits}&{state}")
        });
        if let Some((id, greeting)) = choose(&stored, busy)
            && let Ok(Ok(audio)) = tokio::time::timeout(FETCH_TIMEOUT, self.audio(id, greeting)).await
        {
            prompts = self.media.offer(audio).await?;
            if greeting.greeting == Some(Greeting::Name) {
                prompts = format!("{prompts}&{state}");
            }
        }
        Ok(vec![
            ("FED_VM_SECONDS", mailbox.max_seconds.to_string()),
            ("FED_VM_GREETING", prompts + "&vm-intro"),
        ])
    }
}

/// The most specific greeting that the user has recorded.
fn choose(stored: &[(String, VoiceMessage)], busy: bool) -> Option<&(String, VoiceMessage)> {
    [
        Greeting::Temporary,
        Greeting::Busy,
        Greeting::Unavailable,
        Greeting::Name,
    ]
    .into_iter()
    .filter(|greeting| busy || *greeting != Greeting::Busy)
    .find_map(|greeting| {
        stored
            .iter()
            .find(|(_, found)| found.greeting == Some(greeting) && !found.pending)
    })
}

/// The prompts that spell a number, joined by `&`; `None` for an alias.
pub(super) fn digits(number: &str) -> Option<String> {
    let prompt = |digit: char| digit.is_ascii_digit().then(|| format!("digits/{digit}"));
    let prompts: Vec<_> = number
        .trim_start_matches('+')
        .chars()
        .map(prompt)
        .collect::<Option<_>>()?;
    (!prompts.is_empty()).then(|| prompts.join("&"))
}
