//! The handle that an embedding program holds.

mod service;
mod start;
pub(crate) mod status;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fed_core::ids::{NodeId, Revision, SessionId};
use fed_core::machine::{Machine, Request};

use crate::base::config::Config;
use crate::base::error::{BackupError, KeepAliveError, MembersError, ProposeError, ReadError, StartError};
use crate::base::lifecycle::Life;
use crate::client::ask::{Answerer, AskError, Relay};
use crate::client::read::Consistency;
use crate::consensus::members::Member;
use crate::membership::audit::Scribe;
use crate::membership::join;
use crate::membership::join::Application;
use crate::membership::join_policy::Doorkeeper;
use crate::membership::order::{MembersChange, MembersOrder};
use crate::membership::{Asked, Change, Order};
use crate::protocol::batch::Proposed;
use crate::storage::backup::Backup;
use crate::storage::identity::Identity;
use crate::storage::state::Snapshot;
use crate::storage::watch::Watch;
use start::Parts;
use status::Status;

/// One node of a cluster, running. Clones are the same node.
///
/// The node ends with the last handle, but not gracefully: its leadership is not handed over, and its folder is free some moments later. What was
/// given to it, such as a [`Doorkeeper`], may hold one as well, and keeps it running. Call [`Cluster::shutdown`] instead.
pub struct Cluster<M: Machine> {
    node: Arc<Parts<M>>,
    /// The node's own tasks hold the node, and not this.
    held: Arc<Held>,
}

/// Ends the node when nobody has a handle any more.
struct Held(Life);

impl Drop for Held {
    fn drop(&mut self) {
        self.0.end("all its handles were dropped");
    }
}

impl<M: Machine> Clone for Cluster<M> {
    fn clone(&self) -> Self {
        Self {
            node: self.node.clone(),
            held: self.held.clone(),
        }
    }
}

impl<M: Machine> std::fmt::Debug for Cluster<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster")
            .field("identity", &self.node.engine.identity)
            .field("address", &self.node.bound)
            .finish_non_exhaustive()
    }
}

impl<M: Machine> Cluster<M> {
    /// Makes the folder of a new cluster with one node in it. [`Cluster::start`] brings it up.
    ///
    /// # Errors
    /// [`StartError::Occupied`] when the folder holds a node already; others as they say.
    pub fn init(config: &Config) -> Result<Identity, StartError> {
        join::found(config)
    }

    /// Gets an id from the cluster that a node at `seed` (`host:port`) belongs to, and makes the folder for it.
    /// [`Cluster::start`] brings it up; the node then asks to be let in by itself, catches up as a learner, and is
    /// promoted while the cluster wants more voters.
    ///
    /// An id is used once: a join that was interrupted after this leaves an id that is never used.
    ///
    /// # Errors
    /// [`StartError::Join`] when the cluster did not answer or refused; [`StartError::Occupied`] when the folder
    /// holds a node already.
    pub async fn join(config: &Config, seed: &str) -> Result<Identity, StartError> {
        join::join(config, seed).await
    }

    /// As [`Cluster::join`], over a connection that is protected as the application says, with something to convince the
    /// [`Doorkeeper`](crate::Doorkeeper) there. `keep` gets what that gives a node that is let in, and puts it away before the
    /// folder is made: what it fails with ends the join.
    ///
    /// # Errors
    /// As [`Cluster::join`].
    pub async fn apply(
        config: &Config,
        application: Application,
        keep: impl FnOnce(&Identity, bytes::Bytes) -> Result<(), String>,
    ) -> Result<Identity, StartError> {
        join::apply(config, application, keep).await
    }

    /// Gets a unique id and the [`Doorkeeper`]'s reply for a node at `address` that will not become a member.
    ///
    /// # Errors
    /// [`StartError::Join`] when the cluster did not answer or refused.
    pub async fn enroll(application: Application, address: &str) -> Result<(Identity, bytes::Bytes), StartError> {
        join::enroll(&application, address).await
    }

    /// Starts the node whose folder it is: recovers, serves its peers, and returns when local reads work. It may be
    /// a while until there is a leader; every other call waits for one within its time.
    ///
    /// # Errors
    /// [`StartError`], naming what is wrong with the folder or the address, and the remedy.
    pub async fn start(config: Config, machine: M) -> Result<Self, StartError> {
        let node = start::start(config, machine).await?;
        let held = Arc::new(Held(node.engine.life.clone()));
        Ok(Self { node, held })
    }

