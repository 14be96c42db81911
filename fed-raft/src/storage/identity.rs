//! Whose data folder this is, and the files that say so.
//!
//! ```text
//! FORMAT                 read first; a newer one is refused
//! identity               cluster, node, incarnation, where the others were at the time of joining
//! LOCK                   held while a process has the folder open
//! log/                   RocksDB: entries, vote; and SYNCED, how much of it was on disk
//! state/CURRENT          which generation is valid
//! state/<generation>/    RocksDB: the machine's state
//! snapshots/             the last snapshot, as files
//! incoming/              a snapshot on its way in
//! probe                  written again and again, to see how the disk is
//! recovery               only while a recovery is under way: who the folder will belong to
//! ```

use std::io;
use std::path::{Path, PathBuf};

use fed_machine::ids::NodeId;

use crate::base::error::StartError;
use crate::platform::fs;
use crate::security::{ClusterId, NodeName};

/// The newest format that this program reads and the one it writes.
pub(crate) const FORMAT: u32 = 1;
/// The first program version that reads [`FORMAT`].
const FORMAT_NEEDS: &str = "0.1.0";

/// The identity of a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node id, which the cluster assigns and never reuses.
    pub node: NodeId,
    /// A random number that distinguishes two directories created for one id.
    pub incarnation: u64,
    /// Whether this node bootstrapped the cluster.
    pub founder: bool,
    /// The members' addresses at the time of the join.
    pub seeds: Vec<String>,
}

impl Identity {
    /// The name that the node's certificate must contain.
    #[must_use]
    pub fn name(&self) -> NodeName {
        NodeName {
            cluster: self.cluster,
            node: self.node,
        }
    }
}

/// Reads the identity without opening a database or taking a lock. Returns `None` for a missing, empty or incomplete
/// directory.
///
/// # Errors
/// [`StartError`] when the folder is of a newer format, or holds something else.
pub fn inspect(data_dir: &Path) -> Result<Option<Identity>, StartError> {
    if is_nobodys(data_dir)? {
        return Ok(None);
    }
    check_format(data_dir)?;
    let path = data_dir.join("identity");
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(StartError::Damaged {
                path,
                what: "the folder has data but no identity file".to_owned(),
            });
        }
        Err(source) => return Err(StartError::Io { path, source }),
    };
    parse(&text).map(Some).ok_or_else(|| StartError::Damaged {
        path,
        what: "the identity cannot be read".to_owned(),
    })
}

pub(crate) fn owner(data_dir: &Path) -> Result<Identity, StartError> {
    inspect(data_dir)?.ok_or_else(|| StartError::Empty(data_dir.to_owned()))
}

/// Stands in a folder that is being made. What lies beside it is nobody's yet, and goes with the next attempt.
const MAKING: &str = "MAKING";

/// Takes out of a folder that nobody has what an interrupted making left there.
///
/// # Errors
/// When it cannot be removed, or somebody is at it now.
pub(crate) fn sweep(data_dir: &Path) -> Result<(), StartError> {
    let making = data_dir.join(MAKING);
    if !fs::exists(&making) {
        return Ok(());
    }
    let _lock = lock(data_dir)?;
    remove_unfinished(data_dir)?;
    fs::remove_file(&making).map_err(|e| at(&making, e))
}

/// Everything but the lock, and the mark by which the rest is known to be nobody's.
fn remove_unfinished(data_dir: &Path) -> Result<(), StartError> {
    for left in fs::list(data_dir).map_err(|e| at(data_dir, e))? {
        let path = data_dir.join(&left.name);
        let removed = match left.name.as_str() {
            LOCK | MAKING => Ok(()),
            _ if left.is_dir => fs::remove_dir_all(&path),
            _ => fs::remove_file(&path),
        };
        removed.map_err(|e| at(&path, e))?;
    }
    Ok(())
}

