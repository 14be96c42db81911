//! Checks that this server's Asterisk can play every sound.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use fed_core::kinds::{self, Schema, Sound};
use fed_node_base::Outcome;
use fed_node_base::config::{Config, asterisk_group};
use fed_node_base::datadir::audio::AudioStore;
use fed_node_base::install::realtime;
use tokio::time::timeout;

use super::Feature;
use crate::client::{Client, records};
use crate::doctor::{Finding, Known, Probe, ok, skipped, warn};

pub(super) const FEATURE: Feature = Feature::checking(&[Probe {
    name: "sounds",
    why: "Asterisk plays greetings and hold music from its own copies",
    run: |known| Box::pin(probe(known)),
}]);

const TIMEOUT: Duration = Duration::from_secs(10);

/// The name and the audio id of each sound that has audio.
type Wanted = Vec<(String, String)>;

/// `None` without an Asterisk, or if the federation has no sounds, menus or hold music.
async fn probe(known: &Known) -> Option<Finding> {
    let (config, _) = known.asterisk()?;
    let wanted = match &known.client {
        Some(client) => timeout(TIMEOUT, in_map(client)).await.ok()?.ok()??,
        // An edge has no client API.
        None => in_data_folder(config)?,
    };
    Some(check(config, &wanted))
}

async fn in_map(client: &Client) -> Outcome<Option<Wanted>> {
    let sounds = records::list(client, Schema::of::<Sound>(), false).await?;
    let mut is_used = !sounds.is_empty();
    for schema in ["menu", "music"].into_iter().filter_map(kinds::named) {
        is_used = is_used || !records::list(client, schema, false).await?.is_empty();
    }
    let wanted = sounds
        .into_iter()
        .filter_map(|sound| Some((sound.id, sound.body.get("audio")?.as_str()?.to_owned())));
    Ok(is_used.then(|| wanted.collect()))
}

fn in_data_folder(config: &Config) -> Option<Wanted> {
    let store = AudioStore::sounds(&config.data_dir);
    let ids = store.files().ok()?.into_iter().map(|(id, _)| id);
    let wanted: Wanted = ids.filter(|id| store.contains(id)).map(|id| (id.clone(), id)).collect();
    (!wanted.is_empty()).then_some(wanted)
}

fn check(config: &Config, wanted: &Wanted) -> Finding {
    let store = AudioStore::shared(realtime::store(config).sound_folder());
    let folder = store.folder().display();
    let group = match store.folder().metadata() {
        Ok(found) => found.gid(),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return warn(
                format!("{folder} does not exist, so this server plays no sounds"),
                "fed-node asterisk-config --write, then: systemctl restart asterisk",
            );
        }
        Err(error) => return skipped(format!("{folder}: {error}")),
    };
    let missing: Vec<_> = wanted.iter().filter(|(_, audio)| !store.contains(audio)).collect();
    if let Some((name, _)) = missing.first() {
        return warn(
            format!("{folder} lacks the audio of {} sound(s), such as {name}", missing.len()),
            "fed-node's log has the cause: start the members that are down, free disk space, or let fed-node write \
             there; if the audio is lost: fed-node sound set NAME --file FILE",
        );
    }
    match asterisk_group(config) {
        Some(asterisk) if asterisk != group => warn(
            format!("Asterisk's group cannot read {folder}"),
            format!("chgrp -R {asterisk} {}", realtime::folder(config).display()),
        ),
        _ => ok(format!("{} sound(s), all on disk", wanted.len())),
    }
}
