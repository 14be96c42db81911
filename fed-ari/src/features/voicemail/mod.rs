//! Voicemail as callers and owners hear it. The node stores the messages; see [`VoicemailStore`].

mod greeting;
mod lockout;
mod menu;

use std::{
    error::Error,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use fed_core::{
    ids::UserId,
    kinds::{Greeting, Mailbox, VoiceMessage},
    map::MapView,
    services::has_mailbox,
};

pub(super) use self::menu::require_pin;
use crate::{
    call::{Context, Feature, Result, Step, entry},
    port::{MapSnapshot, fresh_or_stale},
    runtime::Services,
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-voicemail/greeting", greeting::greet),
    entry!("fed-voicemail/menu", menu::open),
    entry!("fed-voicemail/relay", relay),
    entry!("fed-voicemail/here", arrive).unprivileged(),
])
.with_dialplan(&[include_str!("voicemail.conf")]);

/// How long a caller waits for a linearizable read before the local replica is used.
const CALLER_READ: Duration = Duration::from_secs(1);

type Outcome<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
type Folder = Vec<(String, VoiceMessage)>;

/// Where a node keeps voicemail. A failure is logged and announced to the caller.
#[async_trait]
pub trait VoicemailStore: Send + Sync {
    /// Fails if there is no room for another recording.
    fn check_space(&self) -> Outcome;

    /// The name by which Asterisk can play a message now.
    async fn offer(&self, id: &str, message: &VoiceMessage) -> Outcome<String>;

    /// Marks a message as heard.
    async fn mark_heard(&self, id: &str) -> Outcome;

    /// Deletes a message or a greeting.
    async fn delete(&self, id: &str) -> Outcome;

    /// The name in Asterisk's spool under which a channel records a greeting.
    fn greeting_name(&self, greeting: Greeting, user: &UserId, channel_id: &str) -> Outcome<String>;

    /// Stores the greeting that was recorded under this name.
    async fn store_greeting(&self, name: &str) -> Outcome;

    /// Changes a mailbox's PIN.
    async fn set_pin(&self, user: &UserId, pin: String) -> Outcome;
}

type Slot = OnceLock<Arc<dyn VoicemailStore>>;

impl Services {
    /// Lets this node serve mailboxes. Without a store, their calls go to another node.
    pub fn use_voicemail_store(&self, store: Arc<dyn VoicemailStore>) {
        self.state::<Slot>().get_or_init(|| store);
    }
}

pub(super) fn store(cx: &Context<'_>) -> Option<Arc<dyn VoicemailStore>> {
    cx.services.state::<Slot>().get().cloned()
}

/// The argument is `extension~user`, as for [`arrive`].
async fn relay(cx: &mut Context<'_>) -> Result<Step> {
    cx.send_to_storage("fed-voicemail", cx.argument.clone())
}

async fn arrive(cx: &mut Context<'_>) -> Result<Step> {
    let [extension, user] = cx.arguments();
    if extension == "menu" {
        return Ok(Step::enter("fed-voicemail/menu", user));
    }
    cx.set("FED_ARG", &user).await?;
    Ok(Step::Goto(format!(
        "fed-voicemail,{},1",
        if extension == "busy" { "busy" } else { "unavailable" }
    )))
}

async fn snapshot(cx: &Context<'_>) -> MapSnapshot {
    fresh_or_stale(&*cx.services.port, CALLER_READ).await
}

/// The options of a user's mailbox; `None` if there is no such user or mailbox.
fn mailbox(view: &MapView<'_>, user: &UserId) -> Result<Option<Mailbox>> {
    match view.user(user)? {
        Some(record) if has_mailbox(view, &record.value)? => Ok(Some(
            view.record::<Mailbox>(user.as_str())?
                .map(|record| record.value)
                .unwrap_or_default(),
        )),
        _ => Ok(None),
    }
}

/// A user's messages and greetings with their ids, oldest first.
fn messages(view: &MapView<'_>, user: &UserId) -> Result<Folder> {
    Ok(VoiceMessage::of_user(view, user)?
        .into_iter()
        .map(|(id, record)| (id, record.value))
        .collect())
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;
    use crate::call::{
        Ending,
        testing::{Office, Script},
    };

    /// Notes the PINs that are set, and fails at everything that needs audio.
    #[derive(Default)]
    struct Pins(Mutex<Vec<String>>);

    #[async_trait]
    impl VoicemailStore for Pins {
        fn check_space(&self) -> Outcome {
            Ok(())
        }
        async fn offer(&self, _: &str, _: &VoiceMessage) -> Outcome<String> {
            Err("no audio".into())
        }
        async fn mark_heard(&self, _: &str) -> Outcome {
            Err("no audio".into())
        }
        async fn delete(&self, _: &str) -> Outcome {
            Err("no audio".into())
        }
        fn greeting_name(&self, _: Greeting, _: &UserId, _: &str) -> Outcome<String> {
            Err("no audio".into())
        }
        async fn store_greeting(&self, _: &str) -> Outcome {
            Err("no audio".into())
        }
        async fn set_pin(&self, _: &UserId, pin: String) -> Outcome {
            self.0.lock().push(pin);
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_caller_is_greeted_where_there_is_a_store() {
        let (office, mut script) = (Office::new(), Script::of("cat").with("FED_VM_REASON", "busy"));
        office.put("voicemail", "ann", "{}");
        let step = office.call(&mut script, "fed-voicemail/greeting", "ann").await;
        assert!(
            matches!(&step, Step::Send { argument, .. } if argument == "busy~ann"),
            "{step:?}"
        );
        office.services.use_voicemail_store(Arc::new(Pins::default()));
        assert_eq!(
            office.call(&mut script, "fed-voicemail/greeting", "ann").await,
            Step::Goto("record".to_owned())
        );
        assert!(
            script
                .get("FED_VM_GREETING")
                .ends_with("digits/1&vm-isonphone&vm-intro")
        );
        let step = office.call(&mut script, "fed-voicemail/greeting", "nobody").await;
        assert_eq!(step, Step::End(Ending::say("vm-nobodyavail")));
    }

    #[tokio::test]
    async fn the_menu_opens_only_with_the_pin() {
        let (office, pins) = (Office::new(), Arc::new(Pins::default()));
        office.put("voicemail", "ann", r#"{"pin":"4711"}"#);
        office.services.use_voicemail_store(pins.clone());
        for (keys, expected) in [("1#2#3#052468#2468#", &[][..]), ("4711#052468#2468##", &["2468"])] {
            let step = office
                .call(&mut Script::of("cat").pressing(keys), "fed-voicemail/menu", "ann")
                .await;
            assert_eq!(step, Step::End(Ending::say("vm-goodbye")));
            assert_eq!(*pins.0.lock(), expected);
        }
    }
}
