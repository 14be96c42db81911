//! Tells the dialplan what a caller hears before the beep, or why no message can be left.

use std::time::Duration;

use fed_core::{
    ids::UserId,
    kinds::{Greeting, VoiceMessage},
};

use super::{mailbox, messages, snapshot, store};
use crate::{
    call::{Context, Ending, Result, Step},
    live::{Kind, Note},
};

/// After this time the stock greeting is played. The dialplan waits three seconds in all.
const FETCH_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The argument is the user. If this fails, the dialplan records with its defaults.
pub(super) async fn greet(cx: &mut Context<'_>) -> Result<Step> {
    let [reason] = cx.read(["FED_VM_REASON"]).await?;
    let Some(store) = store(cx) else {
        return cx.send_to_storage("fed-voicemail", format!("{reason}~{}", cx.argument));
    };
    cx.note(Note::Step(Kind::Mailbox, cx.argument.clone()));
    let refuse = |prompts| Ok(Step::End(Ending::say(prompts)));
    let (snapshot, busy) = (snapshot(cx).await, reason == "busy");
    let Ok(user) = UserId::new(cx.argument.as_str()) else {
        return refuse("vm-nobodyavail");
    };
    let (Some(owner), Some(mailbox)) = (snapshot.view().user(&user)?, mailbox(&snapshot.view(), &user)?) else {
        return refuse("vm-nobodyavail");
    };
    let stored = messages(&snapshot.view(), &user)?;
    // Pending messages have a quota of their own: they may be lost, or pile up while no peer accepts a copy.
    let voice = stored.iter().filter(|(_, message)| message.greeting.is_none());
    let (playable, pending): (Vec<_>, Vec<_>) = voice.partition(|(_, message)| message.is_playable());
    if playable.len().max(pending.len()) as u64 >= mailbox.max_messages {
        return refuse("vm-mailboxfull");
    }
    if let Err(error) = store.check_space() {
        tracing::warn!(%user, %error, "refused a voicemail");
        return refuse("vm-mailboxfull&please-try-call-later");
    }
    let state = if busy { "vm-isonphone" } else { "vm-isunavail" };
    let number = owner.value.numbers.iter().find_map(|number| digits(number.as_str()));
    let mut prompts = number.map_or("vm-nobodyavail".to_owned(), |digits| {
        format!("vm-theperson&{digits}&{state}")
    });
    if let Some((id, greeting)) = choose(&stored, busy)
        && let Ok(Ok(url)) = tokio::time::timeout(FETCH_TIMEOUT, store.offer(id, greeting)).await
    {
        prompts = url;
        if greeting.greeting == Some(Greeting::Name) {
            prompts = format!("{prompts}&{state}");
        }
    }
    cx.set("FED_VM_SECONDS", &mailbox.max_seconds.to_string()).await?;
    cx.set("FED_VM_GREETING", &(prompts + "&vm-intro")).await?;
    Ok(Step::Goto("record".to_owned()))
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
