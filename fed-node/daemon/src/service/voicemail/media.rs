//! Serves audio to this node's Asterisk over HTTP, because fed-node cannot write into Asterisk's folders.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::get;
use bytes::Bytes;
use fed_ari::services::Services;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use super::Result;

/// Asterisk downloads the whole file before it plays it, and keeps it open while it does.
const LIFETIME: Duration = Duration::from_secs(20);

type Files = Arc<Mutex<HashMap<String, Bytes>>>;

pub(super) struct MediaServer {
    ip: IpAddr,
    services: Arc<Services>,
    files: Files,
    /// Bound at first use.
    address: OnceCell<SocketAddr>,
    tasks: Mutex<JoinSet<()>>,
}

impl MediaServer {
    pub(super) fn new(agi: IpAddr, services: Arc<Services>) -> Self {
        let ip = if agi.is_unspecified() {
            IpAddr::from([127, 0, 0, 1])
        } else {
            agi
        };
        Self {
            ip,
            services,
            files: Files::default(),
            address: OnceCell::new(),
            tasks: Mutex::default(),
        }
    }

    /// An unguessable URL for playing `audio` now. Afterwards the audio is also removed from Asterisk's media cache.
    pub(super) async fn offer(&self, audio: Vec<u8>) -> Result<String> {
        let address = self.address.get_or_try_init(|| self.listen()).await?;
        let name = format!("{:032x}.wav", rand::random::<u128>());
        let url = format!("http://{address}/{name}");
        self.files.lock().insert(name.clone(), audio.into());
        let (files, services, evict) = (
            self.files.clone(),
            self.services.clone(),
            format!("media cache delete {url}"),
        );
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            tokio::time::sleep(LIFETIME).await;
            files.lock().remove(&name);
            if let Some(ami) = services.ami()
                && let Err(error) = ami.command(&evict).await
            {
                tracing::debug!(%error, "failed to remove voicemail from Asterisk's media cache");
            }
        });
        Ok(url)
    }

    async fn listen(&self) -> Result<SocketAddr> {
        let listener = TcpListener::bind((self.ip, 0)).await?;
        let address = listener.local_addr()?;
        let routes = axum::Router::new()
            .route("/{name}", get(file))
            .with_state(self.files.clone());
        self.tasks.lock().spawn(async move {
            if let Err(error) = axum::serve(listener, routes).await {
                tracing::error!(%error, "the voicemail media server stopped");
            }
        });
        Ok(address)
    }
}

/// Without `max-age`, Asterisk downloads the file several times for one playback.
async fn file(State(files): State<Files>, Path(name): Path<String>) -> impl IntoResponse {
    let audio = files.lock().get(&name).cloned();
    let headers = [("content-type", "audio/wav"), ("cache-control", "max-age=60")];
    audio.map(|audio| (headers, audio)).ok_or(StatusCode::NOT_FOUND)
}
