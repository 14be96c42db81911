//! Joins the facts of all nodes into the events of calls, and into their stories.

mod board;
#[cfg(test)]
mod board_tests;
mod call;
mod hub;
mod position;
mod replay;
mod story;
mod wording;

use fed_ari::services::{Account, Leg, Party};
use fed_core::ids::UserId;
use fed_core::kinds::{Queue, Trunk};
use fed_node_base::records::convert::BadRequest;
use fed_proto::client as pb;
use futures::StreamExt;

pub(super) use self::hub::Hub;
use self::position::Position;
pub(super) use self::wording::{end_cause, word};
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
            let invalid = || BadRequest::field("the stream", "after", "must be the id of a call event");
            let after = Some(request.after.as_str()).filter(|id| !id.is_empty());
            let after = after.map(|id| Position::parse(id).ok_or_else(invalid)).transpose()?;
            let events = (self.0.asked.call_events.subscribe(&self.0.services, request, after)).await;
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

/// The account at the Unix time `now_ms`.
fn account(account: &Account, is_over: bool, now_ms: u64) -> pb::CallAccount {
    let party = |leg: &Leg| party(&leg.node, &leg.channel, &leg.party);
    let leg = |leg: &Leg| {
        let mut to = pb::CallAccountLeg::default();
        (to.party, to.began_at_unix_ms, to.cause) = (Some(party(leg)), leg.began_ms, wording::cause(&leg.cause));
        (to.answered_at_unix_ms, to.left_at_unix_ms) = (leg.answered_ms.unwrap_or(0), leg.left_ms.unwrap_or(0));
        to
    };
    let (mut to, speakers, (direction, trunk)) = (pb::CallAccount::default(), account.speakers(), account.direction());
    let end_ms = if is_over { account.ended_ms() } else { now_ms };
    (to.direction, to.trunk) = (direction.to_owned(), trunk.to_owned());
    (to.queue, to.group) = (account.queue().to_owned(), account.group().to_owned());
    to.started_at_unix_ms = account.started_ms().unwrap_or(0);
    to.answered_at_unix_ms = account.answered_ms().unwrap_or(0);
    (to.answered_by, to.spoke_last) = (
        speakers.first().copied().map(party),
        speakers.last().copied().map(party),
    );
    (to.talk_seconds, to.outcome) = (account.talk_seconds(end_ms), word(account.outcome()));
    (to.recordings, to.emergency) = (account.recordings().cloned().collect(), account.is_emergency());
    to.legs = account.legs().into_iter().map(leg).collect();
    if is_over {
        (to.ended_at_unix_ms, to.end_cause) = (end_ms, end_cause(account));
        to.hung_up_by = account.hung_up_by().map(party);
    }
    to
}
