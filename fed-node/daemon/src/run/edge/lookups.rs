//! Answers Asterisk's HTTP lookups of unknown endpoints and numbers; see [`fed_ari::stanzas::edge`].

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::Uri;
use bytes::Bytes;
use fed_ari::client::{AriClient, ObjectType};
use fed_ari::port::MapPort;
use fed_ari::stanzas::edge::{LEASE_VARIABLE, URL_VARIABLE};
use fed_core::edge::has_digest;
use fed_core::ids::{DeviceId, Number, Revision};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::port::{EdgePort, FETCH_TIMEOUT};
use crate::service::auth::authenticate::now_unix;
use crate::service::edge::wire::Request;

const LEASE_S: u64 = 4;
const RENEW_EVERY: Duration = Duration::from_secs(1);
/// How long a SIP request is held for its device.
const HOLD: Duration = Duration::from_secs(4);
/// How long a name is not asked for again. Asterisk repeats each lookup several times for one call.
const REMEMBERED: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Lookup {
    /// The sender of a SIP request.
    Device(DeviceId),
    /// A dialled extension.
    Number(Number),
}

impl Lookup {
    /// `None` for everything else that Asterisk sends to a realtime backend.
    fn parse(action: &str, body: &[u8]) -> Option<Self> {
        let id = std::str::from_utf8(body).ok()?.strip_prefix("id=")?;
        match action {
            "/single" => DeviceId::new(id.split_once("%40")?.0).ok().map(Self::Device),
            // Asterisk looks for its special extensions during every call.
            "/number" if !["e", "h", "i", "t", "T"].contains(&id) => Number::new(id).ok().map(Self::Number),
            _ => None,
        }
    }
}

pub(super) struct Lookups {
    port: Arc<EdgePort>,
    client: AriClient,
    written: watch::Receiver<Option<Revision>>,
    /// When each recent lookup was answered by the leader, or timed out.
    recent: Mutex<HashMap<Lookup, Instant>>,
}

impl Lookups {
    pub(super) fn new(port: Arc<EdgePort>, client: AriClient, written: watch::Receiver<Option<Revision>>) -> Arc<Self> {
        Arc::new(Self {
            port,
            client,
            written,
            recent: Mutex::default(),
        })
    }

    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener) -> std::io::Result<()> {
        // Only Asterisk learns the path.
        let path = format!("/{:032x}/", rand::random::<u128>());
        let url = format!("http://{}{path}", listener.local_addr()?);
        let routes = axum::Router::new().route(&format!("{path}{{*rest}}"), axum::routing::post(answer));
        tokio::select! {
            ended = axum::serve(listener, routes.with_state(self.clone())).into_future() => ended,
            () = self.keep_lease(&url) => Ok(()),
        }
    }

    /// Runs while the bridge has a link, and so owns this Asterisk.
    async fn keep_lease(&self, url: &str) {
        let mut link = self.written.clone();
        while link.wait_for(Option::is_some).await.is_ok() {
            let renewed = async {
                // Asterisk logs each write.
                if self.client.get_global(URL_VARIABLE).await? != url {
                    self.client.set_global(URL_VARIABLE, url).await?;
                }
                self.client
                    .set_global(LEASE_VARIABLE, &(now_unix() + LEASE_S).to_string())
                    .await
            };
            if let Err(error) = renewed.await {
                tracing::debug!(%error, "failed to renew the lease for lookups");
            }
            self.recent.lock().retain(|_, at| at.elapsed() < REMEMBERED);
            // The renewal interval.
            sleep(RENEW_EVERY).await;
        }
    }

    async fn fetch(&self, lookup: &Lookup, request: Request) {
        if !self.is_recent(lookup) {
            if let Err(error) = self.port.request(request, FETCH_TIMEOUT).await {
                tracing::debug!(?lookup, %error, "lookup failed");
            }
            self.recent.lock().insert(lookup.clone(), Instant::now());
        }
    }

    fn is_recent(&self, lookup: &Lookup) -> bool {
        self.recent.lock().contains_key(lookup)
    }

    fn is_own(&self, id: &DeviceId) -> bool {
        matches!(self.port.local().view().device(id), Ok(Some(device)) if has_digest(&device.value))
    }

    /// Returns once Asterisk has the device, if it exists.
    async fn provision(&self, lookup: &Lookup, id: &DeviceId) {
        if !self.is_own(id) {
            self.fetch(lookup, Request::Adopt(id.clone())).await;
        }
        if self.is_recent(lookup) && self.is_own(id) {
            // The bridge signals the end of each write, and writes the endpoint last.
            let mut written = self.written.clone();
            while matches!(
                self.client.get_object(ObjectType::Endpoint, id.as_str()).await,
                Ok(None)
            ) && written.changed().await.is_ok()
            {}
        }
    }
}

async fn answer(State(lookups): State<Arc<Lookups>>, uri: Uri, body: Bytes) -> &'static str {
    match &Lookup::parse(uri.query().unwrap_or_default(), &body) {
        Some(lookup @ Lookup::Device(id)) => {
            if timeout(HOLD, lookups.provision(lookup, id)).await.is_err() {
                tracing::warn!(device = %id, "the device was not provisioned in time; its phone must retry");
            }
            ""
        }
        Some(lookup @ Lookup::Number(number)) => {
            if !lookups.port.knows(number.as_str()) {
                lookups.fetch(lookup, Request::Read(vec![number.to_string()])).await;
            }
            if lookups.port.knows(number.as_str()) { "1" } else { "" }
        }
        None => "",
    }
}

#[cfg(test)]
mod fuzz {
    use super::*;

    #[test]
    fn fuzzed_lookups_fetch_digests_only_for_a_name_with_a_domain() {
        let corpus = [b"id=alice%40pbx.example".to_vec()];
        crate::fuzzing::fuzz("edge lookup", &corpus, &["%40", "&", "id="], |body| {
            assert_eq!(Lookup::parse("/store", body), None);
            let Some(Lookup::Device(id)) = Lookup::parse("/single", body) else {
                return false;
            };
            assert!(body.starts_with(format!("id={id}%40").as_bytes()));
            true
        });
    }
}