    /// This node's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.node.engine.id()
    }

    /// Whose folder this is.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.node.engine.identity
    }

    /// The address on which peers are served, with the port really bound.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.node.bound
    }

    /// Proposes a command at any node and waits until it is applied here or at the leader: a majority has it on
    /// disk, and every later linearizable read anywhere sees it.
    ///
    /// Sent again by itself, under one name, for as long as
    /// [`propose_timeout`](crate::Config::propose_timeout), so that it has one effect.
    ///
    /// # Errors
    /// [`ProposeError::OutcomeUnknown`] is the only one after which the command may have been applied.
    pub async fn propose(&self, command: M::Command) -> Result<Proposed<M::Reply>, ProposeError> {
        let within = self.node.engine.config.propose_timeout;
        self.node.proposer.propose(command, within).await
    }

    /// Proposes commands in order, together in as few log entries as possible. They are not one transaction.
    ///
    /// # Errors
    /// As [`Cluster::propose`]; the first commands may then have been applied and the rest not.
    pub async fn propose_many(&self, commands: Vec<M::Command>) -> Result<Vec<Proposed<M::Reply>>, ProposeError> {
        let within = self.node.engine.config.propose_timeout;
        self.node.proposer.propose_many(commands, within).await
    }

    /// Proposes a request that the caller named, trying for as long as `within`. The same name again, here or at
    /// another node, has no second effect and gets the first reply
    /// ([`Proposed::duplicate`]).
    ///
    /// The cluster remembers the last 4,096 sequence numbers of a client: a name older than that is not applied and gets
    /// [`Machine::forgotten`]. It remembers 10,000 clients, and forgets the one that it saw first, wholly: a retry in its name would be
    /// applied again. So keep one [`ClientId`](fed_core::ids::ClientId) for a process, not for a request or a connection.
    ///
    /// # Errors
    /// As [`Cluster::propose`].
    pub async fn propose_request(
        &self,
        request: Request<M::Command>,
        within: Duration,
    ) -> Result<Proposed<M::Reply>, ProposeError> {
        self.node.proposer.propose_request(request, within).await
    }

    /// Asks the program around another member, waiting at most as long as `within`. The question goes over the members' own
    /// connections; what it means is the programs' affair.
    ///
    /// # Errors
    /// [`AskError`].
    pub async fn ask(&self, node: NodeId, question: bytes::Bytes, within: Duration) -> Result<bytes::Bytes, AskError> {
        self.node.requests.ask(node, question, within).await
    }

    /// Has the questions of other members' programs answered from now on. The first answerer stays.
    pub fn answer_with(&self, answerer: Answerer) {
        // Only the first one is kept.
        drop(self.node.requests.answerer.set(answerer));
    }

    /// Passes this the [questions](Self::ask) of disconnected learners whose certificates expired within the last 90
    /// days. It should answer only requests for a new certificate. Without it they are refused. The first one stays.
    pub fn renew_with(&self, renewer: Answerer) {
        self.node.requests.renewer.get_or_init(|| renewer);
    }

    /// Passes this the [questions](Self::ask) for nodes that are not members. The first one stays.
    pub fn relay_with(&self, relay: Relay) {
        self.node.requests.relay.get_or_init(|| relay);
    }

    /// The leader, while this node is in contact with a majority. Cheaper than [`Cluster::status`].
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let (id, _) = self.node.engine.leader_member()?;
        (!self.node.engine.is_cut_off()).then_some(NodeId(id))
    }

    /// Has this decide who may join, while this node leads. The first one stays. Without one everybody may where connections
    /// are not protected, and nobody where they are.
    pub fn admit_with(&self, doorkeeper: Arc<dyn Doorkeeper>) {
        // Only the first one is kept.
        drop(self.node.members.doorkeeper.set(doorkeeper));
    }

    /// Has this write down every change of the members and of who leads them, before it is made, while this node leads. The first one stays.
    pub fn write_with(&self, scribe: Arc<dyn Scribe>) {
        // Only the first one is kept.
        drop(self.node.members.scribe.set(scribe));
    }

    /// Spreads the voters over the zones that this function reports, while this node leads. The first function stays.
    pub fn spread_over(&self, zone_of: crate::membership::placement::ZoneOf) {
        self.node.members.zone_of.get_or_init(|| zone_of);
    }

    /// Whether a node was removed from the cluster, as far as this one knows.
    #[must_use]
    pub fn was_removed(&self, node: NodeId) -> bool {
        self.node.engine.state.is_retired(node.0)
    }

    /// The state, as recent as asked for, waiting for it at most as long as `within`.
    ///
    /// # Errors
    /// [`ReadError::NoQuorum`] when no majority confirmed a linearizable read in time; [`ReadError::CatchingUp`] when one did and this node did
    /// not get so far; [`ReadError::Behind`] when
    /// the revision was not reached in time.
    pub async fn read(&self, consistency: Consistency, within: Duration) -> Result<Snapshot, ReadError> {
        self.node.reads.read(consistency, within).await
    }

    /// The revision of the state as this node has it now: that of [`Cluster::local`], for less.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.node.engine.state.revision()
    }

    /// The state as this node has it now; never waits.
    #[must_use]
    pub fn local(&self) -> Snapshot {
        self.node.reads.local()
    }

    /// The local state, once it has applied every commit that the leader has announced here. Sends no request, so it
    /// is not linearizable: it lacks commits whose announcement is still on its way.
    ///
    /// # Errors
    /// [`ReadError::NoQuorum`] if no commit was announced since the start; [`ReadError::CatchingUp`] after `within`.
    pub async fn caught_up(&self, within: Duration) -> Result<Snapshot, ReadError> {
        self.node.reads.caught_up(within).await
    }

    /// The shortest of the last eight round trips to another member; `None` until it has answered.
    #[must_use]
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.node.engine.distances.round_trip(node.0)
    }

    /// The round trip to the nearest majority, which a linearizable read takes at least; `None` while none answers.
    #[must_use]
    pub fn majority_round_trip(&self) -> Option<Duration> {
        self.node.engine.distances.majority()
    }

    /// What to add to a LAN timeout for a request to this member: three round trips, or zero on a LAN.
    #[must_use]
    pub fn margin(&self, node: NodeId) -> Duration {
        self.node.engine.distances.margin(node.0)
    }

    /// Writes the state as this node has it now into `folder`, which must not be there yet while the one above it is; on the
    /// file system of the data folder it takes next to no space at first. Nobody waits for it. What is in the folder is on the
    /// disk when it returns.
    ///
    /// To have everything that was acknowledged before, wait for a linearizable read first.
    ///
    /// # Errors
    /// [`BackupError`]; what is in the folder then is no backup.
    pub async fn backup(&self, folder: &std::path::Path) -> Result<Backup, BackupError> {
        let engine = &self.node.engine;
        if engine.life.is_closing() {
            return Err(BackupError::Stopped(engine.life.reason()));
        }
        crate::storage::backup::create(engine.state.clone(), folder).await
    }

    /// What happens after a revision, in order, without gaps or repeats. Watch from the revision of a snapshot to
    /// keep a copy of what it holds up to date; resume from [`Watch::position`], at this node or another.
    ///
    /// Each node keeps what happened in memory, by number and bytes ([`Config::watch_events`], [`Config::watch_bytes`]), and from its own start on: from
    /// an earlier revision the answer is [`WatchItem::Compacted`](crate::WatchItem::Compacted), and another node may still have it.
    #[must_use]
    pub fn watch(&self, after: Revision) -> Watch<M::Event> {
        Watch::new(self.node.engine.state.hub.clone(), after)
    }

    /// Tells the leader that the session is alive. Call it a few times per ttl, which is the answer.
    ///
    /// # Errors
    /// [`KeepAliveError::Ended`] when it has ended; [`KeepAliveError::NoLeader`] when that is not known.
    pub async fn keep_alive(&self, session: SessionId) -> Result<Duration, KeepAliveError> {
        self.node.sessions.keep_alive(session).await
    }

    /// Makes a learner a voter.
    ///
    /// # Errors
    /// [`MembersError`].
    pub async fn promote(&self, node: NodeId) -> Result<(), MembersError> {
        self.change(Change::Promote(node.0)).await
    }

    /// Removes a member, the leader too. Its id is never used again, its calls are refused from then on.
    ///
    /// # Errors
    /// [`MembersError::Refused`] when the rest would have no majority up, or it is no member.
    pub async fn remove(&self, node: NodeId) -> Result<(), MembersError> {
        self.change(Change::Remove(node.0)).await
    }

    /// Removes a member although the rest has no majority up: from then on nothing is acknowledged until dead members
    /// come back, or [`recover`](crate::recover) gives them up.
    ///
    /// # Errors
    /// [`MembersError`]; [`MembersError::OutcomeUnknown`] is to be expected, as no majority is left to confirm it.
    pub async fn remove_losing_quorum(&self, node: NodeId) -> Result<(), MembersError> {
        self.change(Change::RemoveLosingQuorum(node.0)).await
    }

    /// Makes a voter the leader.
    ///
    /// # Errors
    /// [`MembersError::Refused`] when it is no voter or does not answer.
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), MembersError> {
        self.change(Change::TransferTo(to.0)).await
    }

    async fn change(&self, change: Change) -> Result<(), MembersError> {
        self.node
            .members
            .change_members(Order::by(self.id(), change))
            .await
            .map(drop)
    }

    /// Makes a change of the members or of their leader as it was ordered: compared and done in one step at the leader. The log entry that names
    /// the members then ([`Status::members_index`]).
    ///
    /// # Errors
    /// [`MembersError::Refused`] also when the members are no longer those that the order was for.
    pub async fn change_members(&self, order: MembersOrder) -> Result<u64, MembersError> {
        let change = match order.change {
            MembersChange::Promote(node) => Change::Promote(node.0),
            MembersChange::Remove(node) => Change::Remove(node.0),
            MembersChange::RemoveLosingQuorum(node) => Change::RemoveLosingQuorum(node.0),
            MembersChange::TransferLeadership(to) => Change::TransferTo(to.0),
        };
        let asked = Asked {
            by: self.id().0,
            for_whom: order.for_whom,
            if_members_at: order.if_members_at,
        };
        self.node.members.change_members(Order { change, asked }).await
    }

    /// Everybody, as far as this node knows, by id.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.node.engine.members()
    }

    /// Log entries that each member lacks, asked of the leader when that is another node. Members that the leader has
    /// not heard from are left out; empty when no leader answers `within`.
    pub async fn lags(&self, within: Duration) -> BTreeMap<NodeId, u64> {
        self.node.members.lags(within).await
    }

    /// Whether [`remove`](Self::remove) would leave a majority that is up, as the leader hears it now; it is asked for at most `within`. Changes
    /// nothing: for a program that clears up what a node has before it removes it. Where nobody leads, the removal itself says so.
    ///
    /// # Errors
    /// [`MembersError::Refused`], in the words of the removal.
    pub async fn check_removal(&self, node: NodeId, within: Duration) -> Result<(), MembersError> {
        self.node.members.check_removal(node.0, within).await
    }

    /// The members that answer the leader, itself among them, asked of the leader when that is another node; empty when no
    /// leader answers `within`.
    pub async fn answering(&self, within: Duration) -> BTreeSet<NodeId> {
        self.node.members.answering(within).await
    }

    /// This node's view of itself and the cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        self.node.status()
    }

    /// The feature level that all members have agreed on: commands of a higher one are refused. It never falls. One look into memory, unlike
    /// [`Cluster::status`].
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        self.node.engine.state.feature_level()
    }

    /// What this node measured of itself, in the OpenMetrics text format that Prometheus reads, without the
    /// `# EOF` that ends a page: a program appends its own metrics and ends the page. Every name begins with
    /// `fed_raft_`; DESIGN.md lists them.
    #[must_use]
    pub fn metrics(&self) -> String {
        self.node
            .engine
            .metrics
            .render(|gauges| self.node.update_gauges(gauges))
    }

    /// Whether this node works at all: its consensus task takes its turn and its state can be read, both within that time. Without
    /// a quorum, or behind the others, a node responds all the same: this is for a watchdog, which can do nothing but restart it.
    pub async fn responds(&self, within: Duration) -> bool {
        let node = self.node.clone();
        let state = tokio::task::spawn_blocking(move || node.status());
        let both = async { self.node.engine.raft.with_raft_state(|_| ()).await.is_ok() && state.await.is_ok() };
        tokio::time::timeout(within, both).await.unwrap_or(false)
    }

    /// Returns once [`Status::leader`] is another one than `known`, which may be at once, and at the latest after `at_most`.
    pub async fn leader_other_than(&self, known: Option<NodeId>, at_most: Duration) {
        self.node.engine.leader_other_than(known, at_most).await;
    }

    /// Returns when this node stops, with the reason: [`Cluster::shutdown`], a failure, or that it was removed from the cluster. One that was
    /// down at that time, or cut off, hears of it within seconds once it reaches a member.
    pub async fn stopped(&self) -> String {
        self.node.engine.life.stop.cancelled().await;
        self.node.engine.life.reason()
    }

    /// Stops the node: no more proposals, leadership handed over, watches ended with their revision, everything
    /// on disk, unless the disk does not answer in time: that is not waited for, and nothing that was acknowledged waits for it. Takes at most 5 s. The folder
    /// is free when the last handle, snapshot and watch are dropped. (A process ends only when the system lets go of a sync that is under way.)
    pub async fn shutdown(&self) {
        self.node.engine.shutdown().await;
    }

    /// The configured [`propose_timeout`](crate::Config::propose_timeout), for callers that queue proposals.
    #[must_use]
    pub fn propose_timeout(&self) -> Duration {
        self.node.engine.config.propose_timeout
    }
}
