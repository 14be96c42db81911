//! The socket, TLS and HTTP. Nothing here logs a path, because it holds the phone's token.

use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use axum::body::Body;
use axum::http::{Method, Response, StatusCode, header};
use fed_ari::port::{MapEvent, MapPort, fresh_or_stale, of_kinds};
use fed_core::features::phone::Provisioning;
use fed_core::kinds::Kind;
use fed_node_base::bucket::Bucket;
use fed_raft::security::network_of;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

use super::activity::ActivityLog;
use super::request::Request;
use super::{Fault, account};
use crate::server::sip::limiter::Limiter;

/// How often the certificate is read again, and a failed bind is retried.
const REFRESH: Duration = Duration::from_secs(10);
const MAX_CONNECTIONS: usize = 512;
const MAX_RENDERING: usize = 4;
const CONNECTION_LIFETIME: Duration = Duration::from_secs(20);
const LARGEST_REQUEST: usize = 16 << 10;

/// Without a quorum, the local replica answers after this time.
const READ_BUDGET: Duration = Duration::from_millis(500);

/// Requests without a valid token, per source: each second, and at once.
const RATE: (u32, u32) = (5, 200);

/// Log lines about failed handshakes, of all sources together: each second, and at once.
const LOG_RATE: (f64, f64) = (0.1, 10.0);

struct Server {
    port: Arc<dyn MapPort>,
    log: Arc<ActivityLog>,
    tls: Mutex<TlsAcceptor>,
    limiter: Mutex<Limiter>,
    log_budget: Mutex<Bucket>,
    rendering: Arc<Semaphore>,
    started: Instant,
}

/// The listener, and the address for which it was opened.
type Open = Option<(String, Arc<Server>, AbortOnDropHandle<()>)>;

pub(super) async fn run(port: Arc<dyn MapPort>, log: Arc<ActivityLog>) {
    let (mut open, mut logged) = (None, None);
    loop {
        let mut watch = port.watch_only(port.applied(), of_kinds(&[Provisioning::NAME]));
        let fault = update(&port, &log, &mut open)
            .await
            .err()
            .map(|fault| fault.to_string());
        if let Some(why) = fault.as_ref().filter(|_| fault != logged) {
            tracing::warn!("cannot provision phones: {why}; see `fed-node provisioning list`");
        }
        logged = fault;
        if timeout(REFRESH, watch.next()).await == Ok(MapEvent::Stopped) {
            return;
        }
    }
}

/// A certificate that cannot be read leaves the last one in use.
async fn update(port: &Arc<dyn MapPort>, log: &Arc<ActivityLog>, open: &mut Open) -> Result<(), Fault> {
    let service = account::service(&port.local().view())?;
    if let Some((.., task)) = open.take_if(|(address, ..)| service.as_ref().is_none_or(|of| of.listen != *address)) {
        task.abort();
        // Frees the port.
        let _ = task.await;
    }
    let Some(service) = service else { return Ok(()) };
    let address = service.listen.clone();
    let tls = tokio::task::spawn_blocking(move || acceptor(&service)).await??;
    if let Some((_, server, _)) = open {
        *server.tls.lock() = tls;
        return Ok(());
    }
    let listener = TcpListener::bind(&address)
        .await
        .map_err(|error| format!("{address}: {error}"))?;
    let server = Arc::new(Server {
        port: port.clone(),
        log: log.clone(),
        tls: Mutex::new(tls),
        limiter: Mutex::new(Limiter::new(RATE.0, RATE.1)),
        log_budget: Mutex::new(Bucket::new(LOG_RATE.0, LOG_RATE.1)),
        rendering: Arc::new(Semaphore::new(MAX_RENDERING)),
        started: Instant::now(),
    });
    tracing::info!(address, "provisioning phones");
    *open = Some((
        address,
        server.clone(),
        AbortOnDropHandle::new(tokio::spawn(server.accept(listener))),
    ));
    Ok(())
}

/// The errors omit the parser's, which can quote the file.
fn acceptor(service: &Provisioning) -> Result<TlsAcceptor, Fault> {
    let read = |path: &String| match std::fs::metadata(path) {
        Ok(file) if !file.is_file() || file.len() > 1 << 20 => Err(format!("{path} is not a PEM file")),
        _ => std::fs::read(path).map_err(|error| format!("{path}: {error}")),
    };
    let chain = CertificateDer::pem_slice_iter(&read(&service.certificate)?).collect::<Result<Vec<_>, _>>();
    let chain = chain.ok().filter(|chain| !chain.is_empty());
    let key = PrivateKeyDer::from_pem_slice(&read(&service.private_key)?);
    #[expect(deprecated, reason = "`ring` is a deliberate choice: see fed-raft/DESIGN.md")]
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])?
        .with_no_client_auth()
        .with_single_cert(
            chain.ok_or_else(|| format!("{} holds no PEM certificate", service.certificate))?,
            key.map_err(|_| format!("{} holds no unencrypted PEM key", service.private_key))?,
        )?;
    Ok(Arc::new(config).into())
}

