//! Annotations that the federation stores on endpoints and aors, as sorcery extended fields (`@name`).
//!
//! Asterisk normalises some attributes and never returns others, and a PUT keeps those it does not name. The
//! annotations record what was written, so any fed-node process can compare an object and reset a removed attribute.

use std::collections::{BTreeMap, BTreeSet};

use data_encoding::HEXLOWER;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

use super::{Object, attribute};
use crate::client::{Fields, ObjectType};

/// A digest of the rendered fields, a space, and their names separated by commas.
pub(crate) const WRITTEN: &str = "@fed_written";

/// The name of the device's profile. In a rendered object, the profile's options follow this field.
pub(crate) const PROFILE: &str = "@fed_profile";

/// An [`Outcome`] as JSON.
pub(crate) const OUTCOME: &str = "@fed_outcome";

/// An attribute and its value.
pub(crate) type Field = (&'static str, String);

/// How one Asterisk treats the options of a profile.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Outcome {
    /// The options that it does not know, or whose values it rejects.
    pub(crate) rejected: BTreeSet<String>,
    /// The value that it returns for each option.
    pub(crate) read_back: BTreeMap<String, String>,
}

impl Outcome {
    /// The outcome stored on an object; empty if there is none.
    pub(crate) fn of(fields: &Fields) -> Self {
        let stored = fields.get(OUTCOME).and_then(|json| serde_json::from_str(json).ok());
        stored.unwrap_or_default()
    }
}

/// The attributes that were rendered when this object was last written.
pub(crate) fn written_names(fields: &Fields) -> impl Iterator<Item = &str> {
    let stamp = fields.get(WRITTEN).and_then(|stamp| stamp.split_once(' '));
    stamp.into_iter().flat_map(|(_, names)| names.split(','))
}

impl Object {
    /// The federation's own fields, and the profile's options that override them.
    pub(crate) fn base_and_options(&self) -> (&[Field], &[Field]) {
        let mut parts = self.fields.split(|(name, _)| name.starts_with('@'));
        (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
    }

    /// Appends [`WRITTEN`]. An aor gets it only if it cannot be compared otherwise: rewriting an aor disturbs its
    /// registrations, and an upgrade should not.
    pub(crate) fn stamped(mut self) -> Self {
        let needed = match self.kind {
            ObjectType::Endpoint => true,
            ObjectType::Aor => self.fields.iter().any(|(name, _)| attribute(self.kind, name).is_none()),
            _ => false,
        };
        if needed {
            let mut digest = Md5::new();
            for (name, value) in &self.fields {
                [name, "=", value, "\n"].iter().for_each(|part| digest.update(part));
            }
            let names = self.fields.iter().map(|(name, _)| *name);
            let names: Vec<&str> = names.filter(|name| !name.starts_with('@')).collect();
            let stamp = format!("{} {}", HEXLOWER.encode(&digest.finalize()), names.join(","));
            self.fields.push((WRITTEN, stamp));
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asterisk keeps these across upgrades of fed-node.
    #[test]
    fn the_stored_format_is_stable() {
        let fields = [("aors", "a"), (PROFILE, "desk"), ("tos_audio", "ef")];
        let object = Object {
            kind: ObjectType::Endpoint,
            id: "a".into(),
            fields: fields.map(|(name, value)| (name, value.to_owned())).into(),
        };
        let stamp = "e85bbea93b44def2f4a0974b153e38ee aors,tos_audio";
        assert_eq!(object.stamped().get(WRITTEN), Some(stamp));
        let outcome = r#"{"rejected":["tenantid"],"read_back":{"tos_audio":"184"}}"#;
        let stored = Fields(vec![(WRITTEN.into(), stamp.into()), (OUTCOME.into(), outcome.into())]);
        assert!(written_names(&stored).eq(["aors", "tos_audio"]));
        assert_eq!(serde_json::to_string(&Outcome::of(&stored)).expect("JSON"), outcome);
    }

    #[test]
    fn damaged_annotations_count_as_absent() {
        for text in ["", "{", "7", r#"{"rejected":1}"#] {
            let stored = Fields(vec![(WRITTEN.into(), text.into()), (OUTCOME.into(), text.into())]);
            assert_eq!(
                (written_names(&stored).count(), Outcome::of(&stored)),
                (0, Outcome::default())
            );
        }
    }
}
