//! Detects the format of a file and converts it to rows of our own columns, which [`super::check`] validates.

pub(super) mod asterisk;
mod chan_sip;
mod mappings;
mod options;
mod phone;
mod table;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::path::Path;

use encoding_rs::Encoding;
use fed_ari::stanzas::ConfigFile;
use fed_core::kinds::Profile;

use super::check::LineError;
use super::row::Row;
use crate::notes::Notes;
use crate::sheet::config::is_config;
use crate::sheet::input::{self, Content};
use crate::sheet::{Unreadable, is_json};

/// The values of `--format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    #[value(alias = "xlsx")]
    Csv,
    Json,
    Pjsip,
    #[value(alias = "pjsip-wizard")]
    Wizard,
    Sip,
    Freepbx,
    #[value(name = "3cx")]
    ThreeCx,
    Fusionpbx,
    Wazo,
    Vitalpbx,
    Issabel,
    Switchvox,
    Extensions,
}

/// Where a file comes from and how to read it.
pub(super) struct Origin<'a> {
    pub(super) name: &'a str,
    /// The base of relative `#include` lines.
    pub(super) folder: &'a Path,
    pub(super) format: Option<Format>,
    pub(super) encoding: Option<&'static Encoding>,
}

/// A file in our terms.
#[derive(Default)]
pub(super) struct Source {
    /// Whether another phone system wrote it.
    pub(super) foreign: bool,
    /// The columns that it provides.
    pub(super) columns: HashSet<String>,
    pub(super) entries: Vec<Entry>,
    /// The option sets that entries refer to.
    pub(super) profiles: Vec<Profile>,
    pub(super) errors: Vec<LineError>,
    pub(super) notes: Notes,
    pub(super) files: Files,
    /// The parsed file, if it is one of Asterisk's.
    pub(super) config: Option<ConfigFile>,
    /// Most devices share their options, so each distinct list is translated once.
    translated: HashMap<options::Raw, options::Translated>,
}

pub(super) struct Entry {
    /// See [`Files`].
    pub(super) line: u64,
    pub(super) row: Row,
    /// An index into [`Source::profiles`].
    pub(super) profile: Option<usize>,
}

impl Source {
    pub(super) fn read(bytes: Vec<u8>, origin: &Origin<'_>) -> Self {
        let mut source = Self {
            files: Files(vec![origin.name.to_owned()]),
            ..Self::default()
        };
        if let Err(Unreadable { line, why }) = source.fill(bytes, origin) {
            source.errors.push(LineError {
                line,
                user: String::new(),
                why,
            });
        }
        source
    }

    fn fill(&mut self, bytes: Vec<u8>, origin: &Origin<'_>) -> Result<(), Unreadable> {
        let (content, guessed) = input::decode(bytes, origin.encoding)?;
        if guessed {
            self.notes.say(input::GUESSED);
        }
        match (&content, origin.format) {
            (Content::Text(text), Some(Format::Pjsip | Format::Wizard | Format::Sip)) => {
                asterisk::read(self, text, origin)
            }
            (Content::Text(text), None) if is_config(origin.name, text) => asterisk::read(self, text, origin),
            (Content::Text(text), Some(Format::Json)) if !is_json(text) => {
                Err(Unreadable::new(1, "expected a JSON array of objects"))
            }
            _ => table::read(self, &content, origin.format),
        }?;
        if self.foreign && self.entries.is_empty() && self.errors.is_empty() {
            const NO_PHONE: &str = "the file has no SIP phone that registers with a password";
            // A server may have no phones, but any other file without them is the wrong one.
            if !self.config.as_ref().is_some_and(asterisk::is_for_sip) {
                return Err(Unreadable::new(1, NO_PHONE));
            }
            self.notes.say(&format!("nothing to import: {NO_PHONE}"));
        }
        Ok(())
    }

    /// Adds a device of another system with its Asterisk options, fitting its values to our ranges.
    fn add_foreign(&mut self, line: u64, mut row: Row, raw: options::Raw) {
        for (value, max, label) in [
            (&mut row.max_contacts, 10, "max_contacts reduced to 10"),
            (&mut row.ring_timeout_s, 300, "ring timeout reduced to 300 s"),
        ] {
            match value.parse::<u32>() {
                Ok(0) => value.clear(),
                Ok(number) if number > max => {
                    *value = max.to_string();
                    self.notes.add(label, &row.user);
                }
                _ => {}
            }
        }
        // SIP would need an escape.
        row.name = row.name.replace('"', "'");
        if row.auth_name == row.device {
            row.auth_name.clear();
        }
        let translated = self
            .translated
            .entry(raw)
            .or_insert_with_key(|raw| options::translate(raw, &mut self.profiles, &mut self.notes));
        if let Some(why) = &translated.error {
            return self.errors.push(LineError::new(
                line,
                &row.user,
                &format!("device {}: {why}", row.device),
            ));
        }
        row.codecs.clone_from(&translated.codecs);
        if translated.webrtc {
            row.transport = "webrtc".to_owned();
        }
        self.entries.push(Entry {
            line,
            row,
            profile: translated.profile,
        });
    }
}

/// The imported file and those it includes. [`LineError`] has no field for the file, so the upper half of a line
/// number is an index into this list.
#[derive(Default)]
pub struct Files(Vec<String>);

impl Files {
    fn line(&mut self, file: &str, line: u32) -> u64 {
        if self.0[0] == file {
            return line.into();
        }
        if self.0.last().is_none_or(|last| last != file) {
            self.0.push(file.to_owned());
        }
        ((self.0.len() as u64 - 1) << 32) | u64::from(line)
    }

    /// `file:line`.
    pub fn long(&self, line: u64) -> String {
        format!("{}:{}", self.0[(line >> 32) as usize], line & u64::from(u32::MAX))
    }

    /// Only the number, for a line of the imported file itself.
    pub fn short(&self, line: u64) -> String {
        if line >> 32 == 0 {
            line.to_string()
        } else {
            self.long(line)
        }
    }
}
