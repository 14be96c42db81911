//! Starts Raft on threads of its own, and instantiates the frequent calls of [`Cluster`].
//!
//! A burst of registrations makes thousands of bridge tasks runnable at once. On a shared runtime, each step of a
//! heartbeat or probe waits behind all of them, so that load looks like a lost or distant leader.
//!
//! At `opt-level = 1` rustc shares generic instances with dependent crates, so direct calls of the same methods in
//! fed-node also run the optimised code.

use std::panic::resume_unwind;
use std::sync::{Arc, LazyLock};
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::Bytes;
use fed_core::command::{Command, Reply};
use fed_core::map::FederationMap;
use fed_raft::{
    Answerer, AskError, Cluster, Config, Consistency, Hooks, KeepAliveError, NodeId, ProposeError, Proposed, ReadError,
    SessionId, Snapshot, StartError,
};
use futures::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

type Member = Cluster<FederationMap>;

/// A write is a chain of short tasks, and a worker that finds one wakes another worker, which usually finds none.
const CORES_PER_WORKER: usize = 4;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let workers = available_parallelism().map_or(1, |cores| cores.get().div_ceil(CORES_PER_WORKER));
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime
        .worker_threads(workers)
        .thread_name("fed-raft")
        .enable_all()
        .build();
    runtime.expect("the process has started one runtime already")
});

/// [`Cluster::start_with`], with the member's tasks and its peer listener on the consensus runtime.
pub fn start(config: Config, hooks: fn(&Member, &mut Hooks)) -> BoxFuture<'static, Result<Member, StartError>> {
    Box::pin(async move {
        let started = RUNTIME.spawn(Cluster::start_with(config, FederationMap, hooks)).await;
        started.unwrap_or_else(|panic| resume_unwind(panic.into_panic()))
    })
}

/// Wraps a handler of other members' requests, so that it runs on the current runtime and not beside the heartbeats.
pub fn on_this_runtime(handler: Answerer) -> Answerer {
    let runtime = Handle::current();
    Arc::new(move |from, request| {
        let task = AbortOnDropHandle::new(runtime.spawn(handler(from, request)));
        Box::pin(async move {
            task.await
                .map_err(|_| "the handler of the request has ended".to_owned())?
        })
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
