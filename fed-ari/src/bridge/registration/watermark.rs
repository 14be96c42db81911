//! The sync watermark: the last revision at which every registration in this Asterisk was bound in the map.
//!
//! An unbound contact found later began after the watermark, so it is newer than every binding up to that revision. The
//! watermark is stored in a file because a phone may register while fed-node is down.

use std::{fs, io, mem, path::PathBuf};

use fed_core::ids::Revision;
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

/// Begins the file.
const TITLE: &str = "federated-asterisk settled 1";

const CONSEQUENCE: &str = "phones that move here while fed-node is down are found at their next REGISTER";

/// The revision in the file, and the write in progress.
#[derive(Default)]
struct FileState {
    written: Option<Revision>,
    writing: Option<(Revision, JoinHandle<bool>)>,
}

/// Up to where this node's Asterisk and the map agreed.
pub(crate) struct Watermark {
    file: Option<PathBuf>,
    identity: String,
    at: Mutex<Option<Revision>>,
    file_state: Mutex<FileState>,
}

impl Watermark {
    /// What the file says, if it was written under this identity. One that cannot be read is as good as none: what is found standing gives way then.
    pub(crate) fn open(file: Option<PathBuf>, identity: &str) -> Self {
        let at = file.as_ref().and_then(|path| match fs::read_to_string(path) {
            Ok(text) => {
                let at = parse(&text, identity);
                if at.is_none() {
                    tracing::warn!(file = %path.display(), "ignoring a damaged or foreign sync watermark; {CONSEQUENCE}");
                }
                at
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(file = %path.display(), %error, "failed to read the sync watermark; {CONSEQUENCE}");
                None
            }
        });
        Self {
            file,
            identity: identity.to_owned(),
            at: Mutex::new(at),
            file_state: Mutex::default(),
        }
    }

    /// Up to where they agreed, of what a copy of the map with this revision can know: the map may have been set up anew from less.
    pub(crate) fn at(&self, newest: Revision) -> Option<Revision> {
        self.at.lock().filter(|at| *at <= newest)
    }

    /// They agreed here too. An older file is right as well, so the caller does not wait for the disk.
    pub(crate) fn agreed(&self, at: Revision) {
        *self.at.lock() = Some(at);
        let Some(file) = self.file.clone() else { return };
        let mut state = self.file_state.lock();
        if let Some((revision, task)) = state.writing.take() {
            // A disk that hangs has one writer waiting, not one for each round.
            if !task.is_finished() {
                state.writing = Some((revision, task));
                return;
            }
            if matches!(task.now_or_never(), Some(Ok(true))) {
                state.written = Some(revision);
            }
        }
        if state.written == Some(at) {
            return;
        }
        let text = format!("{TITLE}\n{}\n{at}\n", self.identity);
        let task = tokio::task::spawn_blocking(move || {
            let beside = file.with_extension("new");
            let written = fs::write(&beside, text)
                .and_then(|()| fs::File::open(&beside)?.sync_data())
                .and_then(|()| fs::rename(&beside, &file));
            if let Err(error) = &written {
                tracing::warn!(file = %file.display(), %error, "failed to write the sync watermark; {CONSEQUENCE}");
            }
            written.is_ok()
        });
        state.writing = Some((at, task));
    }
}

fn parse(text: &str, identity: &str) -> Option<Revision> {
    let mut lines = text.lines();
    let ours = lines.next() == Some(TITLE) && lines.next() == Some(identity);
    lines.next().filter(|_| ours)?.parse().ok().map(Revision)
}

/// A revision at which nothing was left to do, during one link to Asterisk. It counts a round later: Asterisk writes its database once a second, and would have a registration
/// back that was deleted just before it is killed.
#[derive(Default)]
pub(crate) struct Candidate(Option<Revision>);

impl Candidate {
    /// A round is over, and at its end nothing is left to do up to here (`None`: something is). Answers what counts from now on.
    pub(crate) fn round(&mut self, now: Option<Revision>) -> Option<Revision> {
        mem::replace(&mut self.0, now)
    }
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

    #[test]
    fn a_revision_counts_a_round_later() {
        let mut candidate = Candidate::default();
        assert_eq!(candidate.round(Some(Revision(5))), None);
        assert_eq!(candidate.round(Some(Revision(7))), Some(Revision(5)));
        assert_eq!(candidate.round(None), Some(Revision(7)));
        assert_eq!(candidate.round(Some(Revision(9))), None);
    }

    #[tokio::test]
    async fn the_next_process_knows_it_and_nobody_elses() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("settled");
        let open = |identity: &str| Watermark::open(Some(file.clone()), identity);
        let first = open("one/1");
        assert_eq!(first.at(Revision(9)), None);
        first.agreed(Revision(7));
        let (_, task) = first.file_state.lock().writing.take().expect("it is being written");
        assert!(task.await.expect("no panic"), "written");
        assert_eq!(open("one/1").at(Revision(9)), Some(Revision(7)));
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
