//! Reads the spool of `app_voicemail`: `CONTEXT/BOX/` holds the greetings, and its folders hold `msgNNNN.*`.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use fed_ari::stanzas::ConfigFile;
use fed_core::kinds::Greeting;
use fed_node_base::audio::{self, AudioError};

use crate::sheet::input;

const GREETINGS: [(&str, Greeting); 4] = [
    ("unavail", Greeting::Unavailable),
    ("busy", Greeting::Busy),
    ("greet", Greeting::Name),
    ("temp", Greeting::Temporary),
];
/// The extensions of PCM WAV. Asterisk's `.WAV` is GSM.
const FORMATS: [&str; 2] = ["wav", "wav16"];
const NO_WAV: &str = "recordings without a .wav file (create one with Asterisk's `file convert`)";

pub(super) struct Spool(pub(super) PathBuf);

/// A message or greeting, which has one file for each format.
pub(super) struct Recording {
    /// `box@context/folder/msgNNNN`
    pub(super) name: String,
    /// Its path without an extension.
    stem: PathBuf,
    pub(super) place: Place,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Greeting(Greeting),
    New,
    Old,
    Deleted,
}

/// What `msgNNNN.txt` says.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Envelope {
    /// Empty if it is unknown.
    pub(super) caller: String,
    pub(super) received: Option<u64>,
}

impl Spool {
    fn folder(&self, mailbox: &str) -> PathBuf {
        let (number, context) = mailbox.split_once('@').unwrap_or_default();
        self.0.join(context).join(number)
    }

    /// The mailboxes that have a folder. Links are aliases, and unreadable folders are left out.
    pub(super) fn mailboxes(&self) -> Vec<String> {
        let folders = |parent: &Path| {
            let mut names = names(parent).unwrap_or_default();
            names.retain(|name| parent.join(name).symlink_metadata().is_ok_and(|found| found.is_dir()));
            names
        };
        let mut all = Vec::new();
        for context in folders(&self.0) {
            let numbers = folders(&self.0.join(&context));
            all.extend(numbers.iter().map(|number| format!("{number}@{context}")));
        }
        all
    }

    /// The PIN in a mailbox's `secret.conf`.
    pub(super) fn pin(&self, mailbox: &str) -> Result<Option<String>, String> {
        let text = text(&self.folder(mailbox).join("secret.conf")).map_err(|error| format!("secret.conf: {error}"))?;
        Ok(ConfigFile::parse(&text, |_| Vec::new()).option("general", "password"))
    }

    pub(super) fn recordings(&self, mailbox: &str) -> io::Result<Vec<Recording>> {
        let (root, mut found) = (self.folder(mailbox), Vec::new());
        let mut add = |path: String, place| {
            let (name, stem) = (format!("{mailbox}/{path}"), root.join(path));
            found.push(Recording { name, stem, place });
        };
        let entries = names(&root)?;
        for (stem, greeting) in GREETINGS {
            if stems(&entries).contains(stem) {
                add(stem.to_owned(), Place::Greeting(greeting));
            }
        }
        // `tmp` holds what is being recorded.
        for folder in entries.iter().filter(|name| *name != "tmp" && root.join(name).is_dir()) {
            let place = match folder.as_str() {
                "INBOX" | "Urgent" => Place::New,
                "Deleted" => Place::Deleted,
                _ => Place::Old,
            };
            for stem in stems(&names(&root.join(folder))?) {
                if stem.starts_with("msg") {
                    add(format!("{folder}/{stem}"), place);
                }
            }
        }
        Ok(found)
    }
}

impl Recording {
    /// Its audio in our format, or `None` if it has no samples; or why it cannot be imported.
    pub(super) fn audio(&self) -> Result<Option<Vec<u8>>, String> {
        let file = self.file().ok_or(NO_WAV)?;
        match input::read(&file)
            .and_then(|bytes| audio::convert(&bytes))
            .map_err(|error| error.to_string())?
        {
            Err(why) if why == AudioError::Empty.to_string() => Ok(None),
            converted => converted.map(Some),
        }
    }

    pub(super) fn envelope(&self) -> io::Result<Envelope> {
        text(&self.stem.with_extension("txt")).map(|text| Envelope::parse(&text))
    }

    /// When its audio was last written, in seconds since 1970.
    pub(super) fn modified(&self) -> Option<u64> {
        let modified = self.file()?.metadata().ok()?.modified().ok()?;
        Some(modified.duration_since(UNIX_EPOCH).ok()?.as_secs())
    }

    fn file(&self) -> Option<PathBuf> {
        let mut files = FORMATS.iter().map(|format| self.stem.with_extension(format));
        files.find(|file| file.is_file())
    }
}

impl Envelope {
    /// Asterisk does not escape a `;` in the caller's name, so this is not a configuration file.
    pub(super) fn parse(text: &str) -> Self {
        let value = |key: &str| {
            let mut fields = text.lines().filter_map(|line| line.split_once('='));
            fields
                .find(|(name, _)| name.trim() == key)
                .map_or("", |(_, value)| value.trim())
        };
        let caller_id = value("callerid");
        let number = caller_id.rsplit_once('<').map_or(caller_id, |(_, number)| number);
        // Without brackets it is a number, a name or `Unknown`.
        let is_number = number != caller_id || !number.contains(char::is_alphabetic);
        let plain = number
            .chars()
            .filter(|c| is_number && (c.is_ascii_alphanumeric() || *c == '+'));
        Self {
            caller: plain.take(40).collect(),
            received: value("origtime").parse::<u32>().ok().map(u64::from),
        }
    }
}

/// Empty if there is no such file.
fn text(path: &Path) -> io::Result<String> {
    match path.metadata() {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(found) if found.is_file() => {
            let bytes = input::read(path)?;
            // A caller's name can have any encoding.
            let decoded = input::text(&bytes, None).map(|(text, _)| text);
            Ok(decoded.unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned()))
        }
        _ => Ok(String::new()),
    }
}

/// The entries of a folder; none if it does not exist.
fn names(folder: &Path) -> io::Result<BTreeSet<String>> {
    match folder.read_dir() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        entries => entries?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect(),
    }
}

fn stems(names: &BTreeSet<String>) -> BTreeSet<&str> {
    let stems = names.iter().filter_map(|name| name.split_once('.'));
    stems.map(|(stem, _)| stem).collect()
}
