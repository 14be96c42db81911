//! The client API, as a program asks it.

use fed_proto::client::federation_client::FederationClient;
use fed_proto::client::operations_client::OperationsClient;
use fed_proto::client::records_client::RecordsClient;
use fed_raft::security::{ClientCertificate, Connector, Trust};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::codegen::Service;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use super::Node;

/// The calls of a node, made with a token.
pub(crate) type Client = FederationClient<InterceptedService<Channel, Show>>;

/// Shows a token with every call.
#[derive(Clone)]
pub(crate) struct Show(MetadataValue<Ascii>);

impl Interceptor for Show {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        request.metadata_mut().insert("authorization", self.0.clone());
        Ok(request)
    }
}

/// What a call shows of all that is in a token's file.
pub(crate) fn bearer(token: &str) -> MetadataValue<Ascii> {
    format!("Bearer {}", token.lines().next().unwrap_or_default())
        .parse()
        .unwrap()
}

/// A connection to the node's client API, with its certificate looked at, and that of a token's file shown.
pub(crate) async fn channel(node: &Node, token: &str) -> Channel {
    endpoint(node, token).connect().await.unwrap()
}

/// Where and how the node's client API is connected to.
pub(crate) fn endpoint(node: &Node, token: &str) -> Endpoint {
    let address = format!("127.0.0.1:{}", node.client);
    if node.plaintext {
        Endpoint::from_shared(format!("http://{address}")).unwrap()
    } else {
        let authority = Certificate::from_pem(std::fs::read(node.authority()).unwrap());
        let mut tls = ClientTlsConfig::new().ca_certificate(authority);
        if token.contains("-----BEGIN") {
            tls = tls.identity(Identity::from_pem(token, token));
        }
        Endpoint::from_shared(format!("https://{address}"))
            .unwrap()
            .tls_config(tls)
            .unwrap()
    }
}

/// A client of the node, with all that is in a token's file.
pub(crate) async fn client(node: &Node, token: &str) -> Client {
    client_over(channel(node, token).await, token)
}

/// The same over a connection that is there.
pub(crate) fn client_over(channel: Channel, token: &str) -> Client {
    let show = Show(bearer(token));
    FederationClient::with_interceptor(channel, show)
}

/// The calls about how the nodes are, made with a token.
pub(crate) async fn operations(node: &Node, token: &str) -> OperationsClient<InterceptedService<Channel, Show>> {
    let show = Show(bearer(token));
    OperationsClient::with_interceptor(channel(node, token).await, show)
}

/// The calls for records, made with a token.
pub(crate) async fn records(node: &Node, token: &str) -> RecordsClient<InterceptedService<Channel, Show>> {
    RecordsClient::with_interceptor(channel(node, token).await, Show(bearer(token)))
}

/// What the node answers who asks for its metrics with all that is in a token's file, headers included.
pub(crate) async fn metrics(node: &Node, token: &str) -> String {
    let authority = std::fs::read_to_string(node.authority()).unwrap();
    let mut trust = Trust::authorities(&authority).unwrap().over(b"http/1.1");
    if token.contains("-----BEGIN") {
        trust = trust.showing(ClientCertificate::from_pem(token).unwrap());
    }
    let address = format!("http://127.0.0.1:{}", node.metrics).parse().unwrap();
    let mut stream = Connector::tls(trust).unwrap().call(address).await.unwrap().into_inner();
    let shown = match token {
        "" => String::new(),
        token => format!("Authorization: {}\r\n", bearer(token).to_str().unwrap()),
    };
    let ask = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{shown}\r\n");
    stream.write_all(ask.as_bytes()).await.unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).await.unwrap();
    page
}

/// The metrics of a node, as its own token is given them.
pub(crate) fn scrape(node: &Node) -> String {
    // Whoever asks may be at work in a runtime.
    std::thread::scope(|scope| {
        let asked = scope.spawn(|| {
            let runtime = tokio::runtime::Runtime::new().unwrap();
            runtime.block_on(metrics(node, &node.local_token()))
        });
        asked.join().unwrap()
    })
}
