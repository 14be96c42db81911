//! Authenticates and authorizes each request before its body is read, and attaches the caller to it.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::reauthorize::WhileAllowed;
use crate::base::codes;
use crate::service::auth::authenticate::{Authenticator, Credentials};
use crate::service::error::not_read;
use crate::service::records::lookup::READ_WITHIN;
use fed_core::ids::Revision;
use fed_core::map::FederationMap;
use fed_raft::{Cluster, Consistency, security};
use futures::FutureExt;
use futures::future::BoxFuture;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::server::NamedService;
use tonic::{Code, Status};

/// The metadata by which a client says what it has seen at another node.
const AT_LEAST: &str = "fed-at-least";

/// A service behind a door.
#[derive(Clone)]
pub(crate) struct AuthMiddleware<S> {
    door: Arc<Authenticator>,
    cluster: Cluster<FederationMap>,
    inner: S,
}

impl<S> AuthMiddleware<S> {
    /// Puts `inner` behind `door`.
    pub(crate) fn new(door: Arc<Authenticator>, cluster: Cluster<FederationMap>, inner: S) -> Self {
        Self { door, cluster, inner }
    }
}

impl<S: NamedService> NamedService for AuthMiddleware<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for AuthMiddleware<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // The one that is ready is used, its copy waits for the next call.
        let copy = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, copy);
        let (door, cluster) = (self.door.clone(), self.cluster.clone());
        async move {
            let seen = request.headers().get(AT_LEAST).cloned();
            let visit = request.extensions().get::<security::Visit>().cloned();
            let path = request.uri().path();
            let caller = door.authenticate(path, shown(&request));
            let caller = caller.await;
            if let (Ok(_), Some(visit)) = (&caller, &visit) {
                visit.make_known();
            }
            let mut admitted = caller
                .and_then(|caller| door.authorize(&caller, path))
                .map_err(Status::from);
            if admitted.is_ok()
                && let Err(behind) = has_caught_up(&cluster, seen).await
            {
                admitted = Err(behind);
            }
            match admitted {
                Ok(caller) => {
                    request.extensions_mut().insert(caller.clone());
                    let mut response = inner.call(request).await?;
                    codes::complete(response.headers_mut());
                    Ok(response.map(|body| WhileAllowed::around(body, door, caller)))
                }
                Err(status) => {
                    if status.code() == Code::Unauthenticated
                        && let Some(visit) = visit
                    {
                        visit.refused();
                    }
                    let mut response = status.into_http();
                    codes::complete(response.headers_mut());
                    Ok(response)
                }
            }
        }
        .boxed()
    }
}

/// Waits until this node has what the client has seen elsewhere, so that nobody who goes to another node travels back in time.
async fn has_caught_up(cluster: &Cluster<FederationMap>, seen: Option<HeaderValue>) -> Result<(), Status> {
    let Some(seen) = seen else {
        return Ok(());
    };
    let seen = seen.to_str().ok().and_then(|seen| seen.parse().ok());
    let seen = seen.ok_or_else(|| Status::invalid_argument(format!("{AT_LEAST}: the revision must be a number")))?;
    let read = cluster.read(Consistency::AtLeast(Revision(seen)), READ_WITHIN).await;
    read.map(drop).map_err(|error| not_read(&error).into())
}

/// What a call shows; one that cannot tell where it comes from shares a place with all others that cannot.
fn shown(request: &Request<Body>) -> Credentials<'_> {
    let caller = request.extensions().get::<security::Visit>().map(|visit| visit.caller);
    let authorization = request.headers().get("authorization");
    Credentials {
        authorization: authorization.and_then(|value| value.to_str().ok()),
        certificate: caller.and_then(|caller| caller.certificate),
        source: caller.map_or(Ipv4Addr::UNSPECIFIED.into(), |caller| caller.address.ip()),
    }
}
