//! Work that grows with the map or waits for a file. On an async worker it would delay the session's keep-alive.

use fed_core::{ids::DeviceId, kv::StoreError, map::MapView};
use tokio::runtime::{Handle, RuntimeFlavor};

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

/// Runs `work` where nothing can be awaited. The worker's other tasks move to another thread, if the runtime has any.
pub(super) fn in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Renders the whole map, without the users of an Asterisk in `realtime` mode.
pub(super) async fn render(snapshot: &MapSnapshot, target: &Target, realtime: bool) -> Result<Desired, StoreError> {
    let (snapshot, target) = (snapshot.clone(), target.clone());
    run(move || render::render_part(&snapshot.view(), &target, &Scope::All, !realtime)).await
}

/// Reads the ids of all devices. Call it within [`run`].
pub(super) fn device_ids(view: &MapView<'_>) -> Result<Vec<String>, StoreError> {
    const PAGE: usize = 1_000;
    let mut ids = Vec::new();
    let mut after: Option<DeviceId> = None;
    loop {
        let page = view.devices(after.as_ref(), PAGE)?;
        ids.extend(page.iter().map(|device| device.value.id.to_string()));
        match page.last() {
            Some(last) if page.len() == PAGE => after = Some(last.value.id.clone()),
            _ => return Ok(ids),
        }
    }
}
