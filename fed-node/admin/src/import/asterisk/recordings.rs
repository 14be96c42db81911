//! Uploads the messages and greetings that a mailbox lacks.
//!
//! A message's id derives from its time and audio, because `app_voicemail` renumbers and moves its files.

use std::collections::HashMap;

use fed_core::ids::UserId;
use fed_core::kinds::{Kind, VoiceMessage};
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;
use serde::Serialize;

use super::found::Entry;
use super::spool::{Place, Recording, Spool};
use crate::client::{Client, reads, records, sounds};
use crate::notes::Notes;

const PENDING: &str = "pending";

/// Numbers of messages and greetings.
#[derive(Debug, Default, Serialize)]
pub struct Counts {
    pub added: usize,
    pub unchanged: usize,
    /// Unreadable or unusable; the notes have the reasons.
    pub failed: usize,
}

pub(super) struct Uploader<'a> {
    pub(super) client: &'a Client,
    pub(super) spool: &'a Spool,
    pub(super) dry_run: bool,
    pub(super) notes: &'a mut Notes,
    pub(super) counts: Counts,
}

impl Uploader<'_> {
    /// Imports the recordings of one mailbox, which takes `quota` messages.
    pub(super) async fn import(&mut self, mailbox: &Entry, quota: u64) -> Outcome {
        let recordings = self.spool.recordings(&mailbox.name).unwrap_or_else(|error| {
            self.fail(&error.to_string(), &mailbox.name);
            Vec::new()
        });
        if recordings.is_empty() {
            return Ok(());
        }
        let user = UserId::new(&mailbox.id).map_err(Failure::failed)?;
        let (mut states, added) = (self.states(&user).await?, self.counts.added);
        for recording in &recordings {
            let (id, message, audio) = match read(recording, &user, self.notes) {
                Ok(Some(read)) => read,
                Ok(None) => continue,
                Err(why) => {
                    self.fail(&why, &recording.name);
                    continue;
                }
            };
            let greeting = message.greeting.map(|greeting| format!("{} greeting", greeting.name()));
            if states.get(&id).is_some_and(|state| state != PENDING) {
                self.counts.unchanged += 1;
            } else if states.values().any(|state| Some(state) == greeting.as_ref()) {
                let label = "not imported, the user has another such greeting (see `voicemail erase`)";
                self.notes.add(label, &recording.name);
            } else {
                if !self.dry_run {
                    self.upload(&id, &message, audio).await?;
                }
                self.counts.added += 1;
                states.insert(id, greeting.unwrap_or_default());
            }
        }
        if states.values().filter(|state| !state.ends_with("greeting")).count() as u64 >= quota {
            let label = "warning: full mailboxes refuse callers (raise `voicemail set USER --max-messages`)";
            self.notes.add(label, &mailbox.name);
        }
        if self.counts.added > added && !self.dry_run {
            self.confirm(&user, &states).await?;
        }
        Ok(())
    }

    fn fail(&mut self, why: &str, name: &str) {
        self.counts.failed += 1;
        self.notes.add(&format!("not imported, {why}"), name);
    }

    /// The state of each of a user's recordings, by id.
    async fn states(&self, user: &UserId) -> Outcome<HashMap<String, String>> {
        let messages = reads::messages(self.client, user.as_str()).await?.into_iter();
        Ok(messages.map(|message| (message.id, message.state)).collect())
    }

    /// The node that gets the pending record delivers the uploaded audio before it replies.
    async fn upload(&self, id: &str, message: &VoiceMessage, audio: Vec<u8>) -> Outcome {
        sounds::send(self.client, audio).await?;
        let put = pb::record_write::What::Put(pb::PutRecordRequest {
            kind: VoiceMessage::NAME.to_owned(),
            id: id.to_owned(),
            body: serde_json::to_string(message).map_err(Failure::failed)?,
            expect: None,
        });
        records::write(self.client, pb::WriteManyRequest::default(), vec![put]).await?;
        Ok(())
    }

    /// An older node accepts the records without delivering them.
    async fn confirm(&self, user: &UserId, expected: &HashMap<String, String>) -> Outcome {
        let is_stuck =
            |(id, state): (&String, &String)| state == PENDING && expected.get(id).is_some_and(|s| s != PENDING);
        if self.states(user).await?.iter().any(is_stuck) {
            return Err(Failure::failed("this node cannot import messages: upgrade it"));
        }
        Ok(())
    }
}

/// The id, pending record and audio of a recording; `None`, with a note, if there is nothing to import.
fn read(
    recording: &Recording,
    user: &UserId,
    notes: &mut Notes,
) -> Result<Option<(String, VoiceMessage, Vec<u8>)>, String> {
    if recording.place == Place::Deleted {
        notes.add("not imported, deleted messages", &recording.name);
        return Ok(None);
    }
    let Some(audio) = recording.audio()? else {
        notes.add("not imported, empty recordings", &recording.name);
        return Ok(None);
    };
    let envelope = recording.envelope().map_err(|error| error.to_string())?;
    let mut message = VoiceMessage::new(user, &audio);
    message.received = envelope.received.or_else(|| recording.modified()).unwrap_or_default();
    (message.caller, message.heard, message.pending) = (envelope.caller, recording.place == Place::Old, true);
    let key = match recording.place {
        Place::Greeting(greeting) => message.greeting.insert(greeting).name().to_owned(),
        _ => envelope.received.map(|time| time.to_string()).unwrap_or_else(|| {
            notes.add(
                "no origtime in the .txt file, so dated by the audio file",
                &recording.name,
            );
            String::new()
        }),
    };
    // Frozen: another form would duplicate the messages of an earlier import.
    let id = VoiceMessage::id(user, &format!("app_voicemail~{key}~{}", message.sha256));
    Ok(Some((id, message, audio)))
}
