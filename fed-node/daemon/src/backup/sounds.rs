//! The audio of sounds in a backup: one entry for each file, however many sounds share it.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;

use fed_core::kinds::{Schema, Sound};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_raft::Backup;

use super::archive::Packer;

/// What the names of the entries begin with.
pub(super) const PREFIX: &str = "sound.";

/// Gets audio by its id from any member that has it. Blocks.
pub(crate) type FetchSound = Arc<dyn Fn(&str) -> Option<Vec<u8>> + Send + Sync>;

/// For each audio id, the name of one sound that uses it.
pub(super) type Referenced = BTreeMap<String, String>;

pub(super) fn entry_name(id: &str) -> String {
    format!("{PREFIX}{id}.wav")
}

pub(super) fn referenced(backup: &Backup) -> Result<Referenced, StoreError> {
    audio_in(&MapView::new(backup))
}

/// Leaves the PINs sealed, so it needs no key.
pub(crate) fn audio_in(view: &MapView<'_>) -> Result<Referenced, StoreError> {
    let sounds = view.record_bodies(Schema::of::<Sound>(), "", usize::MAX)?.into_iter();
    Ok(sounds
        .filter_map(|(name, sound)| Some((sound.value.get("audio")?.as_str()?.to_owned(), name)))
        .collect())
}

/// Skips audio that is unavailable, and returns how often.
pub(super) fn pack(packer: &mut Packer<impl Write>, sounds: &Referenced, fetch: &FetchSound) -> io::Result<usize> {
    let mut missing = 0;
    for id in sounds.keys() {
        match fetch(id) {
            Some(audio) => packer.add(&entry_name(id), audio.len() as u64, &audio[..])?,
            None => missing += 1,
        }
    }
    Ok(missing)
}
