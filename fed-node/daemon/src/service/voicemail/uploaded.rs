//! Delivers imported messages. A client uploads the audio as it would a sound's, then writes a pending record with that
//! checksum to the same node. Writing the record again resumes an interrupted delivery.

use fed_core::command::Command;
use fed_core::kinds::{RecordCommand, VoiceMessage};

use crate::service::{ApiService, ServiceError, ServiceResult};

impl ApiService {
    /// The pending messages among `commands` whose audio was uploaded, with their ids.
    pub(crate) fn uploaded_messages(&self, commands: &[Command]) -> Vec<(String, VoiceMessage)> {
        let uploaded = |command: &Command| {
            let put = RecordCommand::of(command)?;
            let message = put.value::<VoiceMessage>()?;
            (message.pending && self.0.sounds.claim(&message.sha256)).then_some((put.record.id, message))
        };
        commands.iter().filter_map(uploaded).collect()
    }

    /// Stores the audio of a committed message on two nodes and ends its pending state. No e-mail is sent.
    pub(crate) async fn deliver_uploaded(&self, id: &str, message: &VoiceMessage) -> ServiceResult<()> {
        let voicemail = &self.0.voicemail;
        let deliver = async {
            voicemail.check_space()?;
            let audio = self.0.sounds.audio(&message.sha256).await?;
            voicemail.store_twice(id, message, audio).await?;
            voicemail.update(id, |message| message.pending = false).await
        };
        deliver
            .await
            .map_err(|why| ServiceError::failed_precondition(format!("message {id} stays pending: {why}")))
    }
}
