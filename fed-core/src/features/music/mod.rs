//! Hold music.

use serde::{Deserialize, Serialize};

use super::sound::Sound;
use super::{AtEdges, Declaration};
use crate::call::{Check, Objection};
use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, Profile, RecordRef, Schema, rules};
use crate::kv::StoreError;
use crate::map::MapView;

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<Music>(AtEdges::All)]);

/// The option by which a profile chooses the music that its devices play to those whom they hold.
const OPTION: &str = "moh_suggest";

/// Sounds that are played in turn.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Music {
    /// Their ids; at least one.
    pub sound: Vec<String>,
}

impl Music {
    /// The id of the music that plays where no other is chosen.
    pub const DEFAULT: &'static str = "default";

    /// The id of the music that applies for a choice. `None` leaves it to Asterisk's own classes.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn chosen<'a>(view: &MapView<'_>, choice: Option<&'a str>) -> Result<Option<&'a str>, StoreError> {
        let id = choice.unwrap_or(Self::DEFAULT);
        Ok(view.record_body(Schema::of::<Self>(), id)?.map(|_| id))
    }

    /// What a profile chooses.
    #[must_use]
    pub fn choice(profile: &Profile) -> Option<&str> {
        profile.options.get(OPTION).map(String::as_str)
    }

    pub(crate) fn first_profile(view: &MapView<'_>, id: &str) -> Result<Option<RecordRef>, StoreError> {
        let mut profiles = view.records::<Profile>()?.into_iter();
        let found = profiles.find(|(_, profile)| Self::choice(&profile.value) == Some(id));
        Ok(found.map(|(name, _)| RecordRef::new(Profile::NAME, &name)))
    }
}

impl Kind for Music {
    const NAME: &'static str = "music";
    const HELP: &'static str = "Hold music (`default` plays where no profile or queue chooses another)";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[Field::new("sound", FieldType::List, 8, "Sound to play, in this order")
        .labelled("Sounds")
        .input(Input::Reference(&["sound"]))
        .required()];
    const EXAMPLE: &'static str = r#"{"sound":["example"]}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        rules::required("sound", &self.sound, 50, rules::id)
    }

    fn references(&self) -> Vec<RecordRef> {
        self.sound.iter().map(|id| RecordRef::new(Sound::NAME, id)).collect()
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        let mut faults = self
            .sound
            .iter()
            .filter_map(|id| Sound::fault(check.view, id).transpose());
        faults
            .next()
            .map_or_else(|| check.hosted(None), |fault| fault.map(Some))
    }
}
