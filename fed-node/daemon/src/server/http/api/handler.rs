//! Handles one request: admits it, converts it, invokes the RPC and converts the replies.

use std::convert::Infallible;
use std::time::Duration;

use axum::RequestPartsExt;
use axum::body::Body;
use axum::extract::{Path, Query, Request};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use fed_core::audit::Actor;
use fed_node_base::address::Address;
use fed_proto::client as pb;
use futures::StreamExt;
use prost_reflect::MethodDescriptor;
use tonic::Status;
use tonic::service::Routes;

use super::JSON_HEADERS;
use super::invoke::invoke;
use super::json::{self, Parameters};
use super::routes::{self, Route};
use crate::server::admit::admit;
use crate::server::grpc::LARGEST_REQUEST;
use crate::server::http::error::body_of;
use crate::service::auth::rules::path_of;
use crate::service::{ANSWER_WITHIN, ApiService, Caller, ServiceError, ServiceResult};

/// Shorter than the listener's own timeout, which replies in gRPC's way, with status 200.
pub(super) const TIMEOUT: Duration = ANSWER_WITHIN.saturating_sub(Duration::from_secs(5));
/// The longest pause in the body of a refused request.
const DISCARD_IDLE: Duration = Duration::from_secs(5);
/// Messages above this size are converted off the async workers.
const LARGE: usize = 16 << 10;

#[derive(Clone)]
pub(super) struct Api {
    pub(super) service: ApiService,
    pub(super) grpc: Routes,
}

impl Api {
    pub(super) async fn handle(self, route: Route, request: Request) -> ServiceResult<Response> {
        let response = tokio::time::timeout(TIMEOUT, self.respond(route, request)).await;
        response.map_err(|_| ServiceError::deadline_exceeded("the request timed out"))?
    }

    async fn respond(&self, route: Route, request: Request) -> ServiceResult<Response> {
        let (mut head, body) = request.into_parts();
        let admitted = async {
            let (rpc, parameters) = target(&route, &mut head).await?;
            let path = path_of(rpc.name());
            let caller = admit(&self.service, &path, &head.headers, &head.extensions).await?;
            refuse_cross_site("application/json", &head, &caller).map(|()| (rpc, parameters, path, caller))
        };
        let (rpc, parameters, path, caller) = match admitted.await {
            Ok(admitted) => admitted,
            Err(refusal) => {
                discard(&head, body).await;
                return Err(refusal);
            }
        };
        let body = axum::body::to_bytes(body, LARGEST_REQUEST).await.map_err(|why| {
            ServiceError::invalid_argument(format!(
                "cannot read the body (at most {} MiB): {why}",
                LARGEST_REQUEST >> 20
            ))
        })?;
        let mut realm = None;
        if json::WRITES_DEVICES.contains(&rpc.name()) {
            let fresh = pb::Consistency::Linearizable as i32;
            realm = Some(self.service.read(fresh, false, |reader| reader.view.realm()).await?);
        }
        let message = self.convert(body.len(), || {
            json::request(&route, &rpc.input(), &parameters, &body, realm.as_deref())
        });
        let message = message.await.map_err(ServiceError::invalid_argument)?;
        drop(body);
        let mut replies = invoke(self.grpc.clone(), path, caller.clone(), message).await?;
        if rpc.is_server_streaming() {
            let events = replies.map(move |reply| {
                let failed = |error| Event::default().event("error").data(body_of(&error).to_string());
                Ok::<_, Infallible>(event(rpc, reply).unwrap_or_else(failed))
            });
            // nginx would otherwise hold the events back.
            let unbuffered = [("x-accel-buffering", "no")];
            return Ok((unbuffered, Sse::new(events).keep_alive(KeepAlive::default())).into_response());
        }
        let reply = replies
            .message()
            .await?
            .ok_or_else(|| ServiceError::internal("the RPC sent no reply"))?;
        let text = self.convert(reply.len(), || {
            json::reply(&rpc.output(), &reply).map(|reply| format!("{reply}\n"))
        });
        let text = text.await.map_err(ServiceError::internal)?;
        Ok((JSON_HEADERS, Bytes::from_owner(Reply { text, _permits: caller })).into_response())
    }

