//! Requests between the services of different nodes, outside the Raft log.

use std::{collections::HashMap, marker::PhantomData, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use fed_core::ids::NodeId;
use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};

type Handler = Arc<dyn Fn(NodeId, Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PeerError {
    /// No reply in time. The request may have been carried out.
    #[error("the node is unreachable: {0}")]
    Unreachable(String),
    /// The node runs an older version, or is starting or stopping.
    #[error("the node does not offer this service")]
    Unsupported,
    /// The handler's error.
    #[error("{0}")]
    Failed(String),
}

/// Carries requests to [`Peers::answer`] at another member, and authenticates both sides.
#[async_trait]
pub trait PeerTransport: Send + Sync {
    /// Sends one request and waits for its reply.
    ///
    /// # Errors
    /// See [`PeerError`].
    async fn request(&self, node: NodeId, service: &str, body: Bytes, timeout: Duration) -> Result<Bytes, PeerError>;
}

/// Who may send a request. There is no default: a stolen edge must gain little, and a feature must work at an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Senders {
    /// Only members.
    Members,
    /// Also edge nodes, whose requests the leader relays.
    AllNodes,
}

/// A request with the types of its body and its reply. Nodes of different versions exchange it, so all three are frozen.
pub struct PeerRequest<Q, R> {
    /// Its name on the wire.
    pub name: &'static str,
    senders: Senders,
    types: PhantomData<fn(Q) -> R>,
}

impl<Q, R> PeerRequest<Q, R> {
    /// Declares a request.
    #[must_use]
    pub const fn new(name: &'static str, senders: Senders) -> Self {
        Self {
            name,
            senders,
            types: PhantomData,
        }
    }
}

/// Has this node send an e-mail: its address, subject and text.
pub const MAIL: PeerRequest<[String; 3], ()> = PeerRequest::new("mail", Senders::Members);

/// Sends and serves requests by service name.
pub struct Peers {
    here: NodeId,
    transport: Box<dyn PeerTransport>,
    handlers: Mutex<HashMap<&'static str, (Handler, Senders)>>,
}

impl Peers {
    pub(super) fn new(here: NodeId, transport: Box<dyn PeerTransport>) -> Self {
        Self {
            here,
            transport,
            handlers: Mutex::default(),
        }
    }

    /// Sends a request to a node, which may be this one. Request and reply must each be under 8 MiB.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn request(
        &self,
        node: NodeId,
        service: &'static str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, PeerError> {
        match node == self.here {
            true => self.answer(node, service, body).await,
            false => self.transport.request(node, service, body, timeout).await,
        }
    }

    /// As [`Peers::request`], in JSON.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn request_json<Q: Serialize, R: DeserializeOwned>(
        &self,
        node: NodeId,
        service: &'static str,
        request: &Q,
        timeout: Duration,
    ) -> Result<R, PeerError> {
        let body = encode(request).map_err(PeerError::Failed)?;
        decode(&self.request(node, service, body, timeout).await?).map_err(PeerError::Failed)
    }

    /// Sets the handler of a service for members. It gets the sending node and the request.
    pub fn serve<F, Fut>(&self, service: &'static str, handler: F)
    where
        F: Fn(NodeId, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Bytes, String>> + Send + 'static,
    {
        self.handle_bytes(PeerRequest::new(service, Senders::Members), handler);
    }

    /// Sets the handler of a request with its own encoding. Every member must, because the leader applies its rule.
    #[doc(hidden)]
    pub fn handle_bytes<F, Fut>(&self, request: PeerRequest<Bytes, Bytes>, handler: F)
    where
        F: Fn(NodeId, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Bytes, String>> + Send + 'static,
    {
        let handler: Handler = Arc::new(move |from, body| handler(from, body).boxed());
        self.handlers.lock().insert(request.name, (handler, request.senders));
    }

    /// As [`Peers::serve`], in JSON.
    pub fn serve_json<Q, R, F, Fut>(&self, service: &'static str, handler: F)
    where
        Q: DeserializeOwned,
        R: Serialize,
        F: Fn(NodeId, Q) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<R, String>> + Send + 'static,
    {
        self.handle(PeerRequest::new(service, Senders::Members), handler);
    }

    /// As [`Peers::handle_bytes`], in JSON.
    #[doc(hidden)]
    pub fn handle<Q, R, F, Fut>(&self, request: PeerRequest<Q, R>, handler: F)
    where
        Q: DeserializeOwned,
        R: Serialize,
        F: Fn(NodeId, Q) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<R, String>> + Send + 'static,
    {
        self.handle_bytes(PeerRequest::new(request.name, request.senders), move |from, body| {
            let reply = decode(&body).map(|request| handler(from, request));
            async move { encode(&reply?.await?) }
        });
    }

    /// [`Peers::request_json`] for a declared request.
    ///
    /// # Errors
    /// See [`PeerError`].
    #[doc(hidden)]
    pub async fn ask<Q: Serialize, R: DeserializeOwned>(
        &self,
        node: NodeId,
        request: PeerRequest<Q, R>,
        body: &Q,
        timeout: Duration,
    ) -> Result<R, PeerError> {
        self.request_json(node, request.name, body, timeout).await
    }

    /// Whether edge nodes may send the request with this name.
    #[doc(hidden)]
    pub fn is_open_to_edges(&self, service: &str) -> bool {
        matches!(self.handlers.lock().get(service), Some((_, Senders::AllNodes)))
    }

    /// Handles a request from an authenticated member.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub async fn answer(&self, from: NodeId, service: &str, body: Bytes) -> Result<Bytes, PeerError> {
        let handler = self.handlers.lock().get(service).cloned();
        let (handler, _) = handler.ok_or(PeerError::Unsupported)?;
        handler(from, body).await.map_err(PeerError::Failed)
    }

    pub(super) fn stop_serving(&self) {
        self.handlers.lock().clear();
    }
}

fn encode(value: &impl Serialize) -> Result<Bytes, String> {
    serde_json::to_vec(value)
        .map(Bytes::from)
        .map_err(|error| error.to_string())
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    serde_json::from_slice(body).map_err(|error| format!("malformed message: {error}"))
}
