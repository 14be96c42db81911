//! The API for messages, which `service::voicemail` stores and replicates.

use fed_proto::client as pb;

use super::Feature;
use super::api::api;

pub(super) const FEATURE: Feature = Feature::new(&[STORAGE, VOICEMAIL]);

api! {
    STORAGE = storage_server::{Storage, StorageServer} {}
    GetVoicemailCopies: get_voicemail_copies(pb::GetVoicemailCopiesRequest) -> pb::VoicemailCopies, Reader, Unaudited;
}

// An operator can set a mailbox's PIN, and so hear its messages anyway.
api! {
    VOICEMAIL = voicemail_server::{Voicemail, VoicemailServer} {}
    ListMessages: list_messages(pb::ListMessagesRequest) -> pb::ListMessagesReply, Operator, Unaudited;
    GetAudio: get_audio(pb::GetAudioRequest) -> pb::GetAudioReply, Operator, Audited;
}
