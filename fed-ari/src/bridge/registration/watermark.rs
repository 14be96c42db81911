//! The sync watermark: the last revision at which every registration in this Asterisk was bound in the map.
//!
//! An unbound contact found later began after the watermark, so it is newer than every binding up to that revision. The
//! watermark is stored in a file because a phone may register while fed-node is down.

use std::{fs, io, path::PathBuf, sync::Arc};

use fed_core::ids::Revision;
use parking_lot::Mutex;

/// Begins the file.
const TITLE: &str = "federated-asterisk settled 1";

const CONSEQUENCE: &str = "phones that move here while fed-node is down are found at their next REGISTER";

pub(crate) struct Watermark {
    file: Option<PathBuf>,
    identity: String,
    at: Mutex<Option<Revision>>,
    /// The revision in the file. Locked during a write, so that a hung disk has only one writer.
    saved: Arc<tokio::sync::Mutex<Option<Revision>>>,
}

impl Watermark {
    /// Ignores a file that is unreadable, or was written under another identity.
    pub(crate) fn open(file: Option<PathBuf>, identity: &str) -> Self {
        let at = file.as_ref().filter(|path| path.exists()).and_then(|path| {
            let parse = |text: String| parse(&text, identity).ok_or(io::Error::other("damaged, or another node's"));
            let warn = |error| tracing::warn!(?path, %error, "failed to read the sync watermark; {CONSEQUENCE}");
            fs::read_to_string(path).and_then(parse).map_err(warn).ok()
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
        self.at.lock().filter(|at| *at <= newest)
    }

    /// Advances it. An older file is correct too, so this does not wait for the disk.
    pub(crate) fn agreed(&self, at: Revision) {
        *self.at.lock() = Some(at);
        if let (Some(path), Ok(mut saved)) = (self.file.clone(), Arc::clone(&self.saved).try_lock_owned())
            && *saved != Some(at)
        {
            let (text, staged) = (
                format!("{TITLE}\n{}\n{at}\n", self.identity),
                path.with_extension("new"),
            );
            tokio::task::spawn_blocking(move || {
                let written = fs::write(&staged, text).and_then(|()| fs::File::open(&staged)?.sync_data());
                match written.and_then(|()| fs::rename(&staged, &path)) {
                    Ok(()) => *saved = Some(at),
                    Err(error) => tracing::warn!(?path, %error, "failed to write the sync watermark; {CONSEQUENCE}"),
                }
            });
        }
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
        first.agreed(Revision(7));
        assert_eq!(*first.saved.lock().await, Some(Revision(7)));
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
