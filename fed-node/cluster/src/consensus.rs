//! Starts Raft on threads of its own, and instantiates the frequent calls of [`Cluster`].
//!
//! A burst of registrations makes thousands of bridge tasks runnable at once. On a shared runtime, each step of a
//! heartbeat or probe waits behind all of them, so that load looks like a lost or distant leader.
//!
//! At `opt-level = 1` rustc shares generic instances with dependent crates, so direct calls of the same methods in
//! fed-node also run the optimised code.

use std::panic::resume_unwind;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use fed_core::command::{Command, Reply};
use fed_core::map::FederationMap;
use fed_raft::{
    AskError, Cluster, Config, Consistency, Hooks, KeepAliveError, NodeId, ProposeError, Proposed, ReadError,
    SessionId, Snapshot, StartError,
};
use futures::future::BoxFuture;
use tokio::runtime::{Builder, Runtime};

type Member = Cluster<FederationMap>;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let runtime = Builder::new_multi_thread().thread_name("fed-raft").enable_all().build();
    runtime.expect("the process has started one runtime already")
});

/// [`Cluster::start_with`], with the member's tasks and its peer listener on the consensus runtime.
pub fn start(config: Config, hooks: fn(&Member, &mut Hooks)) -> BoxFuture<'static, Result<Member, StartError>> {
    Box::pin(async move {
        let started = RUNTIME.spawn(Cluster::start_with(config, FederationMap, hooks)).await;
        started.unwrap_or_else(|panic| resume_unwind(panic.into_panic()))
    })
}

/// [`Cluster::propose`].
pub fn propose(member: &Member, command: Command) -> BoxFuture<'_, Result<Proposed<Reply>, ProposeError>> {
    Box::pin(member.propose(command))
}

/// [`Cluster::read`].
pub fn read(member: &Member, consistency: Consistency, within: Duration) -> BoxFuture<'_, Result<Snapshot, ReadError>> {
    Box::pin(member.read(consistency, within))
}

/// [`Cluster::keep_alive`].
pub fn keep_alive(member: &Member, session: SessionId) -> BoxFuture<'_, Result<Duration, KeepAliveError>> {
    Box::pin(member.keep_alive(session))
}

/// [`Cluster::ask`].
pub fn ask(member: &Member, node: NodeId, question: Bytes, within: Duration) -> BoxFuture<'_, Result<Bytes, AskError>> {
    Box::pin(member.ask(node, question, within))
}
