//! How openraft reaches the other nodes.

use std::future::Future;
use std::sync::{Arc, Weak};

use futures::future::{BoxFuture, TryFutureExt};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption, RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use tokio_util::sync::CancellationToken;

use super::append::{self, unreachable};
use super::channels::{Channels, Client, Lane};
use super::{Report, commits, send};
use crate::protocol::wire;
use crate::protocol::{Peer, TypeConfig, Vote};
use crate::storage::state::{History, SnapshotDir, Verdict};

/// Makes connections for openraft.
#[derive(Clone)]
pub(crate) struct Network {
    channels: Arc<Channels>,
    history: Weak<History>,
    stop: CancellationToken,
}

impl Network {
    pub(crate) fn new(channels: Arc<Channels>, history: Weak<History>, stop: CancellationToken) -> Self {
        Self {
            channels,
            history,
            stop,
        }
    }

    fn peer(&self, target: u64, node: &Peer, lane: Lane) -> PeerNetwork {
        PeerNetwork {
            channels: self.channels.clone(),
            history: self.history.clone(),
            stop: self.stop.clone(),
            target,
            address: node.address.clone(),
            lane,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, node: &Peer) -> PeerNetwork {
        self.peer(target, node, Lane::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Peer) -> PeerNetwork {
        self.peer(target, node, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Peer) -> PeerNetwork {
        self.peer(target, node, Lane::Snapshot)
    }
}

/// One node, over one lane. Votes and transfers go over the control lane whatever it is for.
pub(crate) struct PeerNetwork {
    channels: Arc<Channels>,
    history: Weak<History>,
    stop: CancellationToken,
    target: u64,
    address: String,
    lane: Lane,
}

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

impl PeerNetwork {
    fn client(&self, lane: Lane) -> RpcResult<Client> {
        self.channels
            .client(self.target, &self.address, lane)
            .map_err(|status| unreachable(&status))
    }

    /// openraft does not cancel a request that exceeds its timeout.
    async fn within<T>(&self, option: &RPCOption, call: impl Future<Output = RpcResult<T>>) -> RpcResult<T> {
        let late = |_| Unreachable::from_string(format!("node {} did not answer in time", self.target));
        tokio::time::timeout(option.hard_ttl(), call).await.map_err(late)?
    }

    async fn unary<T>(
        &self,
        option: &RPCOption,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> RpcResult<tonic::Response<T>> {
        self.within(option, call.map_err(|status| unreachable(&status))).await
    }

    async fn ask_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        pre_vote: bool,
        option: &RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let mut client = self.client(Lane::Control)?;
        let message = wire::to_vote_request(&request, pre_vote);
        let mut request = self.channels.request(self.target, message);
        if let Some(history) = self.history.upgrade() {
            Report::ask(&history, request.metadata_mut());
        }
        let (metadata, reply, _) = self.unary(option, client.vote(request)).await?.into_parts();
        // A diverged node may have the longer log. It must not win with the votes of those that it differs from.
        let compared = self
            .history
            .upgrade()
            .and_then(|history| Report::conclude(&history, &metadata));
        if compared.is_some_and(|found| found.verdict == Verdict::OtherHistory) {
            return Err(Unreachable::from_string(format!("node {} has another history", self.target)).into());
        }
        wire::from_vote_reply(reply).map_err(|e| Unreachable::new(&e).into())
    }
}

impl NetBackoff<TypeConfig> for PeerNetwork {
    /// As the configuration of openraft says.
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetStreamAppend<TypeConfig> for PeerNetwork {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let sent = self.channels.metrics.write_messages.clone();
        let input = match self.lane {
            Lane::Append => Box::pin(commits::piggyback(input, sent)).left_stream(),
            _ => input.right_stream(),
        };
        Box::pin(async move {
            let client = self.client(self.lane)?;
            let opening = append::stream(self.channels.clone(), client, self.target, input);
            if self.lane == Lane::Control {
                // A heartbeat. The next one is not sent until this one has ended.
                let answer = async {
                    let mut answers = opening.await?;
                    Ok((answers.next().await.transpose()?, answers))
                };
                // Dropping the rest before the trailers have arrived would reset the stream.
                let (first, rest) = self.within(&option, answer).await?;
                return Ok(stream::iter(first.map(Ok))
                    .chain(rest.take_until(self.stop.cancelled()))
                    .boxed());
            }
            // openraft reads a closed stream to its end. A silent peer must not keep the log open after a shutdown.
            let opened = self.stop.run_until_cancelled(opening).await;
            let answers = opened.ok_or_else(|| Unreachable::from_string("this node is stopping"))??;
            Ok(answers.take_until(self.stop.cancelled()).boxed())
        })
    }
}

impl NetVote<TypeConfig> for PeerNetwork {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.ask_vote(request, false, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.ask_vote(request, true, &option).await
    }
}

impl NetSnapshot<TypeConfig> for PeerNetwork {
    type SnapshotData = Arc<SnapshotDir>;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::type_config::alias::SnapshotOf<TypeConfig, Arc<SnapshotDir>>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let client = self.client(Lane::Snapshot)?;
        let sending = send::snapshot(self.channels.clone(), client, self.target, vote, snapshot.snapshot);
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = sending => sent,
        }
    }
}

impl NetTransferLeader<TypeConfig> for PeerNetwork {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        let mut client = self.client(Lane::Control)?;
        let message = self.channels.request(self.target, wire::to_transfer(&request));
        let reply = self.unary(&option, client.transfer_leader(message)).await?;
        wire::from_transfer_reply(reply.into_inner(), &request).map_err(|e| Unreachable::new(&e).into())
    }
}

