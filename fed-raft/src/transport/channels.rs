//! Connections to the other nodes: opened at first use, and closed when idle or when an address changes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fed_machine::ids::NodeId;
use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use super::confirmed::Confirmed;
use super::{Badge, LARGEST_MESSAGE};
use crate::base::metrics::Metrics;
use crate::platform::net;
use crate::protocol::proto::peer_client::PeerClient;
use crate::security::{Connector, NodeName, NotBelieved, Security, Trust};
use crate::storage::identity::Identity;

/// What a connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Lane {
    /// Log entries.
    Append,
    /// Heartbeats, votes, transfer of leadership.
    Control,
    /// Snapshots.
    Snapshot,
    /// Proposals, reads and keep-alives of clients, changes of members.
    Client,
}

/// How often a member's name is looked up ahead.
const LOOKED_UP_EVERY: Duration = Duration::from_secs(60);

/// An open connection costs both sides a ping per second.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Shorter than TCP's first SYN retransmission: a new attempt finds a healed link sooner.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(700);
/// For a connection that is not retried, and must survive a lost SYN.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// A peer's service as this node calls it.
pub(crate) type Client = PeerClient<Channel>;

/// Where a member is.
struct Place {
    address: String,
    /// When its name was last looked up ahead.
    looked_up: Instant,
}

/// Where a member is until the membership records a new address.
struct Found {
    address: String,
    recorded: String,
}

/// A connection, made when it is used.
struct Open {
    address: String,
    /// The CA of the certificate that this node presented; `None` if it had expired, so that renewal reconnects.
    authority: Option<[u8; 32]>,
    channel: Channel,
    used: Instant,
}

pub(crate) struct Channels {
    identity: Identity,
    security: Security,
    /// The node's runtime. A shared connection must not run on that of the caller who happens to open it.
    runtime: Handle,
    pub(super) metrics: Arc<Metrics>,
    pub(crate) confirmed: Confirmed,
    /// Ordered, so that a simulation closes connections in the same order each time.
    open: Mutex<BTreeMap<(u64, Lane), Open>>,
    /// The address that was last resolved for each member.
    book: Mutex<HashMap<u64, Place>>,
    /// Members that were found at another address than the recorded one.
    found: RwLock<HashMap<u64, Found>>,
}

impl Channels {
    pub(crate) fn new(identity: Identity, security: Security, metrics: Arc<Metrics>) -> Self {
        Self {
            identity,
            security,
            runtime: Handle::current(),
            metrics,
            confirmed: Confirmed::default(),
            open: Mutex::default(),
            book: Mutex::new(HashMap::new()),
            found: RwLock::default(),
        }
    }

    /// Takes note of where a member is, and of what its name means: two followers that never spoke must be able to elect one of
    /// them when the name service is gone together with the leader.
    pub(crate) fn learn(&self, node: u64, address: &str) {
        let mut book = self.book.lock();
        let known = book.get(&node).filter(|place| place.address == address);
        if known.is_some_and(|place| place.looked_up.elapsed() < LOOKED_UP_EVERY) {
            return;
        }
        net::look_ahead(address);
        let address = address.to_owned();
        let looked_up = Instant::now();
        book.insert(node, Place { address, looked_up });
    }

    /// Where `node` is dialled.
    pub(crate) fn address_of(&self, node: u64, recorded: &str) -> String {
        self.found
            .read()
            .get(&node)
            .map_or(recorded, |found| &found.address)
            .to_owned()
    }

    /// Dials `node` at `address` from now on.
    pub(crate) fn redirect(&self, node: u64, recorded: &str, address: &str) {
        let mut found = self.found.write();
        found.remove(&node);
        if address != recorded {
            found.insert(
                node,
                Found {
                    address: address.to_owned(),
                    recorded: recorded.to_owned(),
                },
            );
        }
    }

    /// Ends the redirections of members whose recorded address has changed, or that have left.
    pub(crate) fn retain_redirections(&self, is_recorded: impl Fn(u64, &str) -> bool) {
        self.found
            .write()
            .retain(|node, found| is_recorded(*node, &found.recorded));
    }

