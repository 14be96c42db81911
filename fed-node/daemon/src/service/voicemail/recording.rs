//! The names and contents of recordings in Asterisk's spool.

use fed_core::ids::UserId;
use fed_core::kinds::{Greeting, VoiceMessage};

/// The length of the WAV header that Asterisk writes.
const HEADER: usize = 44;
/// Half a second. A caller who hangs up at the beep leaves no message.
const SHORTEST: usize = HEADER + 8_000;

/// `fed/<message or a greeting>~<user>~<caller>~<time>~<channel id>`. Frozen: recordings outlive an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Recording {
    pub(super) name: String,
    /// The id of its message.
    pub(super) id: String,
    pub(super) user: UserId,
    pub(super) received: u64,
    pub(super) channel: String,
    greeting: Option<Greeting>,
    caller: String,
}

impl Recording {
    /// `None` for any other recording.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let parts: Vec<&str> = name.strip_prefix("fed/")?.split('~').collect();
        let [kind, user, caller, received, channel] = parts[..] else {
            return None;
        };
        let greeting = Greeting::ALL.iter().copied().find(|greeting| greeting.name() == kind);
        if channel.is_empty() || (greeting.is_none() && kind != "message") {
            return None;
        }
        let user = UserId::new(user).ok()?;
        Some(Self {
            name: name.to_owned(),
            id: VoiceMessage::id(&user, name),
            user,
            received: received.parse().ok()?,
            channel: channel.to_owned(),
            greeting,
            caller: caller
                .chars()
                .filter(|c| c.is_ascii_alphanumeric() || *c == '+')
                .take(40)
                .collect(),
        })
    }

    /// A greeting that `channel` is about to record.
    pub(super) fn of_greeting(greeting: Greeting, user: &UserId, now: u64, channel: &str) -> Option<Self> {
        let plain = |c: &char| c.is_ascii_alphanumeric() || "._-".contains(*c);
        let channel: String = channel.chars().take(100).filter(plain).collect();
        Self::parse(&format!("fed/{}~{user}~~{now}~{channel}", greeting.name()))
    }

    pub(super) fn message(&self, audio: &[u8]) -> VoiceMessage {
        let mut message = VoiceMessage::new(&self.user, audio);
        (message.caller, message.received, message.greeting) = (self.caller.clone(), self.received, self.greeting);
        message
    }
}

/// Whether Asterisk has closed the file: only then does it write the length into the header.
pub(super) fn is_closed(file: &[u8]) -> bool {
    file.len() > HEADER && file[40..HEADER] == ((file.len() - HEADER) as u32).to_le_bytes()
}

/// The file with correct lengths, which it lacks after a crash. `None` if it is too short, or is the video that
/// Asterisk records under the same name.
pub(super) fn playable(file: &[u8]) -> Option<Vec<u8>> {
    if file.len() < SHORTEST || !file.starts_with(b"RIFF") {
        return None;
    }
    let length = file.len().min(VoiceMessage::MAX_BYTES as usize) & !1;
    let mut audio = file[..length].to_vec();
    audio[4..8].copy_from_slice(&((length - 8) as u32).to_le_bytes());
    audio[40..HEADER].copy_from_slice(&((length - HEADER) as u32).to_le_bytes());
    Some(audio)
}

#[cfg(test)]
mod fuzz {
    use fed_core::command::Expect;
    use fed_core::kinds::RecordCommand;

    use super::*;
    use crate::fuzzing::fuzz;

    #[test]
    fn fuzzed_names_are_ignored_or_yield_a_valid_record() {
        let names = [
            "fed/message~alice~+4930123~1800000000~h1-1800000000.7",
            "fed/busy~a.b~~1~1.2",
        ];
        fuzz(
            "recording name",
            &names.map(Vec::from),
            &["~", "/", "..", "\n", "temporary"],
            |bytes| {
                let recording = Recording::parse(&String::from_utf8_lossy(bytes));
                recording
                    .map(|found| RecordCommand::put(&found.id, &found.message(b""), Expect::Absent).unwrap())
                    .is_some()
            },
        );
    }

    #[test]
    fn fuzzed_files_are_discarded_or_repaired_with_their_samples_unchanged() {
        let crashed = [&b"RIFF"[..], &[0; HEADER - 4], &[7; 8_001]].concat();
        assert!(!is_closed(&crashed));
        fuzz("recording", &[crashed], &["RIFF", "data"], |file| {
            let Some(audio) = playable(file) else { return false };
            assert!(is_closed(&audio) && file[HEADER..].starts_with(&audio[HEADER..]));
            assert!(file.len() - audio.len() <= 1);
            true
        });
    }
}
