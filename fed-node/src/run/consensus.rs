//! Runs Raft on threads of its own.
//!
//! A burst of registrations makes thousands of bridge tasks runnable at once. On a shared runtime, each step of a
//! heartbeat or probe waits behind all of them, so that load looks like a lost or distant leader.

use std::panic::resume_unwind;
use std::sync::LazyLock;

use fed_core::map::FederationMap;
use fed_raft::{Cluster, Config, StartError};
use tokio::runtime::{Builder, Runtime};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let runtime = Builder::new_multi_thread().thread_name("fed-raft").enable_all().build();
    runtime.expect("the process has started one runtime already")
});

/// [`Cluster::start`], with the member's tasks and its peer listener on the consensus runtime.
pub(super) async fn start(config: Config) -> Result<Cluster<FederationMap>, StartError> {
    let started = RUNTIME.spawn(Cluster::start(config, FederationMap)).await;
    started.unwrap_or_else(|panic| resume_unwind(panic.into_panic()))
}
