//! Service methods for the audio of recorded calls, which stays at the node that recorded it.

use std::sync::Arc;

use fed_ari::services::Services;
use fed_ari::services::{PeerError, Recording};
use fed_core::records::Role;
use fed_node_base::records::convert::BadRequest;
use fed_proto::client as pb;

use super::Feature;
use super::api::api;
use crate::server::http::api::routes::{Verb, route};
use crate::service::records::lookup::found;
use crate::service::sql::{Column, LiveTable, Row, row};
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

pub(super) const FEATURE: Feature = Feature::new(&[RECORDINGS])
    .with_routes(&[
        route(Verb::Get, "/v1/recordings/{id}", "GetRecording"),
        route(Verb::Delete, "/v1/recordings/{id}", "DeleteRecording"),
    ])
    .with_tables(&[TABLE]);

api! {
    RECORDINGS = recordings_server::{Recordings, RecordingsServer} {}
    GetRecording: get_recording(pb::GetRecordingRequest) -> pb::GetRecordingReply, Admin, Audited;
    DeleteRecording: delete_recording(pb::DeleteRecordingRequest) -> pb::DeleteRecordingReply, Admin, Audited;
}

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

const TABLE: LiveTable = LiveTable {
    name: "recordings",
    help: "Finished recordings of calls, at the server that has their audio",
    role: Role::Operator,
    columns: &[
        Column::text("id", "For `fed-node recording save`"),
        Column::integer("started", "Seconds since 1970"),
        Column::integer("seconds", "Length of the audio"),
        Column::text("call_id", "As in cdr"),
        Column::text("policy", "Id of the recording policy"),
        Column::text("kind", "user, queue or trunk"),
        Column::text("subject", "Id of the user, queue or trunk for which it began"),
        Column::text("number", "Number of the party on that side"),
        Column::text("other_number", "Number of the other party"),
        Column::text(
            "all_numbers",
            "JSON array of the numbers of all its parties, also after transfers",
        )
        .or_older("json_array(number, other_number)"),
    ],
    rows: |services| Box::pin(recordings(services)),
};

async fn recordings(services: Arc<Services>) -> Result<Vec<Row>, String> {
    let all = services
        .recordings()
        .await
        .map_err(|why| format!("failed to list the recordings: {why}"))?;
    let rows = all.into_iter().map(|(one, seconds)| {
        let numbers = serde_json::json!(Vec::from_iter(one.numbers())).to_string();
        row![
            one.id(),
            one.started_ms / 1_000,
            seconds,
            one.call_id,
            one.policy,
            one.kind,
            one.subject,
            one.number,
            one.other_number,
            numbers
        ]
    });
    Ok(rows.collect())
}
