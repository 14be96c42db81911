//! Service methods for messages and their audio.

use fed_core::ids::UserId;
use fed_core::kinds::{Kind, Schema, VoiceMessage};
use fed_core::records::Role;
use fed_proto::client as pb;

use crate::service::error::refused;
use crate::service::records::lookup::found;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

impl ApiService {
    pub(crate) async fn list_messages(
        &self,
        caller: &Caller,
        request: pb::ListMessagesRequest,
    ) -> ServiceResult<pb::ListMessagesReply> {
        let run = async {
            let user = UserId::new(&request.user).map_err(|why| ServiceError::invalid_argument(why.to_string()))?;
            let read = self.read(request.consistency, false, |reader| {
                let view = &reader.view;
                let contents = (VoiceMessage::of_user(view, &user)?, view.nodes()?, reader.freshness);
                Ok(view.user(&user)?.map(|_| contents))
            });
            let (records, nodes, freshness) = found("user", &request.user, read.await?)?;
            let ids = records.iter().map(|(id, _)| id.clone()).collect();
            let inventory = self.0.voicemail.inventory(ids).await;
            let messages = records.into_iter().map(|(id, record)| {
                let holders = nodes
                    .iter()
                    .filter(|node| inventory.get(&node.value.id).is_some_and(|held| held.contains(&id)));
                pb::VoicemailMessage {
                    copies: holders.map(|node| node.value.name.clone()).collect(),
                    id,
                    state: state(&record.value),
                    received: record.value.received,
                    seconds: record.value.seconds(),
                    email_due: record.value.email_due,
                    caller: record.value.caller,
                }
            });
            Ok(pb::ListMessagesReply {
                messages: messages.collect(),
                freshness: Some(freshness),
            })
        };
        self.call(caller, "ListMessages", run).await
    }

    pub(crate) async fn get_audio(
        &self,
        caller: &Caller,
        request: pb::GetAudioRequest,
    ) -> ServiceResult<pb::GetAudioReply> {
        let run = async {
            self.must_hold_now(caller)?;
            let id = &request.id;
            Schema::of::<VoiceMessage>()
                .reference(id)
                .map_err(|why| refused(&why))?;
            let record = self.read(request.consistency, false, |reader| {
                reader.view.record::<VoiceMessage>(id)
            });
            let message = found(VoiceMessage::NAME, id, record.await?)?.value;
            let wav = self.0.voicemail.audio(id, &message).await;
            let wav = wav.map_err(|error| ServiceError::failed_precondition(error.to_string()))?;
            let what = format!("read voicemail audio {id} of user {}", message.user);
            self.0.door.did(&caller.who, &what);
            Ok(pb::GetAudioReply { wav })
        };
        self.call(caller, "GetAudio", run).await
    }

    pub(crate) async fn get_voicemail_copies(
        &self,
        caller: &Caller,
        _: pb::GetVoicemailCopiesRequest,
    ) -> ServiceResult<pb::VoicemailCopies> {
        let run = async {
            let census = self.0.voicemail.census().await.map_err(|error| {
                ServiceError::unavailable(format!("the number of copies of voicemail is unknown: {error}"))
            })?;
            let may_see_users = caller.role.holds(Role::Operator);
            Ok(pb::VoicemailCopies {
                messages: census.messages,
                with_one_copy: census.with_one_copy,
                without_copy: census.without_copy,
                users: census.users.into_iter().filter(|_| may_see_users).collect(),
            })
        };
        self.call(caller, "GetVoicemailCopies", run).await
    }
}

fn state(message: &VoiceMessage) -> String {
    match message.greeting {
        _ if message.pending => "pending".to_owned(),
        Some(greeting) => format!("{} greeting", greeting.name()),
        None if message.heard => "heard".to_owned(),
        None => "new".to_owned(),
    }
}
