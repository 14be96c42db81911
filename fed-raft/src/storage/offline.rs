//! The data folder of a node that does not run: why it stopped, its state, and where to look for its peers.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::identity;
use super::state::{self, Snapshot};
use crate::base::config::has_port;
use crate::base::error::{ConfigError, StartError};
use crate::platform::fs;

/// How the reason begins for which a diverged node stops.
pub(crate) const DIVERGED: &str = "this replica has diverged from the cluster";

const ADDRESSES: &str = "addresses";

fn mark(data_dir: &Path) -> PathBuf {
    data_dir.join("diverged")
}

/// Keeps the node from starting again, which could overwrite what only it has.
pub(crate) fn mark_diverged(data_dir: &Path, why: &str) -> Result<(), StartError> {
    identity::write_durably(&mark(data_dir), why.as_bytes())
}

pub(super) fn clear_divergence(data_dir: &Path) -> Result<(), StartError> {
    let path = mark(data_dir);
    match divergence(data_dir)? {
        Some(_) => fs::remove_file(&path).map_err(|e| identity::at(&path, e)),
        None => Ok(()),
    }
}

pub(crate) fn refuse_diverged(data_dir: &Path) -> Result<(), StartError> {
    divergence(data_dir)?.map_or(Ok(()), |what| {
        Err(StartError::Damaged {
            path: mark(data_dir),
            what,
        })
    })
}

/// Why the node in this folder has stopped as diverged, if it has.
///
/// Members compare their history and state every second. One that differs from the majority, as after a rollback of
/// the others' disks, stops and does not start again. Save what only it has with [`read_stopped`], then remove it and
/// join with an empty folder. To continue from it instead, stop the others and [`recover`](crate::recover).
///
/// # Errors
/// [`StartError::Io`].
pub fn divergence(data_dir: &Path) -> Result<Option<String>, StartError> {
    let path = mark(data_dir);
    match fs::read_to_string(&path) {
        Ok(why) => Ok(Some(why)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(identity::at(&path, error)),
    }
}

/// The state of a stopped node. The node cannot start until the snapshot is dropped.
///
/// ```no_run
/// # use fed_raft::{ReadStore, Table};
/// # let data_dir = std::path::Path::new("data");
/// if let Some(why) = fed_raft::divergence(data_dir)? {
///     let state = fed_raft::read_stopped(data_dir)?;
///     println!("{why}; here the key is {:?}", state.get(Table(16), b"key")?);
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// [`StartError::InUse`] while the node runs.
pub fn read_stopped(data_dir: &Path) -> Result<Snapshot, StartError> {
    let owner = identity::owner(data_dir)?;
    let _lock = identity::lock(data_dir)?;
    let view = state::open_view(data_dir, &owner)?;
    Ok(Snapshot::new(view.into(), Duration::MAX, true))
}

/// Tells a stopped node at which `host:port` addresses to look for the other members, in any order.
///
/// This is needed only if no member can reach another at a known address, and only on one node. It identifies the node
/// that answers there, and passes the addresses on. A wrong address does no harm. They bypass the join policy, and are
/// forgotten once every member answers at the address that the membership records.
///
/// # Errors
/// [`StartError::Config`] for a malformed address; [`StartError::InUse`] while the node runs.
pub fn set_peer_addresses(data_dir: &Path, addresses: &[String]) -> Result<(), StartError> {
    let is_separator = |sign: char| sign == ',' || !sign.is_ascii_graphic();
    if !addresses
        .iter()
        .all(|address| has_port(address) && !address.contains(is_separator))
    {
        let (field, rule) = ("addresses", "write host:port, [IPv6]:port for IPv6");
        return Err(ConfigError { field, rule }.into());
    }
    identity::owner(data_dir)?;
    let _lock = identity::lock(data_dir)?;
    identity::write_durably(&data_dir.join(ADDRESSES), addresses.join("\n").as_bytes())
}

/// The addresses from [`set_peer_addresses`].
pub(crate) fn peer_addresses(data_dir: &Path) -> Vec<String> {
    let path = data_dir.join(ADDRESSES);
    let text = fs::read_to_string(&path).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// They are trusted, so they must not outlive the move.
pub(crate) fn forget_peer_addresses(data_dir: &Path) -> io::Result<()> {
    let path = data_dir.join(ADDRESSES);
    fs::remove_file(&path)
}