#[cfg(all(test, not(feature = "simulation")))]
mod tests {
    use std::net::TcpListener;
    use std::time::Duration;

    use super::*;
    use crate::base::metrics::Metrics;
    use crate::security::ClusterId;
    use crate::security::Security;
    use crate::storage::identity::Identity;

    fn network() -> Network {
        let identity = Identity {
            cluster: ClusterId(7),
            node: fed_machine::ids::NodeId(1),
            incarnation: 5,
            founder: true,
            seeds: Vec::new(),
        };
        let channels = Channels::new(identity, Security::Plaintext, Arc::new(Metrics::new()));
        Network::new(Arc::new(channels), Weak::new(), CancellationToken::new())
    }

    /// Accepts connections and never answers.
    fn silent_peer() -> (TcpListener, Peer) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        (
            listener,
            Peer {
                address,
                incarnation: 6,
            },
        )
    }

    async fn append_error(mut client: PeerNetwork) -> String {
        let option = RPCOption::new(Duration::from_millis(50));
        let failed = client.stream_append(stream::pending(), option).await.err();
        failed.expect("no reply").to_string()
    }

    #[tokio::test]
    async fn a_heartbeat_to_a_silent_peer_ends_at_its_own_timeout() {
        let (_listener, peer) = silent_peer();
        let error = append_error(network().new_heartbeat_client(2, &peer).await).await;
        assert!(error.contains("did not answer in time"), "{error}");
    }

    #[tokio::test]
    async fn replication_to_a_silent_peer_ends_when_the_node_stops() {
        let ((_listener, peer), mut network) = (silent_peer(), network());
        let client = network.new_client(2, &peer).await;
        let (error, ()) = tokio::join!(append_error(client), async { network.stop.cancel() });
        assert!(error.contains("is stopping"), "{error}");
    }

    /// Entries that fill a connection must not hold up heartbeats, nor a snapshot entries.
    #[tokio::test]
    async fn entries_heartbeats_and_snapshots_each_have_a_connection_of_their_own() {
        let ((_listener, peer), mut network) = (silent_peer(), network());
        let append = network.new_client(2, &peer).await;
        let heartbeat = network.new_heartbeat_client(2, &peer).await;
        let snapshot = network.new_snapshot_client(2, &peer).await;
        assert_eq!(
            [append.lane, heartbeat.lane, snapshot.lane],
            [Lane::Append, Lane::Control, Lane::Snapshot]
        );
    }
}
