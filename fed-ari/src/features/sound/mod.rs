//! Announcements, and the recording of a sound from a phone.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use fed_core::kinds::{Kind, Sound};

use crate::{
    call::{Context, Ending, Feature, Pin, Result, Step, Then, entry},
    client::AriClient,
    digest::random_hex,
    runtime::{Fault, Services},
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-feature/announce", announce).unprivileged(),
    entry!(Sound::NAME, record),
    entry!("fed-sound/here", record),
]);

/// How often the caller is asked what to do with a recording.
const ATTEMPTS: usize = 3;

/// Asterisk may record a little longer than it is told.
const RECORDING_S: u64 = Sound::MAX_SECONDS - 2;

/// Where a node keeps the audio of sounds.
#[async_trait]
pub trait SoundStore: Send + Sync {
    /// Converts an audio file and stores it safely. Returns the value for [`Sound::audio`].
    async fn store(&self, file: Vec<u8>) -> std::result::Result<String, Box<dyn std::error::Error + Send + Sync>>;
}

type Slot = OnceLock<Arc<dyn SoundStore>>;

impl Services {
    /// Lets phones record sounds at this node. Without a store, such calls go to another node.
    pub fn use_sound_store(&self, store: Arc<dyn SoundStore>) {
        self.state::<Slot>().get_or_init(|| store);
    }
}

async fn announce(cx: &mut Context<'_>) -> Result<Step> {
    let play = |file| Step::Execute(format!("Playback({file})"), Then::end(Ending::NORMAL));
    Ok(cx.sound(&cx.argument)?.map_or(Step::End(Ending::UNAVAILABLE), play))
}

async fn record(cx: &mut Context<'_>) -> Result<Step> {
    let (Some(store), Some(ari)) = (cx.services.state::<Slot>().get().cloned(), &cx.services.ari) else {
        return cx.send_to_storage("fed-sound", cx.argument.clone());
    };
    let value = cx.record::<Sound>()?.pin.ok_or("the sound has no PIN")?;
    cx.answer().await?;
    if cx
        .read_pin(Pin {
            valid: vec![value],
            prompts: ["vm-password", "vm-incorrect"],
        })
        .await?
        .is_none()
    {
        return Ok(Step::End(Ending::say("vm-goodbye")));
    }
    let name = format!("fed-sound-{}", random_hex());
    let saved = save(cx, &*store, ari, &name).await;
    // There is no file if the caller hung up while recording.
    let _ = ari.delete_recording(&name).await;
    Ok(Step::End(Ending::say(if saved? {
        "vm-msgsaved"
    } else {
        "vm-goodbye"
    })))
}

async fn save(cx: &mut Context<'_>, store: &dyn SoundStore, ari: &AriClient, name: &str) -> Result<bool> {
    if !take(cx, name).await? {
        return Ok(false);
    }
    let audio = store.store(ari.recording(name).await?.into()).await?;
    let stored = cx.services.commit(|view| {
        let put = Sound::replace_audio(view, &cx.argument, &audio)?.ok_or("the sound was removed")?;
        Ok::<_, Fault>((put.into(), ()))
    });
    stored.await??;
    tracing::info!(
        sound = cx.argument,
        channel = cx.channel_name(),
        "sound recorded by phone"
    );
    Ok(true)
}

/// Records until the caller accepts a take. Returns false if the caller does not.
async fn take(cx: &mut Context<'_>, name: &str) -> Result<bool> {
    let file = format!("{}/recording/{name}", cx.read(["ASTSPOOLDIR"]).await?.concat());
    let (mut key, mut silences) = (Some('3'), 0);
    while silences < ATTEMPTS {
        match key {
            Some('1') => return Ok(true),
            Some('2') => cx.say(&file).await?,
            Some('3') => {
                cx.announce("vm-intro&beep").await?;
                cx.command("EXEC", &["TryExec", &format!("Record({file}.wav,10,{RECORDING_S},q)")])
                    .await?;
                if !["DTMF", "SILENCE", "TIMEOUT"].contains(&cx.read(["RECORD_STATUS"]).await?.concat().as_str()) {
                    return Err("Asterisk failed to record; is its disk full?".into());
                }
                cx.say(&file).await?;
            }
            Some(_) => cx.say("vm-sorry").await?,
            None => silences += 1,
        }
        key = cx.wait_for_key(Some("vm-review"), None).await?;
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn an_announcement_plays_its_file_or_apologizes() {
        let (office, mut script) = (Office::new(), Script::of("ann"));
        let file = office.add_sound("hello");
        let step = office.call(&mut script, "fed-feature/announce", "hello").await;
        assert_eq!(
            step,
            Step::Execute(format!("Playback({file})"), Then::end(Ending::NORMAL))
        );
        std::fs::remove_file(format!("{file}.wav")).expect("succeeds");
        assert_eq!(
            office.call(&mut script, "fed-feature/announce", "hello").await,
            Step::End(Ending::UNAVAILABLE)
        );
    }

    #[tokio::test]
    async fn a_node_without_a_store_sends_the_recording_to_another() {
        let step = Office::new().call(&mut Script::of("ann"), "sound", "hello").await;
        assert!(
            matches!(&step, Step::Send { node, context: "fed-sound", .. } if node.0 == 2),
            "{step:?}"
        );
    }
}