    async fn convert<T>(&self, size: usize, work: impl FnOnce() -> T) -> T {
        if size > LARGE {
            self.service.0.asked.blocking.run(work).await
        } else {
            work()
        }
    }
}

/// Holds the request's permits until the reply is sent, which bounds the memory of a client that does not read.
struct Reply {
    text: String,
    _permits: Caller,
}

impl AsRef<[u8]> for Reply {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

/// Reads the body of a refused request without keeping it. Dropping it would reset the stream, and a client that is still
/// sending would report that instead of the refusal.
pub(super) async fn discard(head: &Parts, body: Body) {
    // Such a client sends no body until it is told to.
    if header(head, "expect").is_some() {
        return;
    }
    let (mut chunks, mut size) = (body.into_data_stream(), 0);
    while size <= LARGEST_REQUEST
        && let Ok(Some(Ok(chunk))) = tokio::time::timeout(DISCARD_IDLE, chunks.next()).await
    {
        size += chunk.len();
    }
}

fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

/// The RPC, and the request fields that the URL and the headers set.
async fn target(route: &Route, head: &mut Parts) -> ServiceResult<(&'static MethodDescriptor, Parameters)> {
    let Path(segments) = head
        .extract::<Path<Parameters>>()
        .await
        .map_err(|why| ServiceError::invalid_argument(why.body_text()))?;
    let Query(mut parameters) =
        Query::<Parameters>::try_from_uri(&head.uri).map_err(|why| ServiceError::invalid_argument(why.body_text()))?;
    let mut rpc = routes::rpc(route.rpc);
    for (name, value) in segments {
        match name.as_str() {
            "rpc" => rpc = routes::rpc(&value),
            "id" => parameters.push((route.id.to_owned(), value)),
            _ => parameters.push((name, value)),
        }
    }
    let rpc = rpc.ok_or_else(|| ServiceError::not_found("no such RPC; see /openapi.json"))?;
    // A reconnecting client repeats its original URL.
    let last = header(head, "last-event-id").filter(|_| ["Watch", "WatchCalls"].contains(&rpc.name()));
    let progress = (rpc.name() == "WatchCalls").then_some(("progress", "true"));
    for (field, value) in last.map(|id| ("after", id)).into_iter().chain(progress) {
        parameters.retain(|(name, _)| name != field);
        parameters.push((field.to_owned(), value.to_owned()));
    }
    Ok((rpc, parameters))
}

/// Refuses what a foreign web page can make a browser send: a form, or any request under a rebound DNS name.
/// `media` is a type of the body that no form can have.
pub(super) fn refuse_cross_site(media: &str, head: &Parts, caller: &Caller) -> ServiceResult<()> {
    let has_token = header(head, "authorization").is_some_and(|value| value.starts_with("Bearer "));
    let has_media = header(head, "content-type").is_some_and(|value| value.starts_with(media));
    if head.method == "POST" && !has_token && !has_media {
        return Err(ServiceError::invalid_argument(format!(
            "a POST without a token needs Content-Type: {media}"
        )));
    }
    let authority: Option<Authority> = head
        .uri
        .authority()
        .cloned()
        .or_else(|| header(head, "host")?.parse().ok());
    let host = authority.and_then(|authority| Address::new(authority.host().trim_matches(['[', ']']), 0).ok());
    if caller.who == Actor::Anyone && !host.is_some_and(|host| host.is_loopback()) {
        return Err(ServiceError::permission_denied(
            "with security.plaintext, the Host header must be a loopback address",
        ));
    }
    Ok(())
}

/// One reply as a server-sent event. The id of a watch event is the revision to resume after.
fn event(rpc: &MethodDescriptor, reply: Result<Bytes, Status>) -> ServiceResult<Event> {
    let reply = json::reply(&rpc.output(), &reply?).map_err(ServiceError::internal)?;
    if let Some(id) = reply["id"].as_str().filter(|_| rpc.name() == "WatchCalls") {
        let event = Event::default().id(id);
        // An event without data only sets the client's last id.
        return Ok(if reply["kind"] == "progress" {
            event
        } else {
            event.data(reply.to_string())
        });
    }
    let event = match reply["events"]["revision"].as_u64().or(reply["progress"].as_u64()) {
        Some(revision) => Event::default().id(revision.to_string()),
        None => Event::default(),
    };
    Ok(event.data(reply.to_string()))
}
