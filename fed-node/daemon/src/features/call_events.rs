//! The calls of the federation: live as events, and afterwards as stories.

use fed_proto::client as pb;

use super::Feature;
use super::api::api;
use crate::server::http::api::routes::{Verb, route};

pub(super) const FEATURE: Feature = Feature::new(&[CALL_EVENTS]).with_routes(&[
    route(Verb::Get, "/v1/call-events", "WatchCalls"),
    route(Verb::Get, "/v1/calls/{id}", "GetCall"),
]);

api! {
    CALL_EVENTS = call_events_server::{CallEvents, CallEventsServer} { WatchCallsStream = pb::CallEvent }
    // As for the tables `channels` and `cdr`.
    WatchCalls: watch_calls(pb::WatchCallsRequest) -> Self::WatchCallsStream, Reader, Unaudited;
    GetCall: get_call(pb::GetCallRequest) -> pb::CallStory, Operator, Unaudited;
}