/// Makes a node's folder, whose databases `fill` makes; what an interrupted attempt left there is taken out before.
///
/// # Errors
/// [`StartError::Occupied`] when it has an owner; others of `fill` and of the disk.
pub(crate) fn make(
    data_dir: &Path,
    identity: &Identity,
    fill: impl FnOnce() -> Result<(), StartError>,
) -> Result<(), StartError> {
    let check = || match inspect(data_dir)? {
        Some(Identity { node, .. }) => Err(StartError::Occupied {
            path: data_dir.to_owned(),
            node,
        }),
        None => Ok(()),
    };
    // Nothing is put into a folder of something else.
    check()?;
    make_durably(data_dir).map_err(|e| at(data_dir, e))?;
    let _lock = lock(data_dir)?;
    check()?;
    let making = data_dir.join(MAKING);
    write_durably(&making, b"")?;
    remove_unfinished(data_dir)?;
    fill()?;
    seal(data_dir, identity)?;
    fs::remove_file(&making)
        .and_then(|()| fs::sync(data_dir))
        .map_err(|e| at(&making, e))
}

/// Writes FORMAT and identity: from then on the folder is a node's.
pub(crate) fn seal(data_dir: &Path, identity: &Identity) -> Result<(), StartError> {
    let format = format!("fed-raft {FORMAT}\nneeds {FORMAT_NEEDS}\n");
    write_durably(&data_dir.join("FORMAT"), format.as_bytes())?;
    write_durably(&data_dir.join("identity"), render(identity).as_bytes())
}

/// Gives the folder to another.
pub(crate) fn replace(data_dir: &Path, identity: &Identity) -> Result<(), StartError> {
    write_durably(&data_dir.join("identity"), render(identity).as_bytes())
}

/// Makes a folder, and those above it that are missing, so that a power cut does not take their names away with all that is in
/// them.
pub(crate) fn make_durably(folder: &Path) -> io::Result<()> {
    let named = folder.ancestors().filter(|path| !path.as_os_str().is_empty());
    let missing: Vec<&Path> = named.take_while(|path| !fs::exists(path)).collect();
    fs::create_dir_all(folder)?;
    for above in missing.into_iter().filter_map(Path::parent) {
        let here = above.as_os_str().is_empty();
        fs::sync(if here { Path::new(".") } else { above })?;
    }
    Ok(())
}

/// Held while a process uses the folder.
const LOCK: &str = "LOCK";

/// Holds the folder for this process until dropped.
pub(crate) fn lock(data_dir: &Path) -> Result<fs::Lock, StartError> {
    let path = data_dir.join(LOCK);
    let held = fs::lock(&path).map_err(|e| at(&path, e))?;
    held.ok_or_else(|| StartError::InUse(data_dir.to_owned()))
}

/// Writes a small file so that after a crash it is there whole, or as before.
pub(crate) fn write_durably(path: &Path, bytes: &[u8]) -> Result<(), StartError> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let temporary = PathBuf::from(temporary);
    let write = || -> io::Result<()> {
        fs::write(&temporary, bytes)?;
        fs::sync(&temporary)?;
        fs::rename(&temporary, path)?;
        fs::sync(path.parent().unwrap_or(Path::new(".")))
    };
    write().map_err(|e| at(path, e))
}

pub(crate) fn at(path: &Path, source: io::Error) -> StartError {
    StartError::Io {
        path: path.to_owned(),
        source,
    }
}

fn is_nobodys(data_dir: &Path) -> Result<bool, StartError> {
    match fs::list(data_dir) {
        Ok(names) => {
            let is_made = |name: &fs::Name| name.name != LOCK && !name.name.starts_with(MAKING);
            Ok(!names.iter().any(is_made) || names.iter().any(|name| name.name == MAKING))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(source) => Err(at(data_dir, source)),
    }
}

fn check_format(data_dir: &Path) -> Result<(), StartError> {
    let path = data_dir.join("FORMAT");
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(StartError::Damaged {
                path: data_dir.to_owned(),
                what: "the folder is not empty and has no FORMAT file, so it is not a data folder".to_owned(),
            });
        }
        Err(source) => return Err(at(&path, source)),
    };
    let mut lines = text.lines();
    let found = lines
        .next()
        .and_then(|line| line.strip_prefix("fed-raft "))
        .and_then(|number| number.trim().parse::<u32>().ok());
    let needs = lines
        .next()
        .and_then(|line| line.strip_prefix("needs "))
        .unwrap_or("a newer one")
        .trim();
    match found {
        Some(found) if found <= FORMAT => Ok(()),
        Some(found) => Err(StartError::NewerFormat {
            path: data_dir.to_owned(),
            found,
            known: FORMAT,
            needs: needs.to_owned(),
        }),
        None => Err(StartError::Damaged {
            path,
            what: "the format cannot be read".to_owned(),
        }),
    }
}