    /// A client for `node` at `address`. Connecting happens with the first call, again after a failure, and when this node has a certificate of another
    /// authority: the one before may soon be forgotten, with what it let in.
    pub(crate) fn client(&self, node: u64, address: &str, lane: Lane) -> Result<Client, Status> {
        let authority = match &self.security {
            Security::Tls(keyring) => {
                let current = keyring.current();
                current.authority().filter(|_| current.expires() > SystemTime::now())
            }
            Security::Plaintext => None,
        };
        let found = self.found.read().get(&node).map(|found| found.address.clone());
        let address = found.as_deref().unwrap_or(address);
        let mut open = self.open.lock();
        if let Some(open) = open.get_mut(&(node, lane))
            && open.address == address
            && open.authority == authority
        {
            open.used = Instant::now();
            return Ok(client(open.channel.clone()));
        }
        let connector = self.connector(node)?.with_timeout(CONNECT_TIMEOUT);
        let _runtime = self.runtime.enter();
        let channel = endpoint(address)?.connect_with_connector_lazy(connector);
        let new = Open {
            address: address.to_owned(),
            authority,
            channel: channel.clone(),
            used: Instant::now(),
        };
        open.insert((node, lane), new);
        Ok(client(channel))
    }

    /// A client for `node` at `address`, or with 0 for any member there, on a connection of its own.
    pub(crate) fn member_at(&self, node: u64, address: &str) -> Result<Client, Status> {
        let connector = self.connector(node)?.with_timeout(CONNECT_TIMEOUT);
        Ok(client(endpoint(address)?.connect_with_connector_lazy(connector)))
    }

    /// Closes unused connections once their requests have ended. A leader keeps those for entries, so that a write does
    /// not begin with handshakes.
    pub(crate) fn close_idle(&self, leads: bool) {
        let mut open = self.open.lock();
        open.retain(|(_, lane), open| leads && *lane == Lane::Append || open.used.elapsed() < IDLE_TIMEOUT);
    }

    /// With certificates the other side must prove to be that node; 0 is whoever of the cluster is there.
    fn connector(&self, node: u64) -> Result<Connector, Status> {
        let Security::Tls(keyring) = &self.security else {
            return Ok(Connector::plain());
        };
        let trust = match node {
            0 => Trust::cluster(keyring),
            node => {
                let cluster = self.identity.cluster;
                let node = NodeId(node);
                Trust::node(keyring, NodeName { cluster, node })
            }
        };
        Connector::tls(trust).map_err(|error| Status::internal(error.to_string()))
    }

    /// A request to `node` with this node's badge on it.
    pub(crate) fn request<T>(&self, node: u64, message: T) -> Request<T> {
        let mut request = Request::new(message);
        Badge::of(&self.identity, node).write(request.metadata_mut());
        request
    }
}

/// Whether there was not even a connection: nobody can have seen the request.
pub(crate) fn never_sent(status: &Status) -> bool {
    let source = std::error::Error::source(status);
    std::iter::successors(source, |error| error.source()).any(|error| error.is::<tonic::ConnectError>())
}

/// What a refusal says, or what is behind a connection that could not be made.
pub(crate) fn describe_failure(status: &Status) -> String {
    if let Some(not_believed) = NotBelieved::behind(status) {
        return not_believed.to_string();
    }
    let innermost = std::iter::successors(std::error::Error::source(status), |error| error.source()).last();
    innermost.map_or_else(|| status.message().to_owned(), ToString::to_string)
}

/// A client for whoever is at the address.
pub(crate) fn dial(address: &str, connector: Connector) -> Result<Client, Status> {
    let connector = connector.with_timeout(DIAL_TIMEOUT);
    Ok(client(endpoint(address)?.connect_with_connector_lazy(connector)))
}

fn client(channel: Channel) -> Client {
    PeerClient::new(channel)
        .max_decoding_message_size(LARGEST_MESSAGE)
        .max_encoding_message_size(LARGEST_MESSAGE)
}

fn endpoint(address: &str) -> Result<Endpoint, Status> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|e| Status::invalid_argument(format!("the address {address}: {e}")))?;
    Ok(endpoint
        .http2_keep_alive_interval(Duration::from_secs(1))
        .keep_alive_timeout(Duration::from_secs(2))
        .keep_alive_while_idle(true)
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(8 << 20))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use crate::protocol::proto;

    use super::*;

    #[tokio::test]
    async fn only_a_call_that_found_nobody_listening_was_certainly_not_sent() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        let breaks = std::thread::spawn(move || {
            // Taken and closed at once: the request may have been read.
            drop(listener.accept().expect("a connection"));
        });
        let mut client = dial(&address, Connector::plain()).expect("an address");
        let broken = client
            .propose(proto::ProposeRequest::default())
            .await
            .expect_err("nobody answers");
        assert!(!never_sent(&broken), "{broken:?}");
        breaks.join().expect("ended");
        let mut client = dial(&address, Connector::plain()).expect("an address");
        let refused = client
            .propose(proto::ProposeRequest::default())
            .await
            .expect_err("nobody answers");
        assert!(never_sent(&refused), "{refused:?}");
    }
}
