//! Admits each request before its body is read, attaches the caller to it, and bounds its messages.

use std::task::{Context, Poll};

use fed_node_base::codes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::server::NamedService;

use super::bounded::Bounded;
use super::reauthorize::WhileAllowed;
use crate::server::admit::admit;
use crate::service::{ApiService, Caller};

/// A gRPC service that requires a token.
#[derive(Clone)]
pub(crate) struct AuthMiddleware<S> {
    service: ApiService,
    inner: S,
}

pub(crate) fn guard<S>(service: &ApiService, inner: S) -> AuthMiddleware<S> {
    AuthMiddleware {
        service: service.clone(),
        inner,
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

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // The one that is ready is used, its copy waits for the next call.
        let copy = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, copy);
        let service = self.service.clone();
        async move {
            let (mut head, body) = request.into_parts();
            let admitted = match head.extensions.remove::<Caller>() {
                // An in-process request, which the HTTP API has admitted.
                Some(caller) => Ok(caller),
                None => admit(&service, head.uri.path(), &head.headers, &head.extensions).await,
            };
            let caller = match admitted {
                Ok(caller) => caller,
                Err(error) => return Ok(Status::from(error).into_http()),
            };
            head.extensions.insert(caller.clone());
            let body = Bounded::around(body, head.uri.path());
            let mut response = inner.call(Request::from_parts(head, body)).await?;
            codes::complete(response.headers_mut());
            Ok(response.map(|body| WhileAllowed::around(body, service.0.door.clone(), caller)))
        }
        .boxed()
    }
}
