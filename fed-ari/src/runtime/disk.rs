//! The disk budget of a node. Everything that grows outside the map takes its space here, and leaves the map its reserve.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

/// RocksDB preallocates its next log at any moment.
const SLACK: u64 = 64 << 20;

/// What takes disk space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskUse {
    /// Messages and greetings.
    Voicemail,
    /// This node's copy of a sound that the map references.
    SoundCopy,
    /// Backups, and their temporary files.
    Backup,
    /// The call records.
    CallRecords,
    /// New audio of a sound.
    SoundUpload,
    /// A finished recording of a call.
    StoredRecording,
    /// A recording in progress.
    Recording,
}

impl DiskUse {
    /// The free bytes that it must leave. The least important use stops first.
    fn floor(self, reserve: u64) -> u64 {
        let extra = match self {
            _ if reserve == 0 => return 0,
            Self::Voicemail | Self::SoundCopy | Self::Backup => (reserve / 4).min(2 * SLACK),
            Self::CallRecords | Self::SoundUpload | Self::StoredRecording => reserve,
            Self::Recording => reserve.saturating_mul(3),
        };
        reserve.saturating_add(extra.max(SLACK))
    }
}

/// Clones share one account. Without a reserve, only what does not fit is refused.
#[derive(Clone, Debug, Default)]
pub struct DiskBudget {
    reserve: Arc<AtomicU64>,
    /// The bytes of all [`Space`]s.
    promised: Arc<AtomicU64>,
}

/// Bytes that are about to be written. Drop it once they are on the disk.
#[derive(Debug)]
pub struct Space(Arc<AtomicU64>, u64);

impl Drop for Space {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, SeqCst);
    }
}

impl DiskBudget {
    /// Sets the free bytes below which the map takes no writes.
    pub fn set_reserve(&self, bytes: u64) {
        self.reserve.store(bytes, SeqCst);
    }

    /// Takes space in `folder`, which need not exist yet.
    ///
    /// # Errors
    /// [`io::ErrorKind::StorageFull`] if too little would remain. A disk that cannot be measured refuses nothing.
    pub fn take(&self, purpose: DiskUse, folder: &Path, bytes: u64) -> io::Result<Space> {
        let promised = self.promised.fetch_add(bytes, SeqCst).saturating_add(bytes);
        let space = Space(Arc::clone(&self.promised), bytes);
        let disk = folder.ancestors().find_map(|folder| rustix::fs::statvfs(folder).ok());
        let free = disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let floor = purpose.floor(self.reserve.load(SeqCst));
        if free >= floor.saturating_add(promised) {
            return Ok(space);
        }
        let why = format!(
            "not enough space in {}: {} MiB are free, {} MiB are needed, and disk.min_free_mb keeps {} MiB free of this",
            folder.display(),
            free >> 20,
            promised.div_ceil(1 << 20),
            floor >> 20
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, why))
    }
}

#[cfg(test)]
mod tests {
    use super::{DiskUse::*, *};

    #[test]
    fn every_use_stops_above_the_reserve_and_concurrent_writes_add_up() {
        let (budget, folder) = (DiskBudget::default(), std::env::temp_dir().join("not/yet"));
        let disk = rustix::fs::statvfs(std::env::temp_dir()).expect("measures");
        let free = disk.f_bavail * disk.f_frsize;
        for purpose in [
            Voicemail,
            SoundCopy,
            Backup,
            CallRecords,
            SoundUpload,
            StoredRecording,
            Recording,
        ] {
            assert!(
                [1, 512 << 20]
                    .iter()
                    .all(|reserve| purpose.floor(*reserve) >= reserve + SLACK)
            );
            budget.set_reserve(free / 8);
            assert!(budget.take(purpose, &folder, free / 8 * 7).is_err(), "{purpose:?}");
            let first = budget.take(purpose, &folder, free / 16 * 7).expect("fits");
            assert!(budget.take(purpose, &folder, free / 16 * 7).is_err(), "{purpose:?}");
            drop(first);
        }
    }
}