/// Adds a connection. At the limit it evicts the oldest one of the network that has the most, so idle connections
/// cannot lock phones out.
pub(super) fn admit<T>(connections: &mut VecDeque<(IpAddr, T)>, source: IpAddr, connection: T) {
    connections.push_front((network_of(source), connection));
    if connections.len() > MAX_CONNECTIONS {
        let mut counts = HashMap::<IpAddr, usize>::new();
        let ranks = connections.iter().enumerate().map(|(index, (network, _))| {
            let count = counts.entry(*network).or_default();
            *count += 1;
            (*count, index)
        });
        let (_, oldest) = ranks.max().unwrap_or_default();
        connections.remove(oldest);
    }
}

impl Server {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let mut connections = VecDeque::<(IpAddr, AbortOnDropHandle<_>)>::new();
        loop {
            let Ok((stream, client)) = listener.accept().await else {
                // Back off: the process may be out of file descriptors.
                sleep(Duration::from_millis(100)).await;
                continue;
            };
            let source = client.ip().to_canonical();
            let served = timeout(CONNECTION_LIFETIME, self.clone().serve(stream, source));
            connections.retain(|(_, connection)| !connection.is_finished());
            admit(&mut connections, source, AbortOnDropHandle::new(tokio::spawn(served)));
        }
    }

    async fn serve(self: Arc<Self>, stream: TcpStream, source: IpAddr) -> Option<()> {
        let handshake = self.tls.lock().accept(stream);
        let service = hyper::service::service_fn(|request: axum::http::Request<_>| {
            let agent = request
                .headers()
                .get(header::USER_AGENT)
                .and_then(|agent| agent.to_str().ok());
            let parsed = Request::parse(request.uri().path(), agent.unwrap_or_default(), source);
            let parsed = parsed.filter(|_| [Method::GET, Method::HEAD].contains(request.method()));
            let server = self.clone();
            async move { Ok::<_, Infallible>(response(server.answer(parsed, source).await)) }
        });
        let mut http = http1::Builder::new();
        let http = http
            .max_buf_size(LARGEST_REQUEST)
            .keep_alive(false)
            .title_case_headers(true);
        let stream = handshake.await.inspect_err(|error| {
            // Other errors are closed connections, as of a port check.
            if error.kind() == ErrorKind::InvalidData && self.log_budget.lock().take(1, self.started.elapsed()).is_ok()
            {
                tracing::warn!(
                    %source,
                    %error,
                    "TLS handshake with a phone failed: it must trust the certificate, and offer TLS 1.2 or later \
                     with ECDHE and AES-GCM or ChaCha20"
                );
            }
        });
        http.serve_connection(TokioIo::new(stream.ok()?), service).await.ok()
    }

    async fn answer(&self, request: Option<Request>, source: IpAddr) -> Result<String, StatusCode> {
        let request = request.filter(|request| {
            let verdict = request.authorize(&self.port.local().view(), SystemTime::now());
            if let Ok(Some(Err(why))) = verdict {
                self.log.refused(&request.mac, source, why.to_owned());
            }
            matches!(verdict, Ok(Some(Ok(_))))
        });
        if !request.as_ref().is_some_and(Request::has_token)
            && !self.limiter.lock().admit(source, self.started.elapsed())
        {
            return Err(StatusCode::TOO_MANY_REQUESTS);
        }
        let request = request.ok_or(StatusCode::NOT_FOUND)?;
        let (mac, name, is_first) = (request.mac.clone(), request.file(), !request.has_token());
        // A node that is ahead of this one may have notified the phone of a change.
        let snapshot = fresh_or_stale(&*self.port, READ_BUDGET).await;
        let permit = self.rendering.clone().acquire_owned().await;
        let rendered = tokio::task::spawn_blocking(move || {
            // Rendering goes on if the connection is evicted.
            let _permit = permit;
            request.answer(&snapshot, SystemTime::now())
        });
        let file = rendered.await.map_err(Fault::from).flatten().map_err(|error| {
            tracing::error!(mac, %error, "failed to render a phone's file");
            StatusCode::SERVICE_UNAVAILABLE
        })?;
        if is_first && file.is_some() {
            tracing::info!(mac, %source, "a phone has fetched a file by its MAC address");
        }
        self.log.answered(&mac, source, name, file.is_some());
        file.ok_or(StatusCode::NOT_FOUND)
    }
}

fn response(answer: Result<String, StatusCode>) -> Response<Body> {
    let (status, text) = answer.map_or_else(|status| (status, String::new()), |text| (StatusCode::OK, text));
    let kind = if text.starts_with('<') {
        "application/xml"
    } else {
        "text/plain; charset=utf-8"
    };
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    for (name, value) in [(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "no-store")] {
        response
            .headers_mut()
            .insert(name, header::HeaderValue::from_static(value));
    }
    response
}
