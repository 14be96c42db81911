//! Keeps scheduled backups from taking the space that `disk.min_free_mb` reserves.

use std::io::{self, Write};
use std::path::Path;

/// Bytes between two checks while a backup is written.
const STEP: u64 = 4 << 20;

/// Fails unless `bytes` fit into `folder` without touching the reserve.
pub(super) fn check(folder: &Path, bytes: u64, reserve: u64) -> io::Result<()> {
    let disk = rustix::fs::statvfs(folder)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    if free >= bytes.saturating_add(reserve) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "not enough space in {}: {} MiB are free, the backup needs {} MiB, and disk.min_free_mb reserves {} MiB; \
         delete old backups and lower backup.keep, or move backup.dir",
        folder.display(),
        free >> 20,
        bytes.div_ceil(1 << 20),
        reserve >> 20
    )))
}

/// A writer that fails when other programs have used up the space meanwhile.
pub(super) struct Guarded<'a, W> {
    out: W,
    folder: &'a Path,
    reserve: u64,
    unchecked: u64,
}

impl<'a, W> Guarded<'a, W> {
    pub(super) fn new(out: W, folder: &'a Path, reserve: u64) -> Self {
        Self {
            out,
            folder,
            reserve,
            unchecked: 0,
        }
    }
}

impl<W: Write> Write for Guarded<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.unchecked += bytes.len() as u64;
        if self.unchecked >= STEP {
            self.unchecked = 0;
            check(self.folder, bytes.len() as u64, self.reserve)?;
        }
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writing_stops_when_the_reserve_is_reached() {
        let folder = tempfile::tempdir().unwrap();
        let write = |reserve| Guarded::new(io::sink(), folder.path(), reserve).write_all(&vec![0; STEP as usize]);
        write(0).unwrap();
        assert!(write(u64::MAX).unwrap_err().to_string().contains("not enough space"));
    }
}
