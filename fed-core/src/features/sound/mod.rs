//! Sounds: greetings, announcements and pieces of music. The audio itself stays out of the log.

use serde::{Deserialize, Serialize};

use super::{AtEdges, Declaration};
use crate::call::{Check, Entry, Objection, Reach};
use crate::command::Expect;
use crate::ids::Number;
use crate::kinds::FieldType::{List, Text};
use crate::kinds::{Access, Field, Input, InvalidField, Kind, RecordCommand, Schema, SetBy, rules};
use crate::kv::StoreError;
use crate::map::MapView;

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<Sound>(AtEdges::All)]);

/// A recording that every server can play.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Sound {
    /// The SHA-256 of its WAV file, in hex; `None` until it is recorded.
    pub audio: Option<String>,
    /// The numbers at which a phone records it.
    pub number: Vec<String>,
    /// The PIN for recording it.
    pub pin: Option<String>,
}

impl Sound {
    /// The longest sound.
    pub const MAX_SECONDS: u64 = 300;

    /// The [`audio`](Self::audio) of the sound with this id.
    ///
    /// # Errors
    /// If the store fails.
    pub fn audio_of(view: &MapView<'_>, id: &str) -> Result<Option<String>, StoreError> {
        Ok(view.sealed_record::<Self>(id)?.and_then(|sound| sound.value.audio))
    }

    /// The command that gives an existing sound other audio. Its PIN stays sealed.
    ///
    /// # Errors
    /// If the store fails.
    pub fn replace_audio(view: &MapView<'_>, id: &str, audio: &str) -> Result<Option<RecordCommand>, StoreError> {
        let schema = Schema::of::<Self>();
        Ok(view.record_body(schema, id)?.map(|mut stored| {
            stored.value.insert("audio".to_owned(), audio.into());
            let json = serde_json::Value::from_iter(stored.value).to_string();
            schema.command(id, Some(json), Expect::Revision(stored.modified))
        }))
    }

    /// Why a record cannot use the sound with this id.
    pub(crate) fn fault(view: &MapView<'_>, id: &str) -> Objection {
        let remedy = format!("sound {id} has no audio: record it, or see `fed-node sound add --help`");
        Ok(Self::audio_of(view, id)?.is_none().then_some(remedy))
    }
}

impl Kind for Sound {
    const NAME: &'static str = "sound";
    const HELP: &'static str = "Greetings, announcements and pieces of hold music";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("audio", Text, 8, "Checksum of the uploaded audio")
            .input(Input::Audio)
            .set_by(SetBy::Node),
        Field::new("number", List, 8, "Number to dial in order to record it").labelled("Recording numbers"),
        Field::secret("pin", 8, "PIN of 4 to 12 digits for recording it", rules::pin).labelled("PIN"),
    ];
    const EXAMPLE: &'static str =
        r#"{"audio":"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855","number":["790"],"pin":"4711"}"#;
    const NODE_WRITABLE: bool = true;
    const ENTRY: Option<Entry> = Some(Entry::handler(Reach::Internal));

    fn validate(&self) -> Result<(), InvalidField> {
        rules::optional("audio", &self.audio, |text| {
            let valid = text.len() == 64 && text.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'));
            valid
                .then_some(())
                .ok_or_else(|| "use the checksum that an upload returns".to_owned())
        })?;
        rules::list("number", &self.number, 10, rules::number)?;
        match (self.number.is_empty(), &self.audio, &self.pin) {
            (true, None, _) => Err(InvalidField::new(
                "audio",
                "give a file, or a number at which to record it",
            )),
            (false, _, None) => Err(InvalidField::new("pin", "a sound with a number needs one")),
            _ => Ok(()),
        }
    }

    fn numbers(&self) -> Vec<Number> {
        rules::stored_numbers(&self.number)
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        let is_cleared = self.audio.is_none() && Self::audio_of(check.before, &check.record.id)?.is_some();
        Ok(is_cleared.then(|| "its audio cannot be cleared: replace it, or remove the sound".to_owned()))
    }
}
