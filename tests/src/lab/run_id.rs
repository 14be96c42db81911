//! The names of a lab's namespaces and folder, and their removal after a crash or a signal.

use std::fs;
use std::path::PathBuf;
use std::sync::Once;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use fed_chaos::network::{self, Runs};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::signal::unix::{SignalKind, signal};

/// How long the logs of a failed run are kept.
const KEEP: Duration = Duration::from_secs(3 * 24 * 3600);
const LABS: Runs = Runs::new("fedlab-");

/// Write-locked from a signal until the exit.
static CREATION: RwLock<()> = RwLock::new(());

/// Identifies one lab of one process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RunId(network::RunId);

impl RunId {
    /// The id of this process's lab `number`.
    pub(super) fn new(number: u32) -> Result<Self> {
        let _permit = creation_permit();
        Ok(Self(LABS.id(number)?))
    }

    /// The name of one of its namespaces.
    pub(super) fn name(&self, part: &str) -> String {
        self.0.name(part)
    }

    /// Its folder.
    pub(super) fn folder(&self) -> PathBuf {
        self.0.folder()
    }
}

/// Removes the namespaces, processes and folders of labs whose process has exited. Kept logs stay for [`KEEP`].
pub(super) fn sweep() -> Result<()> {
    remove(|name| LABS.is_abandoned(name))
}

/// Hold this while creating a namespace or a process. After a signal it blocks, so nothing escapes the cleanup.
pub(super) fn creation_permit() -> RwLockReadGuard<'static, ()> {
    CREATION.read()
}

/// Makes SIGINT and SIGTERM remove every lab of this process and exit. Only the first call has an effect.
pub(super) fn remove_on_signal() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        if let Err(error) = install_handler() {
            eprintln!("lab: failed to install the signal handler: {error}");
        }
    });
}

fn install_handler() -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _context = runtime.enter();
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        });
        let _exclusive = CREATION.write();
        let _ = remove(|name| LABS.is_own(name));
        std::process::exit(130);
    });
    Ok(())
}

fn remove(is_selected: impl Fn(&str) -> bool) -> Result<()> {
    network::remove_namespaces(&is_selected)?;
    for entry in fs::read_dir(std::env::temp_dir())?.flatten() {
        let kept = || fs::metadata(entry.path().join(super::KEPT)).and_then(|marker| marker.modified());
        let is_recent = |at: SystemTime| at.elapsed().unwrap_or_default() < KEEP;
        if is_selected(&entry.file_name().to_string_lossy()) && !kept().is_ok_and(is_recent) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
    Ok(())
}
