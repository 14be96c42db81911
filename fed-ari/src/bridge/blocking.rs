//! Work whose cost grows with the map. On an async worker it would delay heartbeats, and cause elections.

use fed_core::kv::StoreError;

use crate::{
    port::MapSnapshot,
    render::{self, Desired, Scope, Target},
};

/// Runs `work` on the blocking pool.
pub(super) async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // Only a runtime that shuts down cancels the work, and it drops this task too.
        Err(_) => std::future::pending().await,
    }
}

/// Renders the whole map, without the users of an Asterisk in `realtime` mode.
pub(super) async fn render(snapshot: &MapSnapshot, target: &Target, realtime: bool) -> Result<Desired, StoreError> {
    let (snapshot, target) = (snapshot.clone(), target.clone());
    run(move || render::render_part(&snapshot.view(), &target, &Scope::All, !realtime)).await
}
