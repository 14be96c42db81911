//! Restores the audio that a translator of Debian's Asterisk 22 drops after it has carried another voice or music; see
//! `docs/internals/asterisk-behaviour.md`.
//!
//! Playing a file in another format replaces a channel's translator.

use std::{fs::Permissions, io, os::unix::fs::PermissionsExt, path::Path, time::Duration};

use tokio::time::sleep;

use crate::{
    ami::Ami,
    call::Result,
    features::page,
    live::{Change, Model},
    runtime::Services,
};

/// Several packets at any usual packet time.
const WINDOW: Duration = Duration::from_millis(150);
/// A tone may play first, as after parking.
const WINDOWS: usize = 14;
/// A phone that suppresses silence also sends nothing.
const MOST_RESETS: usize = 2;
/// 20 ms of silence in GSM 06.10.
const SILENCE: &[u8; 33] = b"\xd8\x20\xa2\xe1\x5a\x50\x00\x49\x24\x92\x49\x24\x50\x00\x49\x24\x92\x49\x24\
    \x50\x00\x49\x24\x92\x49\x24\x50\x00\x49\x24\x92\x49\x24";

pub(super) async fn follow(services: &Services) -> Result {
    let is_new_source = |change: &_| match change {
        // `is_first` is judged by time, which a beep is too short for.
        Change::Bridged(path) => !path.is_first || path.channels.iter().any(|name| page::beeps(name)),
        // After a transfer, the Local channel's music and prompts take the way of the voice.
        Change::Ended(_, ended) => ended.last_peer.as_ref().is_some_and(|peer| peer.starts_with("Local/")),
        change => matches!(change, Change::MusicStopped(_)),
    };
    let check = async |ami: Ami, change: Change| match (change.path(), &change) {
        (Some(path), _) => watch(services, &ami, &path.channels[0]).await,
        (_, Change::MusicStopped(channel)) => watch(services, &ami, channel).await,
        (_, Change::Ended(_, ended)) => watch(services, &ami, ended.last_peer.as_deref().unwrap_or_default()).await,
        _ => Ok(()),
    };
    services.react_to_calls(is_new_source, check).await
}

/// The bridged channels of a conversation, unless it is on hold.
fn conversation(model: &Model, channel: &str) -> Option<Vec<String>> {
    let mut channels = model.path(channel).channels;
    channels.retain(|name| model.peer(name).is_some());
    (!channels.is_empty() && !model.is_on_hold(channel)).then_some(channels)
}

async fn watch(services: &Services, ami: &Ami, channel: &str) -> Result {
    let (mut resets, mut before) = (0, None);
    for _ in 0..WINDOWS {
        sleep(WINDOW).await;
        let Some(channels) = services.calls(|model| conversation(model, channel)) else {
            break;
        };
        if before.is_none() && (resets == MOST_RESETS || !transcodes(ami, &channels).await?) {
            break;
        }
        let mut counts = Vec::new();
        for end in channels.iter().filter(|name| name.starts_with("PJSIP/")) {
            counts.push(ami.variable(end, "CHANNEL(rtcp,txcount)").await?);
        }
        let is_stalled = |before: Vec<String>| before.iter().zip(&counts).any(|(before, now)| before == now);
        if before.replace(counts.clone()).is_some_and(is_stalled) && transcodes(ami, &channels).await? {
            tracing::info!(?channels, "replacing the translators of a call that sends no audio");
            let silence = silence(services).await;
            for channel in &channels {
                ami.set_variable(channel, "BRIDGE_PLAY_SOUND", &silence).await?;
                // A new frame hook makes the bridge read that variable.
                ami.add_frame_hook(channel).await?;
            }
            // The file itself is sent too.
            (resets, before) = (resets + 1, None);
        }
    }
    Ok(())
}

/// Never with direct media, which the frame hook would end.
async fn transcodes(ami: &Ami, channels: &[String]) -> Result<bool> {
    for channel in channels {
        let native = ami.variable(channel, "CHANNEL(audionativeformat)").await?;
        for name in ["CHANNEL(audioreadformat)", "CHANNEL(audiowriteformat)"] {
            let format = ami.variable(channel, name).await?;
            if native.split(['(', '|', ')']).all(|own| own != format) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The shortest silence that Asterisk can play.
async fn silence(services: &Services) -> String {
    if let Some(path) = services
        .sound_folder
        .as_ref()
        .map(|folder| folder.with_file_name("silence"))
    {
        match provide(&path.with_extension("gsm")).await {
            Ok(()) => return path.display().to_string(),
            Err(error) => tracing::debug!(%error, "failed to write the silence file; playing Asterisk's own"),
        }
    }
    "silence/1".to_owned()
}

/// Asterisk reads the file through the folder's group, which the service's umask leaves without access.
async fn provide(file: &Path) -> io::Result<()> {
    if !file.is_file() {
        tokio::fs::write(file, SILENCE).await?;
    }
    tokio::fs::set_permissions(file, Permissions::from_mode(0o640)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn asterisks_group_can_read_the_silence_even_if_an_earlier_release_wrote_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("silence.gsm");
        for _ in ["new", "private"] {
            provide(&file).await.expect("written");
            assert_eq!(file.metadata().expect("a file").permissions().mode() & 0o777, 0o640);
            assert_eq!(std::fs::read(&file).expect("readable"), SILENCE);
            std::fs::set_permissions(&file, Permissions::from_mode(0o600)).expect("changed");
        }
    }
}
