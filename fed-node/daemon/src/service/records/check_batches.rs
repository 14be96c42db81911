//! `CheckBatches`: a dry run of several requests in a row, on one overlay of the map.

use std::time::Duration;

use fed_core::command::Reply;
use fed_core::kv::Overlay;
use fed_core::machine::Machine;
use fed_core::map::FederationMap;
use fed_node_base::records::{MOST_CHANGES, MOST_REFUSALS};
use fed_proto::client as pb;
use fed_raft::Snapshot;
use futures::{Stream, TryStreamExt};
use prost::Message;
use tokio::task::block_in_place;
use tokio::time::{Instant, timeout_at};

use super::changes::Mode;
use super::kinds;
use crate::service::error::{damaged, refused};
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

const MOST_WRITES: usize = 1_000_000;
const MOST_BYTES: usize = 256 << 20;
/// Other checks wait while the requests arrive.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);

impl ApiService {
    pub(crate) async fn check_batches<E: Into<ServiceError> + Send>(
        &self,
        caller: &Caller,
        mut requests: impl Stream<Item = Result<pb::WriteRecordsRequest, E>> + Send + Unpin,
    ) -> ServiceResult<pb::CheckBatchesReply> {
        let run = async {
            // One at a time, which bounds the memory.
            let _turn = self.0.asked.batch_check.lock().await;
            let (mut batches, mut writes, mut bytes) = (Vec::new(), 0, 0);
            let deadline = Instant::now() + UPLOAD_TIMEOUT;
            let late = |_| ServiceError::invalid_argument("the changes must arrive within two minutes");
            while let Some(request) = timeout_at(deadline, requests.try_next())
                .await
                .map_err(late)?
                .map_err(Into::into)?
            {
                writes += request.writes.len().max(1);
                bytes += request.encoded_len();
                if writes > MOST_WRITES || bytes > MOST_BYTES || request.writes.len() > MOST_CHANGES {
                    return Err(ServiceError::invalid_argument(format!(
                        "too many changes to check: send at most {MOST_WRITES} and {} MiB, and {} in one request",
                        MOST_BYTES >> 20,
                        MOST_CHANGES
                    )));
                }
                batches.push(request.writes);
            }
            self.0.vault.settled().await;
            let (snapshot, _) = self.snapshot(pb::Consistency::Linearizable as i32).await?;
            // Not in the queue of blocking work, where lists would wait for it.
            let refused = block_in_place(|| self.refusals(caller, &snapshot, batches))?;
            Ok(pb::CheckBatchesReply { refused })
        };
        self.call(caller, "CheckBatches", run).await
    }

    fn refusals(
        &self,
        caller: &Caller,
        snapshot: &Snapshot,
        batches: Vec<Vec<pb::RecordWrite>>,
    ) -> ServiceResult<Vec<pb::RefusedWrite>> {
        let (mut overlay, mut revision) = (Overlay::new(snapshot), snapshot.revision());
        let (mut found, mut indices) = (Vec::new(), 0..);
        let refusal = |index, error: ServiceError| pb::RefusedWrite {
            index,
            reason: error.message,
        };
        for batch in batches {
            let (mut commands, mut places) = (Vec::new(), Vec::new());
            for (write, index) in batch.into_iter().zip(&mut indices) {
                match kinds::command(caller, write.what) {
                    Ok(command) => {
                        commands.push(command);
                        places.push(index);
                    }
                    Err(error) => found.push(refusal(index, error)),
                }
            }
            let sealed = self.sealed_on(&overlay, revision, caller, commands, Mode::DryRun)?;
            revision = revision.next();
            for (at, command) in sealed.into_iter().enumerate() {
                let applied = command.and_then(|command| {
                    match FederationMap.apply(revision, command, &mut overlay, &mut Vec::new()) {
                        Ok(Reply::Refused(why)) => Err(refused(&why)),
                        reply => reply.map_err(|error| damaged(&error)),
                    }
                });
                // An implied command counts as the last write of its batch.
                if let (Err(error), Some(index)) = (applied, places.get(at).or(places.last())) {
                    found.push(refusal(*index, error));
                }
            }
            if found.len() >= MOST_REFUSALS {
                break;
            }
        }
        found.sort_by_key(|refused| refused.index);
        found.truncate(MOST_REFUSALS);
        Ok(found)
    }
}
