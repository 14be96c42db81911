//! Service methods for the audio of recorded calls, which stays at the node that recorded it.

use fed_ari::services::{PeerError, Recording};
use fed_node_base::records::convert::BadRequest;
use fed_proto::client as pb;

use super::records::lookup::found;
use super::{ApiService, Caller, ServiceError, ServiceResult};

/// Below the default message limit of gRPC clients.
const PART: usize = 3 << 20;

fn failed(error: PeerError) -> ServiceError {
    ServiceError::failed_precondition(format!("the recording is only at the node that made it: {error}"))
}

impl ApiService {
    pub(crate) async fn get_recording(
        &self,
        caller: &Caller,
        request: pb::GetRecordingRequest,
    ) -> ServiceResult<pb::GetRecordingReply> {
        let run = async {
            let pb::GetRecordingRequest { id, offset } = request;
            let (recording, mut wav) = (self.recording(caller, &id).await?, Vec::new());
            self.0
                .door
                .did(&caller.who, &format!("read recording {id} from byte {offset}"));
            loop {
                let next = offset.saturating_add(wav.len() as u64);
                if wav.len() >= PART {
                    return Ok(pb::GetRecordingReply { wav, next });
                }
                match self.0.services.read_recording(&recording, next).await.map_err(failed)? {
                    chunk if chunk.is_empty() => return Ok(pb::GetRecordingReply { wav, next: 0 }),
                    chunk => wav.extend_from_slice(&chunk),
                }
            }
        };
        self.call(caller, "GetRecording", run).await
    }

    pub(crate) async fn delete_recording(
        &self,
        caller: &Caller,
        request: pb::DeleteRecordingRequest,
    ) -> ServiceResult<pb::DeleteRecordingReply> {
        let run = async {
            let recording = self.recording(caller, &request.id).await?;
            self.0.door.did(
                &caller.who,
                &format!("requested the deletion of recording {}", request.id),
            );
            self.0.services.delete_recording(&recording).await.map_err(failed)?;
            Ok(pb::DeleteRecordingReply {})
        };
        self.call(caller, "DeleteRecording", run).await
    }

    async fn recording(&self, caller: &Caller, id: &str) -> ServiceResult<Recording> {
        self.must_hold_now(caller)?;
        if !(3..=40).contains(&id.len()) || !id.bytes().all(|c| c.is_ascii_digit() || c == b'-') {
            return Err(BadRequest::field("the recording", "id", "must be an id from the table recordings").into());
        }
        found(
            "recording",
            id,
            self.0.services.find_recording(id).await.map_err(failed)?,
        )
    }
}
