//! What the map holds about recordings. The audio itself stays out of the log.

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::record::require;
use crate::ids::UserId;
use crate::kinds::{Access, Field, FieldType, ID_RULE, InvalidField, Kind, Owner, RecordRef, Schema, is_id};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::{Record, Role};

/// When a greeting is played.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Greeting {
    /// The user is offline or does not answer.
    Unavailable,
    /// The user is busy.
    Busy,
    /// The user's name, within the stock greeting.
    Name,
    /// Replaces all others while it exists.
    Temporary,
}

impl Greeting {
    /// Every greeting.
    pub const ALL: &[Self] = &[Self::Unavailable, Self::Busy, Self::Name, Self::Temporary];

    /// Its name in records.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Unavailable => "unavailable",
            Self::Busy => "busy",
            Self::Name => "name",
            Self::Temporary => "temporary",
        }
    }
}

/// A message or greeting in a mailbox. Its id is from [`VoiceMessage::id`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct VoiceMessage {
    /// The owner of the mailbox.
    pub user: String,
    /// The caller's number; empty if it is unknown or withheld.
    pub caller: String,
    /// When recording began, in seconds since 1970.
    pub received: u64,
    /// The size of the WAV file.
    pub bytes: u64,
    /// The SHA-256 of the WAV file, in hex.
    pub sha256: String,
    /// Set if it is a greeting and not a message.
    pub greeting: Option<Greeting>,
    /// The audio is not on two nodes yet. The record only protects it from garbage collection.
    pub pending: bool,
    /// The user has heard or kept it.
    pub heard: bool,
    /// No mail server has accepted it yet.
    pub email_due: bool,
}

fn digest(bytes: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(bytes))
}

impl VoiceMessage {
    /// The largest audio file; ten minutes take 9.6 MB.
    pub const MAX_BYTES: u64 = 12 << 20;

    /// The id for a uniquely named recording. Frozen.
    #[must_use]
    pub fn id(user: &UserId, recording: &str) -> String {
        Self::id_prefix(user) + &digest(recording.as_bytes())[..16]
    }

    /// What the ids of a user's messages begin with, so that they are adjacent in the store. Frozen.
    fn id_prefix(user: &UserId) -> String {
        format!("{}-", &digest(user.as_str().as_bytes())[..8])
    }

    /// A new message with this audio.
    #[must_use]
    pub fn new(user: &UserId, audio: &[u8]) -> Self {
        Self {
            user: user.to_string(),
            bytes: audio.len() as u64,
            sha256: digest(audio),
            ..Self::default()
        }
    }

    /// Whether `audio` is this message's, undamaged.
    #[must_use]
    pub fn matches(&self, audio: &[u8]) -> bool {
        self.sha256 == digest(audio)
    }

    /// The rounded length of the audio, which has 8,000 samples of 16 bits per second.
    #[must_use]
    pub fn seconds(&self) -> u64 {
        self.bytes.saturating_add(8_000) / 16_000
    }

    /// Whether it is a stored message, which the lamp counts and the menu plays.
    #[must_use]
    pub fn is_playable(&self) -> bool {
        !self.pending && self.greeting.is_none()
    }

    /// A user's messages and greetings with their ids, oldest first.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_user(view: &MapView<'_>, user: &UserId) -> Result<Vec<(String, Record<Self>)>, StoreError> {
        let prefix = Self::id_prefix(user);
        let (mut found, mut after) = (Vec::new(), prefix.clone());
        while let Some((id, _)) = view.record_bodies(Schema::of::<Self>(), &after, 1)?.pop()
            && id.starts_with(&prefix)
        {
            let own = view
                .record::<Self>(&id)?
                .filter(|record| record.value.user == user.as_str());
            found.extend(own.map(|record| (id.clone(), record)));
            after = id;
        }
        found.sort_by_key(|(_, record)| (record.value.received, record.created));
        Ok(found)
    }
}

impl Kind for VoiceMessage {
    const NAME: &'static str = "voicemail-message";
    const HELP: &'static str = "Metadata of voicemail messages and greetings";
    const ACCESS: Access = Access {
        read: Role::Operator,
        write: Role::Operator,
    };
    const FIELDS: &'static [Field] = &[
        Field::new("user", FieldType::Text, 6, "Owner of the mailbox"),
        Field::new("caller", FieldType::Text, 6, "Caller's number"),
        Field::new(
            "received",
            FieldType::Integer,
            6,
            "Start of the recording, in seconds since 1970",
        ),
        Field::new("bytes", FieldType::Integer, 6, "Size of the audio"),
        Field::new("sha256", FieldType::Text, 6, "Checksum of the audio"),
        Field::new("greeting", FieldType::Text, 6, "unavailable, busy, name or temporary"),
        Field::new("pending", FieldType::Boolean, 6, "The audio is not on two nodes yet"),
        Field::new("heard", FieldType::Boolean, 6, "The user has heard it"),
        Field::new("email_due", FieldType::Boolean, 6, "It is yet to be sent by e-mail"),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"bytes":16044,"caller":"1002","email_due":true,"greeting":"busy","heard":true,"pending":true,"#,
        r#""received":1800000000,"sha256":"0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef","#,
        r#""user":"example"}"#
    );
    const INTERNAL: bool = true;

    fn validate(&self) -> Result<(), InvalidField> {
        require(is_id(&self.user), "user", ID_RULE)?;
        let plain = self
            .caller
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'+');
        require(
            plain && self.caller.len() <= 40,
            "caller",
            "use up to 40 of 0-9 A-Z a-z +",
        )?;
        require(self.bytes <= Self::MAX_BYTES, "bytes", "use at most 12 MiB")?;
        let checksum = HEXLOWER.decode(self.sha256.as_bytes());
        require(
            checksum.is_ok_and(|bytes| bytes.len() == 32),
            "sha256",
            "use 64 hex digits",
        )
    }

    fn references(&self) -> Vec<RecordRef> {
        vec![Owner::User.reference(&self.user)]
    }
}

/// The messages that one node, whose id the record has, took from its Asterisk's spool most recently. A recording
/// that is still there after its message was deleted is therefore not delivered again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct VoicemailReceipts {
    /// Message ids, newest first.
    pub messages: Vec<String>,
}

impl VoicemailReceipts {
    /// Receipts that are kept although their recordings are gone: a power cut can undo the deletion of a file.
    const RECENT: usize = 32;

    /// Adds a receipt, and drops old ones whose recordings have left the spool.
    pub fn add(&mut self, id: &str, in_spool: impl Fn(&str) -> bool) {
        self.messages.insert(0, id.to_owned());
        let old = self.messages.split_off(self.messages.len().min(Self::RECENT));
        self.messages.extend(old.into_iter().filter(|id| in_spool(id)));
    }
}

impl Kind for VoicemailReceipts {
    const NAME: &'static str = "voicemail-receipts";
    const HELP: &'static str = "Recordings that each node has delivered";
    const ACCESS: Access = Access {
        read: Role::Operator,
        write: Role::Admin,
    };
    const FIELDS: &'static [Field] = &[Field::new("messages", FieldType::List, 6, "Message id")];
    const EXAMPLE: &'static str = r#"{"messages":["example"]}"#;
    const INTERNAL: bool = true;

    fn validate(&self) -> Result<(), InvalidField> {
        require(self.messages.iter().all(|id| is_id(id)), "messages", ID_RULE)
    }
}
