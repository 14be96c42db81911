//! A gRPC call that does nothing. Its rate is the upper limit for unary calls on this machine.

use std::convert::Infallible;
use std::error::Error;
use std::future::{Ready, ready};
use std::net::Ipv4Addr;
use std::task::{Context, Poll};

use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::{NamedService, UnaryService};
use tonic::transport::server::{Server, TcpIncoming};
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use super::{Effort, Sample, drive, endpoint};

#[derive(Clone)]
struct Empty;

impl NamedService for Empty {
    const NAME: &'static str = "Empty";
}

impl Service<http::Request<Body>> for Empty {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let mut server = tonic::server::Grpc::new(ProstCodec::<(), ()>::default());
        Box::pin(async move { Ok(server.unary(Method, request).await) })
    }
}

struct Method;

impl UnaryService<()> for Method {
    type Response = ();
    type Future = Ready<Result<Response<()>, Status>>;

    fn call(&mut self, _: Request<()>) -> Self::Future {
        ready(Ok(Response::new(())))
    }
}

/// Measures empty calls to a server in this process, over loopback and without TLS.
///
/// # Errors
/// If the server cannot listen or a call fails.
pub async fn measure(connections: usize, effort: Effort) -> Result<Sample, Box<dyn Error>> {
    let incoming = TcpIncoming::bind((Ipv4Addr::LOCALHOST, 0).into())?.with_nodelay(Some(true));
    let endpoint = endpoint(incoming.local_addr()?);
    let mut server = tokio::task::JoinSet::new();
    server.spawn(Server::builder().add_service(Empty).serve_with_incoming(incoming));
    let mut clients = Vec::new();
    for _ in 0..connections {
        clients.push(tonic::client::Grpc::new(endpoint.connect().await?));
    }
    let sample = drive(&clients, effort, |mut client, _| async move {
        client
            .ready()
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let path = http::uri::PathAndQuery::from_static("/Empty/Call");
        client
            .unary(Request::new(()), path, ProstCodec::<(), ()>::default())
            .await
            .map(drop)
    });
    Ok(sample.await?)
}
