//! Up to which change the log was on disk, written down beside it. RocksDB takes a last write-ahead file that is missing or shorter than it was
//! for one that never was longer, and starts without what stood in it: the vote, and entries that were acknowledged.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::platform::DatabaseError;

/// Beside the write-ahead files; RocksDB leaves names alone that it does not know.
const NAME: &str = "SYNCED";
/// The note itself is brought to the disk no more often: a process that is killed leaves it behind all the same, and only a machine that goes
/// down may have an older one.
const SYNC_EVERY: Duration = Duration::from_secs(1);

/// The number of a change, which RocksDB counts; 0 when none is known.
pub(super) type Sequence = u64;

/// Keeps the note while the log grows.
pub(super) struct Synced {
    path: PathBuf,
    file: Option<File>,
    noted: Sequence,
    synced_at: Option<Instant>,
}

impl Synced {
    pub(super) fn new(folder: &Path) -> Self {
        Self {
            path: folder.join(NAME),
            file: None,
            noted: 0,
            synced_at: None,
        }
    }

    /// To be called after each sync, with the last change that was written before it. A note that cannot be written is left out: what it is
    /// about is on disk.
    pub(super) fn note(&mut self, last: Sequence) {
        if last <= self.noted {
            return;
        }
        match self.write(last) {
            Ok(()) => self.noted = last,
            Err(error) => tracing::debug!(%error, "failed to record the synced log position"),
        }
    }

    fn write(&mut self, last: Sequence) -> io::Result<()> {
        let line = line(last);
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                let mut options = OpenOptions::new();
                let file = options.create(true).truncate(false).write(true).open(&self.path)?;
                File::open(self.path.parent().unwrap_or(Path::new(".")))?.sync_all()?;
                none.insert(file)
            }
        };
        file.write_all_at(line.as_bytes(), 0)?;
        if self.synced_at.is_none_or(|at| at.elapsed() >= SYNC_EVERY) {
            file.sync_data()?;
            self.synced_at = Some(Instant::now());
        }
        Ok(())
    }
}

/// One sector of a disk holds it, so that it is there whole or as before.
fn line(last: Sequence) -> String {
    let text = format!("{last:020}");
    format!("{text} {:08x}\n", crc32c::crc32c(text.as_bytes()))
}

fn parse(text: &str) -> Option<Sequence> {
    let first = text.split_inclusive('\n').next()?;
    let last = first.get(..20)?.parse().ok()?;
    (line(last) == first).then_some(last)
}

/// What was written down in the folder; nothing in those of earlier versions, and when it is damaged itself.
pub(super) fn noted(folder: &Path) -> Sequence {
    let text = fs::read_to_string(folder.join(NAME)).unwrap_or_default();
    parse(&text).unwrap_or(0)
}

/// Compares how far the log goes with what was written down.
///
/// # Errors
/// [`DatabaseError::Damaged`] when something is missing that was on disk.
pub(super) fn check(found: Sequence, noted: Sequence) -> Result<(), DatabaseError> {
    if found >= noted {
        return Ok(());
    }
    Err(DatabaseError::Damaged(format!(
        "the write-ahead log ends with change {found} where {noted} were on disk: the vote and acknowledged entries may have been in what is missing"
    )))
}

#[cfg(test)]
mod fuzz {
    use super::{line, parse};
    use crate::fuzzing::fuzz;

    #[test]
    fn a_damaged_note_says_nothing() {
        let notes = [4, 100, u64::MAX].map(|last| line(last).into_bytes());
        fuzz("SYNCED", &notes, &[" ", "\n", "+", "-1"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            parse(&text).is_some_and(|last| {
                assert!(text.starts_with(&line(last)));
                true
            })
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_note_is_found_again_and_never_a_smaller_one() {
        let folder = tempfile::tempdir().expect("a folder");
        let folder = folder.path();
        assert_eq!(noted(folder), 0);
        let mut synced = Synced::new(folder);
        for (last, expected) in [(7, 7), (8, 8), (5, 8), (1 << 40, 1 << 40)] {
            synced.note(last);
            assert_eq!(noted(folder), expected);
        }
        // Another start writes over it.
        Synced::new(folder).note(9);
        assert_eq!(noted(folder), 9);
    }

    #[test]
    fn a_log_that_ends_before_the_note_is_damaged_and_one_that_goes_on_is_not() {
        check(100, 0).expect("nothing was written down");
        check(100, 100).expect("all is there");
        check(101, 100).expect("more than was confirmed");
        let error = check(99, 100).expect_err("one is missing").to_string();
        assert!(error.contains("ends with change 99 where 100"), "{error}");
    }

    #[test]
    fn notes_of_earlier_versions_and_damaged_ones_accuse_nobody() {
        let folder = tempfile::tempdir().expect("a folder");
        for text in [
            "00000000000000000004 00000000000000000100 9c2b7c8b\n",
            "00000000000000000099 00000000\n",
            "",
        ] {
            fs::write(folder.path().join(NAME), text).expect("written");
            assert_eq!(noted(folder.path()), 0, "{text}");
        }
    }

    #[test]
    fn a_note_that_cannot_be_written_is_left_out() {
        let folder = tempfile::tempdir().expect("a folder");
        fs::create_dir(folder.path().join(NAME)).expect("in the way");
        Synced::new(folder.path()).note(1);
        assert_eq!(noted(folder.path()), 0);
    }
}
