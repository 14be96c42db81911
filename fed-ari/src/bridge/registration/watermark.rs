//! The sync watermark: the last revision at which every registration in this Asterisk was bound in the map.
//!
//! An unbound contact found later began after the watermark, so it is newer than every binding up to that revision. The
//! watermark is stored in a file because a phone may register while fed-node is down. The file's modification time
//! dates it.

use std::time::{Instant, SystemTime};
use std::{fs, io, path::PathBuf, sync::Arc};

use fed_core::ids::Revision;
use parking_lot::Mutex;

use super::state::Arrival;

/// Begins the file.
const TITLE: &str = "federated-asterisk settled 1";

const CONSEQUENCE: &str = "phones that move here while fed-node is down are found at their next REGISTER";

pub(crate) struct Watermark {
    file: Option<PathBuf>,
    identity: String,
    at: Mutex<Option<Arrival>>,
    /// The revision in the file. Locked during a write, so that a hung disk has only one writer.
    saved: Arc<tokio::sync::Mutex<Option<Revision>>>,
}

impl Watermark {
    /// Ignores a file that is unreadable, or was written under another identity.
    pub(crate) fn open(file: Option<PathBuf>, identity: &str) -> Self {
        let at = file.as_ref().filter(|path| path.exists()).and_then(|path| {
            let parse = |text: String| parse(&text, identity).ok_or(io::Error::other("damaged, or another node's"));
            let warn = |error| tracing::warn!(?path, %error, "failed to read the sync watermark; {CONSEQUENCE}");
            let basis = fs::read_to_string(path).and_then(parse).map_err(warn).ok()?;
            let age = path.metadata().ok()?.modified().ok()?.elapsed();
            let at = Instant::now().checked_sub(age.or(SystemTime::UNIX_EPOCH.elapsed()).ok()?)?;
            Some(Arrival { basis, at })
        });
        Self {
            file,
            identity: identity.to_owned(),
            at: Mutex::new(at),
            saved: Arc::default(),
        }
    }

    /// `None` if it is ahead of the replica's revision `newest`, as after a restore.
    pub(crate) fn at(&self, newest: Revision) -> Option<Revision> {
        Some(self.dated(newest)?.basis)
    }

    pub(super) fn dated(&self, newest: Revision) -> Option<Arrival> {
        self.at.lock().filter(|at| at.basis <= newest)
    }

    /// Advances it. An older file is correct too, so this does not wait for the disk.
    pub(crate) fn agreed(&self, basis: Revision, at: Instant) {
        *self.at.lock() = Some(Arrival { basis, at });
        let (Some(path), Ok(mut saved)) = (self.file.clone(), Arc::clone(&self.saved).try_lock_owned()) else {
            return;
        };
        let (text, staged) = (
            format!("{TITLE}\n{}\n{basis}\n", self.identity),
            path.with_extension("new"),
        );
        let mut write = move || {
            if saved.take() != Some(basis) {
                fs::write(&staged, &text)?;
                fs::File::open(&staged)?.sync_data()?;
                fs::rename(&staged, &path)?;
            }
            let dated = fs::File::open(&path)?.set_modified(SystemTime::now() - at.elapsed());
            dated.map(|()| *saved = Some(basis))
        };
        let warn = |error: io::Error| tracing::warn!(%error, "failed to write the sync watermark; {CONSEQUENCE}");
        tokio::task::spawn_blocking(move || write().map_err(warn));
    }
}

fn parse(text: &str, identity: &str) -> Option<Revision> {
    let mut lines = text.lines();
    let ours = lines.next() == Some(TITLE) && lines.next() == Some(identity);
    lines.next().filter(|_| ours)?.parse().ok().map(Revision)
}

#[cfg(test)]
mod fuzz {
    use super::{TITLE, parse};
    use crate::fuzzing::fuzz;

    #[test]
    fn damaged_files_say_nothing() {
        let text = format!("{TITLE}\n0123456789abcdef/3\n4711\n");
        let words = ["\n", "-", "+", " ", "18446744073709551616"];
        fuzz("settled", &[text.into_bytes()], &words, |bytes| {
            parse(&String::from_utf8_lossy(bytes), "0123456789abcdef/3").is_some()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_next_process_knows_it_and_nobody_elses() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("settled");
        let open = |identity: &str| Watermark::open(Some(file.clone()), identity);
        let first = open("one/1");
        assert_eq!(first.at(Revision(9)), None);
        first.agreed(Revision(7), Instant::now() - std::time::Duration::from_secs(61));
        assert_eq!(*first.saved.lock().await, Some(Revision(7)));
        let Arrival { basis, at } = open("one/1").dated(Revision(9)).expect("saved");
        assert_eq!((basis, at.elapsed().as_secs() / 60), (Revision(7), 1));
        assert_eq!(open("one/1").at(Revision(6)), None, "a map that was set up anew");
        assert_eq!(open("one/2").at(Revision(9)), None, "another node's");
        for damaged in ["", TITLE, "x\none/1\n7\n", &format!("{TITLE}\none/1\n7x\n")] {
            fs::write(&file, damaged).expect("written");
            assert_eq!(open("one/1").at(Revision(9)), None, "{damaged:?}");
        }
        fs::remove_file(&file).expect("removed");
        fs::create_dir(&file).expect("a folder");
        assert_eq!(open("one/1").at(Revision(9)), None);
    }
}
