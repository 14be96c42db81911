//! Joins the facts of all nodes into the events of calls, and into their stories.

mod board;
#[cfg(test)]
mod board_tests;
mod hub;
mod story;
mod wording;

use fed_ari::services::Party;
use fed_core::ids::UserId;
use fed_core::kinds::{Queue, Trunk};
use fed_proto::client as pb;
use futures::StreamExt;

pub(super) use self::hub::Hub;
use super::error::damaged;
use super::records::lookup::found;
use super::{ApiService, Caller, Replies, ServiceError, ServiceResult};

/// Users, queues and trunks in one request.
const MOST_FILTERS: usize = 1_000;

impl ApiService {
    pub(crate) async fn watch_calls(
        &self,
        caller: &Caller,
        request: pb::WatchCallsRequest,
    ) -> ServiceResult<Replies<pb::CallEvent>> {
        let run = async {
            self.check_filters(&request)?;
            let events = self.0.asked.call_events.subscribe(&self.0.services, request).await;
            Ok(events.map(Ok).take_until(self.0.stop.clone().cancelled_owned()))
        };
        self.stream(caller, "WatchCalls", run).await
    }

    pub(crate) async fn get_call(&self, caller: &Caller, request: pb::GetCallRequest) -> ServiceResult<pb::CallStory> {
        self.call(caller, "GetCall", story::read(self, caller, &request.id))
            .await
    }

    fn check_filters(&self, request: &pb::WatchCallsRequest) -> ServiceResult<()> {
        if request.user.len() + request.queue.len() + request.trunk.len() > MOST_FILTERS {
            let why = format!("name at most {MOST_FILTERS} users, queues and trunks, or none for all calls");
            return Err(ServiceError::invalid_argument(why));
        }
        let snapshot = self.0.services.port.local();
        let view = snapshot.view();
        for id in &request.user {
            let user = UserId::new(id).ok().map(|id| view.user(&id)).transpose();
            found("user", id, user.map_err(|error| damaged(&error))?.flatten())?;
        }
        for id in &request.queue {
            found("queue", id, view.record::<Queue>(id).map_err(|error| damaged(&error))?)?;
        }
        for id in &request.trunk {
            found("trunk", id, view.record::<Trunk>(id).map_err(|error| damaged(&error))?)?;
        }
        Ok(())
    }
}

fn party(node: &str, channel: &str, party: &Party) -> pb::CallParty {
    let mut to = pb::CallParty::default();
    (to.node, to.channel, to.mobile) = (node.to_owned(), channel.to_owned(), party.is_mobile);
    (to.user, to.device, to.trunk) = (party.user.clone(), party.device.clone(), party.trunk.clone());
    (to.number, to.name, to.withheld) = (party.number.clone(), party.name.clone(), party.is_withheld);
    to
}
