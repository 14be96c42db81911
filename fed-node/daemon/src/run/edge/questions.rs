//! Answers other nodes' questions at an edge.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fed_ari::services::Services;
use fed_core::ids::NodeId;
use fed_proto::client as pb;
use pb::member_question::What;
use prost::Message;

use crate::service::AsteriskSide;
use crate::service::cluster::{ready, registration_age, service_requests};
use crate::service::diagnostics::{history, node_info};

const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Answers {
    pub(super) name: String,
    pub(super) asterisk: Arc<dyn AsteriskSide>,
    pub(super) services: Arc<Services>,
    pub(super) started: Instant,
}

impl Answers {
    pub(super) async fn answer(&self, from: NodeId, request: Bytes) -> Result<Bytes, String> {
        let (port, asterisk) = (&self.services.port, &*self.asterisk);
        let question = pb::MemberQuestion::decode(request.clone());
        let reply = match question.map_err(|error| format!("malformed request: {error}"))?.what {
            None => return service_requests::answer(&self.services.peers, from, request).await,
            Some(What::About(_)) => self.about().encode_to_vec(),
            Some(What::Drift(_)) => self.drift().await?.encode_to_vec(),
            Some(What::Heard(asked)) => registration_age::here(asterisk, &asked)?.encode_to_vec(),
            Some(What::Logs(asked)) => history::lines(&asked)?.encode_to_vec(),
            Some(What::Ready(asked)) => {
                // The leader batches revisions that do not concern this node.
                port.linearizable(SYNC_TIMEOUT)
                    .await
                    .map_err(|error| error.to_string())?;
                ready::of(port.here(), &self.name, asterisk, &asked)
                    .await
                    .encode_to_vec()
            }
            Some(_) => return Err(format!("{} is an edge node; ask a member", self.name)),
        };
        Ok(reply.into())
    }

    fn about(&self) -> pb::About {
        pb::About {
            node: self.services.port.here().0,
            node_name: self.name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_s: self.started.elapsed().as_secs(),
            clock_unix_ms: node_info::unix_ms(),
            revision: self.services.port.applied().0,
            asterisk: Some(self.asterisk.status()),
            ..pb::About::default()
        }
    }

    async fn drift(&self) -> Result<pb::DriftReply, String> {
        let (drift, port) = (self.asterisk.drift().await?, &self.services.port);
        Ok(pb::DriftReply {
            node: port.here().0,
            node_name: self.name.clone(),
            compared: drift.compared,
            differences: drift.differences,
            freshness: Some(pb::Freshness {
                revision: port.applied().0,
                ..pb::Freshness::default()
            }),
        })
    }
}
