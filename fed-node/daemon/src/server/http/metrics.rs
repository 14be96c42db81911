//! `GET /metrics` for Prometheus. It requires a token unless `metrics.open` is set; open metrics use plain HTTP only on
//! loopback. Metrics contain no user data.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, State};
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::IncomingStream;
use fed_ari::router::FastAgiStats;
use fed_ari::services::Metric;
use fed_core::map::FederationMap;
use fed_node_base::address::Address;
use fed_node_base::codes::Code;
use fed_raft::Cluster;
use fed_raft::security::{self, Connection, Security};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::error::status_of;
use crate::backup::Scheduled;
use crate::security::{Refusals, Validity};
use crate::server::sip;
use crate::service::{self, Credentials, Limits, METRICS};

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Who has metrics to tell.
pub struct Sources {
    /// This node's member.
    pub cluster: Cluster<FederationMap>,
    /// The scheduled backups.
    pub backups: Scheduled,
    /// The client API's.
    pub limits: Arc<Limits>,
    /// What is told of those who may not.
    pub refusals: Arc<Refusals>,
    /// The redirect server.
    pub redirect: Arc<sip::Stats>,
    pub(crate) router: Arc<fed_ari::router::Router>,
    /// The FastAGI server.
    pub agi: Arc<FastAgiStats>,
    /// The node's certificate, where it has one.
    pub(crate) certificate: Option<Validity>,
    pub(crate) services: Arc<fed_ari::services::Services>,
    pub(crate) voicemail: Arc<service::voicemail::Voicemail>,
}

impl Sources {
    fn page(&self) -> String {
        let here = [
            self.limits.metrics(),
            self.refusals.metrics(),
            self.redirect.metrics(),
            routing_metrics(self.router.counts()),
            self.agi.metrics(),
            self.services.metrics(),
            self.backups.metrics(),
            self.voicemail.metrics(),
            self.certificate.as_ref().map(Validity::metrics).unwrap_or_default(),
        ];
        self.cluster.metrics() + &here.concat() + "# EOF\n"
    }
}

fn routing_metrics(counts: fed_ari::router::RouterCounts) -> String {
    let help = "Routing decisions from a replica that the leader did not confirm in time.";
    Metric::counter("fed_node_stale_routes", help).of(counts.stale)
}

/// How they are reached.
pub(crate) struct Entrance<'node> {
    /// Where.
    pub(crate) listen: &'node Address,
    /// Who decides about who comes in; none: everybody may.
    pub(crate) door: Option<Arc<service::Authenticator>>,
    /// How connections are protected.
    pub(crate) security: &'node Security,
}

/// Serves in the background until `stop`; returns the address really bound. A node whose port for metrics is taken
/// serves calls all the same: it says so, and goes on without (monitoring notices that it is not answered).
pub(crate) async fn serve(
    entrance: Entrance<'_>,
    sources: Sources,
    tasks: &mut JoinSet<()>,
    stop: CancellationToken,
) -> Option<SocketAddr> {
    let Entrance { listen, door, security } = entrance;
    let members = sources.cluster.clone();
    let gone = Arc::new(move |node| members.was_removed(node));
    let security = if door.is_none() && listen.is_loopback() {
        &Security::Plaintext
    } else {
        security
    };
    let bound = async {
        let at = listen.resolve_one().await?.to_string();
        let listener = security::Door::open(&at, security, &[b"http/1.1"], limits(), gone).await?;
        let address = listener.local_addr()?;
        io::Result::Ok((Listener(listener), address))
    };
    let (listener, address) = match bound.await {
        Ok(bound) => bound,
        Err(error) => {
            tracing::error!(address = %listen, %error, "metrics are not served: change metrics.listen or stop the process that uses it [{}]", Code::MetricsNotServed);
            return None;
        }
    };
    let page = Arc::new(Page { sources, door });
    let router = Router::new().route(METRICS.0, get(Page::answer)).with_state(page);
    let router = router.into_make_service_with_connect_info::<From>();
    tasks.spawn(async move {
        let served = axum::serve(listener, router).with_graceful_shutdown(stop.cancelled_owned());
        if let Err(error) = served.await {
            tracing::error!(%error, "metrics are no longer served");
        }
    });
    Some(address)
}

/// The page, and who may read it.
struct Page {
    sources: Sources,
    door: Option<Arc<service::Authenticator>>,
}

impl Page {
    async fn answer(State(page): State<Arc<Self>>, from: ConnectInfo<From>, headers: HeaderMap) -> Response {
        let authorization = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let shown = Credentials {
            authorization,
            certificate: from.0.0.certificate,
            source: from.0.0.address.ip(),
        };
        let admitted = match &page.door {
            Some(door) => {
                let caller = door.authenticate(METRICS.0, shown).await;
                caller.and_then(|caller| door.authorize(&caller, METRICS.0)).map(Some)
            }
            None => Ok(None),
        };
        match admitted {
            // Whoever was let in has a place until the page is made.
            Ok(_caller) => ([(CONTENT_TYPE, OPEN_METRICS)], page.sources.page()).into_response(),
            Err(refused) => (status_of(refused.kind).0, format!("{}\n", refused.message())).into_response(),
        }
    }
}

/// Longest life of a connection. Who fetches metrics makes another one without noticing.
const STAY: Duration = Duration::from_secs(30);

/// Nobody is known for longer than one page, so everybody gives way to newer ones, and is let go after a while. Certificates are those of
/// tokens, which their owners made themselves.
fn limits() -> security::Limits {
    security::Limits {
        connections: 64,
        strangers_per_network: 16,
        unknown_per_network: 16,
        stranger: Some((64 << 10, STAY)),
        self_signed: true,
        ..security::Limits::default()
    }
}

/// Who is at the other end of a connection.
#[derive(Debug, Clone, Copy)]
struct From(security::Caller);

impl Connected<IncomingStream<'_, Listener>> for From {
    fn connect_info(stream: IncomingStream<'_, Listener>) -> Self {
        Self(stream.io().caller())
    }
}

/// The listener, as axum serves it.
struct Listener(security::Door);

impl axum::serve::Listener for Listener {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        let connection = self.0.accept().await;
        let from = connection.caller().address;
        (connection, from)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
