//! The connection to a node, and the reads and writes that several commands share.

pub mod access;
pub mod bans;
pub mod bearer;
pub mod device_options;
pub mod findings;
pub mod nodes;
pub mod pages;
pub mod reads;
pub mod ready;
pub mod records;
pub mod replicas;
pub mod sites;
pub mod sounds;
pub mod voicemail;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fed_client::LARGEST_REPLY as LARGEST_ANSWER;
use fed_node_base::address::Address;
use fed_node_base::{Exit, Failure, Outcome, codes, talk};
use fed_node_cluster::transport;
use fed_proto::client as pb;
use fed_proto::client::federation_client::FederationClient;
use fed_proto::client::operations_client::OperationsClient;
use fed_proto::client::records_client::RecordsClient;
use fed_raft::security::{Connector, NotBelieved};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::client::bearer::Bearer;

/// The calls of a node.
pub type Api = FederationClient<InterceptedService<Channel, Bearer>>;

/// A client of one node.
#[derive(Clone)]
pub struct Client {
    /// The calls.
    pub api: Api,
    /// The calls about how the nodes are.
    pub operations: OperationsClient<InterceptedService<Channel, Bearer>>,
    /// The calls for records of any kind.
    pub records: RecordsClient<InterceptedService<Channel, Bearer>>,
    channel: InterceptedService<Channel, Bearer>,
    /// The node asked.
    pub address: Address,
    /// The client library, on the same connection. It does not retry: scripts rely on the exit code of one attempt.
    pub library: fed_client::Client,
    /// Whether it has been said that answers are old.
    said_stale: Arc<AtomicBool>,
}

/// Longest wait for a connection.
pub(super) const CONNECT_WITHIN: Duration = Duration::from_secs(3);

/// What to say of somebody who is not whom the command line meant.
fn not_believed(address: &Address, NotBelieved { why, another }: &NotBelieved) -> String {
    let remedy = if *another {
        "; if you reach the right node under another name or through a tunnel, pass --server-name with a host from \
         its certificate"
    } else {
        ""
    };
    format!("cannot verify the node at {address}: {why}{remedy}")
}

impl Client {
    /// Connects, and shows what `bearer` has with every call.
    ///
    /// # Errors
    /// When nobody answers there, or it cannot prove that it is a node; the text says what to do.
    pub async fn connect(address: &Address, connector: Connector, bearer: Bearer) -> Outcome<Self> {
        let endpoint = fed_client::endpoint(&format!("http://{address}"))?;
        let channel = transport::connect(endpoint, connector).await.map_err(|error| {
            let why = std::iter::successors(std::error::Error::source(&error), |error| error.source())
                .last()
                .map_or_else(|| error.to_string(), ToString::to_string);
            match NotBelieved::behind(&error) {
                Some(why) => {
                    Failure::new(Exit::Unavailable, not_believed(address, why)).coded(codes::Code::NodeNotBelieved)
                }
                None => Failure::unreachable(address, why),
            }
        })?;
        let token = bearer.header().and_then(|header| header.strip_prefix("Bearer "));
        let library = fed_client::Client::new(vec![fed_client::Node::new(channel.clone(), token)?])?;
        let channel = InterceptedService::new(channel, bearer);
        Ok(Self {
            api: FederationClient::new(channel.clone()).max_decoding_message_size(LARGEST_ANSWER),
            operations: OperationsClient::new(channel.clone()).max_decoding_message_size(LARGEST_ANSWER),
            records: RecordsClient::new(channel.clone()).max_decoding_message_size(LARGEST_ANSWER),
            channel,
            address: address.clone(),
            library: library.retry_for(Duration::ZERO),
            said_stale: Arc::default(),
        })
    }

    /// The connection, for the generated client of any other service.
    #[doc(hidden)]
    #[must_use]
    pub fn channel(&self) -> InterceptedService<Channel, Bearer> {
        self.channel.clone()
    }

    /// A fresh answer to make a change from, or none: a change made from an old one could undo somebody else's.
    ///
    /// # Errors
    /// As the call; without a quorum the words are those of the change, which is what was asked for.
    pub async fn read_to_change<T, F>(&self, call: impl FnOnce(Api) -> F) -> Outcome<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        match call(self.api.clone()).await {
            Ok(answer) => Ok(answer.into_inner()),
            // A broken connection has its own words.
            Err(status) if status.code() == Code::Unavailable && std::error::Error::source(&status).is_none() => {
                let text = format!(
                    "no quorum at {}, nothing was changed; is a majority of the nodes up and reachable?",
                    self.address
                );
                Err(Failure::new(Exit::Unavailable, text).coded(codes::Code::NoLeader))
            }
            Err(status) => Err(Failure::of_read(status)),
        }
    }

    /// A fresh answer, or where there is no quorum what this node has, with a word on stderr.
    ///
    /// # Errors
    /// As the call.
    pub async fn read<T, F>(&self, call: impl Fn(Api, i32) -> F) -> Outcome<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        // A command that asks several times waits for a majority once.
        let fresh = if self.said_stale.load(Ordering::Relaxed) {
            Err(Status::unavailable("there was no quorum a moment ago"))
        } else {
            call(self.api.clone(), pb::Consistency::Linearizable as i32).await
        };
        match fresh {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) if status.code() == Code::Unavailable => {
                let answer = call(self.api.clone(), pb::Consistency::Local as i32).await;
                // "Does not exist" can be out of date too.
                let from_replica = answer
                    .as_ref()
                    .err()
                    .is_none_or(|status| status.code() == Code::NotFound);
                // A command that asks several times says it once.
                if from_replica && !self.said_stale.swap(true, Ordering::Relaxed) {
                    talk!("stale: no quorum at {}; showing its local replica", self.address);
                }
                answer.map(Response::into_inner).map_err(Failure::of_read)
            }
            Err(status) => Err(Failure::of_read(status)),
        }
    }
}
