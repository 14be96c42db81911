//! The typed ARI client: REST calls over one connection pool, events over a WebSocket that reconnects.
//!
//! Guarantees: a few calls at once, whoever makes them; every call has a deadline; every error names the object and a remedy; fields and events
//! that this code does not know are ignored, so newer Asterisks stay usable.

mod accounts;
mod capabilities;
mod channels;
mod classic;
mod config;
mod contacts;
mod endpoints;
mod error;
mod event;
mod http;
mod link;
mod listening;
mod objects;
mod originate;
mod paced;
mod patience;
mod realtime;
mod recordings;
mod registrations;
mod shadows;
mod system;
mod turn;
mod version;

use std::sync::Arc;

use accounts::Guard;

pub use capabilities::{Capabilities, Feature};
pub use channels::{Channel, Dialplan, HangupReason, LegState, Party};
pub use config::{AriConfig, PasswordNow, Timeouts};
pub use contacts::{Contact, Ended, Listing, contact_id};
pub(crate) use contacts::{alias, harmless, has_run_out};
pub use endpoints::{Endpoint, EndpointState};
pub use error::AriError;
pub(crate) use event::PROBE_EVENT;
pub use event::{AriEvent, ContactStatus};
pub(crate) use http::encode;
pub use link::{EventStream, Link};
pub(crate) use objects::MEMORY_ONLY;
pub use objects::{Fields, ObjectType};
use parking_lot::Mutex;
pub(crate) use patience::patiently;
pub(crate) use realtime::{ENDPOINT_EVENT, Listener};
pub use system::{AsteriskInfo, MODULES_NEEDED, Module};
use tokio::sync::Semaphore;
use tower::util::AndThenLayer;
pub(crate) use turn::{ContactOwner, Turn};
pub use version::{AsteriskVersion, InvalidVersion};

/// A handle on one Asterisk; clones share the connection pool.
#[derive(Clone)]
pub struct AriClient {
    classic: Option<Arc<crate::classic::Classic>>,
    inner: Arc<Inner>,
    realtime: Option<Arc<realtime::Realtime>>,
}

/// An object that a feature declares: its type, its name, and what Asterisk returned after accepting it.
pub(crate) type Declared = (ObjectType, String, Option<Fields>);

struct Inner {
    config: AriConfig,
    /// The password in use.
    password: Mutex<String>,
    http: reqwest::Client,
    /// Also built into `http`; the event socket asks it itself.
    guard: Option<Guard>,
    places: Semaphore,
    call_places: Semaphore,
    scratch: tokio::sync::Mutex<()>,
    shadows: shadows::Shadows,
    unverified: shadows::Unverified,
    /// By the feature that declares them.
    declared: Mutex<std::collections::BTreeMap<&'static str, Vec<Declared>>>,
    contact_owner: Mutex<Option<std::sync::Weak<dyn ContactOwner>>>,
}

/// REST calls about objects at the same time; further ones wait. Asterisk has a queue of ten for new connections (`main/tcptls.c`), a thread for each, and
/// turns away whoever comes when it has a hundred sessions, whoever's they are.
const AT_ONCE: usize = 8;

/// And about calls that are being made, beside these.
const CALLS_AT_ONCE: usize = 4;

/// What a long list of calls may have in flight.
pub(crate) const IN_BULK: usize = 6;

impl AriClient {
    /// A client for this Asterisk. Nothing is connected yet.
    ///
    /// # Errors
    /// [`AriError::Malformed`] where the base address is not an `http://` address.
    pub fn new(config: AriConfig) -> Result<Self, AriError> {
        let malformed = |why: String| AriError::Malformed {
            object: format!("the ARI address {:?}", config.base_url),
            why,
        };
        let url = reqwest::Url::parse(config.root()).map_err(|e| malformed(e.to_string()))?;
        if url.scheme() != "http" || url.host_str().is_none() {
            return Err(malformed(
                "expected http://HOST:PORT (ARI belongs on loopback)".to_owned(),
            ));
        }
        let guard = config.accounts.clone().map(|accounts| Guard::new(&url, accounts));
        let asked = guard.clone();
        let http = reqwest::Client::builder()
            .connect_timeout(config.timeouts.connect)
            .timeout(config.timeouts.request)
            // Asterisk closes an idle connection after 15 s: close it before, not while a call is on its way.
            .pool_idle_timeout(std::time::Duration::from_secs(10))
            .pool_max_idle_per_host(AT_ONCE + CALLS_AT_ONCE)
            .tcp_nodelay(true)
            .no_proxy()
            .connector_layer(AndThenLayer::new(move |connection| {
                let asked = asked.clone();
                async move { check(asked).await.map(|()| connection) }
            }))
            .build()
            .map_err(|e| malformed(e.to_string()))?;
        Ok(Self {
            classic: None,
            realtime: None,
            inner: Arc::new(Inner {
                scratch: tokio::sync::Mutex::default(),
                shadows: Mutex::default(),
                declared: Mutex::default(),
                contact_owner: Mutex::default(),
                password: Mutex::new(config.password.clone()),
                config,
                http,
                guard,
                places: Semaphore::new(AT_ONCE),
                unverified: Mutex::default(),
                call_places: Semaphore::new(CALLS_AT_ONCE),
            }),
        })
    }

    /// The configuration this client was made with.
    pub fn config(&self) -> &AriConfig {
        &self.inner.config
    }

    /// Reserves the scratch objects on which options are probed.
    pub(crate) async fn reserve_scratch(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.inner.scratch.lock().await
    }

    /// Checks that another port of Asterisk is held by an account that may serve ARI.
    pub(crate) async fn check_port_owner(
        &self,
        address: std::net::SocketAddr,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let url = reqwest::Url::parse(&format!("tcp://{address}"))?;
        check(
            self.config()
                .accounts
                .clone()
                .map(|accounts| Guard::new(&url, accounts)),
        )
        .await
    }

    /// The password in use.
    pub(crate) fn password(&self) -> String {
        self.inner.password.lock().clone()
    }

    /// The password to go on with after this one was refused; `None` where there is no other.
    fn password_instead_of(&self, refused: &str) -> Option<String> {
        let now = self.inner.config.password_now.as_ref();
        let mut password = self.inner.password.lock();
        // Another call may have asked meanwhile.
        if *password == refused {
            *password = now.and_then(|now| now()).filter(|now| now != refused)?;
            tracing::info!(user = self.inner.config.username, "the ARI password was changed");
        }
        Some(password.clone())
    }
}

/// Whether whoever has the port may be spoken to.
async fn check(guard: Option<Guard>) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    match guard {
        Some(guard) => guard.check().await,
        None => Ok(()),
    }
}

impl std::fmt::Debug for AriClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("AriClient").field(&self.inner.config).finish()
    }
}
