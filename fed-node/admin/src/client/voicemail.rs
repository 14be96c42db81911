//! Voicemail with too few copies, in `status` and `doctor`.

use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::storage_client::StorageClient;
use serde::Serialize;

use crate::client::Client;

#[derive(Debug, Clone, Serialize)]
pub struct VoicemailView {
    pub messages: u64,
    with_one_copy: u64,
    pub without_copy: u64,
    /// Some of those who have a message without a copy.
    users: Vec<String>,
}

impl VoicemailView {
    /// `None` if there is no voicemail, or the node is too old to count it.
    pub async fn fetch(client: &Client) -> Outcome<Option<Self>> {
        let request = pb::GetVoicemailCopiesRequest {};
        let copies = match StorageClient::new(client.channel()).get_voicemail_copies(request).await {
            Ok(reply) => reply.into_inner(),
            Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(None),
            Err(status) => return Err(Failure::of_read(status)),
        };
        Ok((copies.messages > 0).then_some(Self {
            messages: copies.messages,
            with_one_copy: copies.with_one_copy,
            without_copy: copies.without_copy,
            users: copies.users,
        }))
    }

    /// `None` if every recording has enough copies.
    pub fn problem(&self) -> Option<String> {
        let mut parts = Vec::new();
        if self.without_copy > 0 {
            let users = match self.users.is_empty() {
                true => String::new(),
                false => format!(" (users include {})", self.users.join(", ")),
            };
            parts.push(format!("{} with no reachable copy{users}", self.without_copy));
        }
        if self.with_one_copy > 0 {
            parts.push(format!("{} with only one copy", self.with_one_copy));
        }
        (!parts.is_empty()).then(|| format!("of {} recording(s), {}", self.messages, parts.join(" and ")))
    }
}
