//! The FastAGI server. Asterisk connects once for each request.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use tokio::{
    net::{TcpListener, TcpStream, ToSocketAddrs},
    time::timeout,
};

use super::{
    Question, Router, handler, legacy,
    places::{FastAgiStats, Place, Places},
    routing::{self, Request},
    session,
    talk::Talk,
};

/// Concurrent routing requests. Beyond that, new connections evict idle ones.
const CONCURRENT: usize = 1_024;

/// How long a routing request may take.
const DEADLINE: Duration = Duration::from_secs(5);
const LONGEST_SESSION: Duration = Duration::from_secs(3_600);

/// The request that runs the handler in `FED_HANDLER`.
const STEP: &str = "call/step";

/// A FastAGI server for the generated dialplan of this and earlier releases.
pub struct FastAgi {
    listener: TcpListener,
    places: Arc<Places>,
}

impl FastAgi {
    /// Takes the address.
    ///
    /// # Errors
    /// Where it cannot be had, as for a port in use.
    pub async fn bind(address: impl ToSocketAddrs) -> io::Result<Self> {
        Ok(Self {
            listener: TcpListener::bind(address).await?,
            places: Arc::new(Places::new(CONCURRENT)),
        })
    }

    /// With places for that many calls at the same time instead of 1,024.
    #[must_use]
    pub fn with_places(mut self, most: usize) -> Self {
        self.places = Arc::new(Places::new(most.max(1)));
        self
    }

    /// Where it listens.
    ///
    /// # Errors
    /// Where the system cannot tell.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// The live counters.
    #[must_use]
    pub fn stats(&self) -> Arc<FastAgiStats> {
        self.places.stats.clone()
    }

    /// Answers calls until dropped.
    pub async fn run(self, router: Arc<Router>) {
        loop {
            let stream = match self.listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => {
                    // Out of descriptors, say: give calls in progress the time to end.
                    tracing::warn!(%error, "failed to accept a FastAGI connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                }
            };
            let place = self.places.take().await;
            let router = Arc::clone(&router);
            tokio::spawn(async move {
                let _request = Arc::clone(&router.requests);
                let answered = timeout(DEADLINE, answer(stream, &router, &place));
                let answered = place.cut.run_until_cancelled(answered).await;
                drop(place);
                match answered {
                    Some(Ok(Ok(Some(talk)))) => run_feature(&router, talk).await,
                    Some(Ok(Ok(None))) => {}
                    Some(Ok(Err(error))) if error.kind() == io::ErrorKind::InvalidData => {
                        tracing::warn!(%error, "FastAGI command failed; the call falls back to local routing");
                    }
                    Some(Ok(Err(error))) => tracing::debug!(%error, "a FastAGI call ended early"),
                    Some(Err(_)) => tracing::warn!("a FastAGI call took longer than {DEADLINE:?}"),
                    None => tracing::debug!("FastAGI connection evicted by a newer one"),
                }
            });
        }
    }
}

/// Answers a routing request. A request for a feature is returned, because it has limits of its own.
async fn answer(stream: TcpStream, router: &Router, place: &Place) -> io::Result<Option<Talk>> {
    let mut talk = Talk::open(stream).await?;
    let script = talk.script().to_owned();
    if let Some(request) = script.strip_prefix("call/").and_then(Request::named) {
        routing::answer(router, request, &mut talk, || place.has_asked()).await?;
    } else if let Some(question) = Question::parse(&script) {
        legacy::route(router, question, &mut talk, || place.has_asked()).await?;
    } else if script == STEP || script.starts_with(session::PREFIX) {
        talk.read_environment().await?;
        return Ok(Some(talk));
    } else {
        return Err(io::Error::other(
            "unknown FastAGI request; run `fed-node asterisk-config --write`",
        ));
    }
    Ok(None)
}

async fn run_feature(router: &Router, mut talk: Talk) {
    let script = talk.script().to_owned();
    let run = async {
        match session::registered(router, &script) {
            _ if script == STEP => handler::run(router, &mut talk).await,
            Some(handler) => session::run(router, &*handler, talk).await,
            None => legacy::serve(router, &mut talk).await,
        }
    };
    match timeout(LONGEST_SESSION, run).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::info!(?script, %error, "a feature's request ended early"),
        Err(_) => tracing::warn!(?script, "a feature's request exceeded {LONGEST_SESSION:?}"),
    }
}
