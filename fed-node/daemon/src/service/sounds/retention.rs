//! Decides when unreferenced audio may be removed. An upload is unreferenced until its client writes the record.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const GRACE: Duration = Duration::from_secs(3600);

/// When each file was last written or referenced. The times are not stored, so a restart only prolongs them.
#[derive(Default)]
pub(super) struct Retention(Mutex<HashMap<String, Instant>>);

impl Retention {
    pub(super) fn touch(&self, id: &str) {
        self.0.lock().insert(id.to_owned(), Instant::now());
    }

    /// The grace period of an unknown file starts now.
    pub(super) fn is_expired(&self, id: &str, now: Instant) -> bool {
        now - *self.0.lock().entry(id.to_owned()).or_insert(now) >= GRACE
    }

    /// Holds the lock meanwhile, so that a file that exists after [`Self::touch`] stays. Blocks.
    pub(super) fn remove_if_expired(&self, id: &str, path: &Path, now: Instant) -> io::Result<()> {
        let used = self.0.lock();
        if used.get(id).is_some_and(|used| now - *used >= GRACE) {
            std::fs::remove_file(path)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_removed_only_an_hour_after_its_last_use() {
        let folder = tempfile::tempdir().unwrap();
        let (path, retention) = (folder.path().join("a.wav"), Retention::default());
        std::fs::write(&path, "").unwrap();
        let found = Instant::now() - Duration::from_secs(1);
        assert!(!retention.is_expired("a", found));
        assert!(retention.is_expired("a", found + GRACE));

        retention.touch("a");
        retention.remove_if_expired("a", &path, found + GRACE).unwrap();
        assert!(path.exists(), "it was used after it had been found to be expired");
        retention.remove_if_expired("a", &path, Instant::now() + GRACE).unwrap();
        assert!(!path.exists());
    }
}