pub(crate) fn render(identity: &Identity) -> String {
    format!(
        "cluster {}\nnode {}\nincarnation {}\nfounder {}\nseeds {}\n",
        identity.cluster,
        identity.node,
        identity.incarnation,
        identity.founder,
        identity.seeds.join(",")
    )
}

pub(crate) fn parse(text: &str) -> Option<Identity> {
    let field = |name: &str| {
        text.lines().find_map(|line| {
            line.strip_prefix(name)
                .and_then(|rest| rest.strip_prefix(' ').or(rest.is_empty().then_some(rest)))
        })
    };
    Some(Identity {
        cluster: ClusterId(u128::from_str_radix(field("cluster")?, 16).ok()?),
        node: NodeId(field("node")?.parse().ok()?),
        incarnation: field("incarnation")?.parse().ok()?,
        founder: field("founder")?.parse().ok()?,
        seeds: field("seeds")?
            .split(',')
            .filter(|seed| !seed.is_empty())
            .map(str::to_owned)
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        Identity {
            cluster: ClusterId(0xfeed),
            node: NodeId(7),
            incarnation: 99,
            founder: false,
            seeds: vec!["127.0.0.1:7401".to_owned(), "[::1]:7401".to_owned()],
        }
    }

    #[test]
    fn a_folder_says_whose_it_is() {
        let folder = tempfile::tempdir().expect("a folder");
        let data = folder.path().join("data");
        assert_eq!(inspect(&data).expect("readable"), None);
        make(&data, &identity(), || Ok(())).expect("created");
        assert_eq!(inspect(&data).expect("readable"), Some(identity()));
    }

    #[test]
    fn a_folder_is_given_away_once() {
        let folder = tempfile::tempdir().expect("a folder");
        make(folder.path(), &identity(), || Ok(())).expect("created");
        let error = make(folder.path(), &identity(), || Ok(())).expect_err("occupied");
        assert!(matches!(error, StartError::Occupied { node: NodeId(7), .. }), "{error}");
    }

    #[test]
    fn a_making_that_was_interrupted_anywhere_can_be_repeated() {
        let folder = tempfile::tempdir().expect("a folder");
        let data = folder.path().join("data");
        let interrupted = || {
            fs::create_dir_all(&data.join("log"))?;
            fs::write(&data.join("log").join("000004.log"), b"half")
        };
        let half = || {
            interrupted().expect("written");
            Err(StartError::NothingToRecover(data.clone()))
        };
        make(&data, &identity(), half).expect_err("interrupted");
        assert_eq!(inspect(&data).expect("readable"), None);
        // Whoever makes a node there in another way begins with nothing as well.
        sweep(&data).expect("taken out");
        assert_eq!(fs::list(&data).expect("readable").len(), 1, "the lock");
        make(&data, &identity(), half).expect_err("interrupted again");
        // Killed with everything written but the last step.
        seal(&data, &identity()).expect("written");
        assert_eq!(inspect(&data).expect("readable"), None);
        let empty = || {
            assert!(!fs::exists(&data.join("log")) && !fs::exists(&data.join("FORMAT")));
            Ok(())
        };
        make(&data, &identity(), empty).expect("made");
        assert_eq!(inspect(&data).expect("readable"), Some(identity()));
    }

    #[test]
    fn a_newer_format_is_refused_with_the_version_it_needs() {
        let folder = tempfile::tempdir().expect("a folder");
        make(folder.path(), &identity(), || Ok(())).expect("created");
        fs::write(&folder.path().join("FORMAT"), b"fed-raft 2\nneeds 0.9.1\n").expect("written");
        let error = inspect(folder.path()).expect_err("newer").to_string();
        assert!(error.contains("0.9.1"), "{error}");
    }

    #[test]
    fn a_folder_of_something_else_is_left_alone() {
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(&folder.path().join("holiday.jpg"), b"").expect("written");
        assert!(matches!(inspect(folder.path()), Err(StartError::Damaged { .. })));
    }

    #[test]
    fn two_processes_cannot_hold_one_folder() {
        let folder = tempfile::tempdir().expect("a folder");
        let held = lock(folder.path()).expect("free");
        assert!(matches!(lock(folder.path()), Err(StartError::InUse(_))));
        drop(held);
        lock(folder.path()).expect("free again");
    }
}
