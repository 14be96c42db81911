//! Keeps scheduled backups from taking the space that `disk.min_free_mb` reserves.

use std::io::{self, Write};
use std::path::Path;

use fed_ari::services::{DiskBudget, DiskUse};

/// Bytes between two checks while a backup is written.
const STEP: u64 = 4 << 20;

/// Fails unless `bytes` fit into `folder`.
pub(super) fn check(folder: &Path, bytes: u64, disk: &DiskBudget) -> io::Result<()> {
    let remedy = "delete old backups and lower backup.keep, or move backup.dir";
    let space = disk.take(DiskUse::Backup, folder, bytes);
    space
        .map(drop)
        .map_err(|error| io::Error::other(format!("{error}; {remedy}")))
}

/// A writer that fails when other programs have used up the space meanwhile.
pub(super) struct Guarded<'a, W> {
    out: W,
    folder: &'a Path,
    disk: &'a DiskBudget,
    unchecked: u64,
}

impl<'a, W> Guarded<'a, W> {
    pub(super) fn new(out: W, folder: &'a Path, disk: &'a DiskBudget) -> Self {
        Self {
            out,
            folder,
            disk,
            unchecked: 0,
        }
    }
}

impl<W: Write> Write for Guarded<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.unchecked += bytes.len() as u64;
        if self.unchecked >= STEP {
            self.unchecked = 0;
            check(self.folder, STEP + bytes.len() as u64, self.disk)?;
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
        let write = |reserve| {
            let disk = DiskBudget::default();
            disk.set_reserve(reserve);
            Guarded::new(io::sink(), folder.path(), &disk).write_all(&vec![0; STEP as usize])
        };
        write(0).unwrap();
        assert!(write(u64::MAX).unwrap_err().to_string().contains("not enough space"));
    }
}
