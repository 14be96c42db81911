//! The two threads: one probes and may hang with the disk, one watches it and must not.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use fed_machine::machine::Machine;
use tokio::runtime::Handle;

use super::Disk;
use super::room::MakeRoom;
use super::watchdog::{Verdict, Watchdog};
use crate::base::error::StartError;
use crate::base::metrics::timed;
use crate::consensus::{Engine, Leader};
use crate::platform::DatabaseError;

/// Between two looks of the watchdog.
const STEP: Duration = Duration::from_millis(100);
const FILE: &str = "probe";

/// Begins to probe; ends with the node. Threads, not tasks: a disk that hangs must hold up neither.
pub(crate) fn start<M: Machine>(node: &Arc<Engine<M>>) -> io::Result<()> {
    let (probing, watching) = (Arc::downgrade(node), Arc::downgrade(node));
    let disk = node.disk.clone();
    let every = node.config.disk_probe_every;
    let watchdog = Watchdog::new(node.config.disk_late, node.config.disk_dead, STEP);
    let runtime = Handle::current();
    let (life, (probes_until, end_of_probe), (watches_until, end_of_watch)) = (&node.life, channel(), channel());
    let stop = life.stop.clone();
    life.tasks.spawn(async move {
        stop.cancelled().await;
        drop((probes_until, watches_until));
    });
    thread::Builder::new()
        .name("fed-raft-probe".to_owned())
        .spawn(move || probe(&probing, &disk, every, &end_of_probe))?;
    // It has the node in its hands now and then, which holds the folder: the shutdown waits for it.
    let waited_for = life.tasks.token();
    thread::Builder::new().name("fed-raft-disk".to_owned()).spawn(move || {
        watch(&watching, watchdog, &runtime, &end_of_watch);
        drop(waited_for);
    })?;
    Ok(())
}

/// Nothing is ever sent: the other end is dropped when the node ends.
type End = Receiver<Infallible>;

/// Waits so long; true if the node ends meanwhile.
fn ends_within(time: Duration, end: &End) -> bool {
    end.recv_timeout(time) == Err(RecvTimeoutError::Disconnected)
}

/// The node, unless it has ended.
fn alive<M: Machine>(node: &Weak<Engine<M>>) -> Option<Arc<Engine<M>>> {
    node.upgrade().filter(|node| !node.life.stop.is_cancelled())
}

fn probe<M: Machine>(node: &Weak<Engine<M>>, disk: &Disk, every: Duration, end: &End) {
    let mut number = 0;
    loop {
        let begun = Instant::now();
        number += 1;
        // The thread may hang in here: it must hold nothing that keeps the node's folder in use.
        let Some(seconds) = alive(node).map(|node| node.metrics.disk_probe.clone()) else {
            return;
        };
        disk.under_way.store(number, Ordering::Release);
        let written = timed(&seconds, || write(disk, || alive(node).is_none()));
        disk.under_way.store(0, Ordering::Release);
        disk.look_at_space();
        let Some(here) = alive(node) else { return };
        if let Err(error) = written
            && !says_nothing_of_the_disk(&error)
        {
            let why = format!("{}: a synced write failed: {error}", disk.folder().display());
            here.life.fail(&why, here.config.on_failure);
            return;
        }
        if latched(&here, disk) {
            return;
        }
        drop(here);
        if ends_within(every.saturating_sub(begun.elapsed()), end) {
            return;
        }
    }
}

/// A full disk is looked after by its free space, and a folder that was taken away is no disk that fails: what the
/// databases have open goes on until they need more.
fn says_nothing_of_the_disk(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::NotFound)
}

/// A small file, written and synced.
fn write(disk: &Disk, over: impl Fn() -> bool) -> io::Result<()> {
    disk.faults.wait_while_stalled(over);
    if disk.faults.sync_fails() {
        return Err(io::Error::other("ordered by a test"));
    }
    let path = disk.folder().join(FILE);
    let written = write_file(&path);
    if written.is_err() {
        // Cut off or empty: not to be found by anybody.
        drop(std::fs::remove_file(&path));
    }
    written
}

fn write_file(path: &Path) -> io::Result<()> {
    let mut file = File::options().create(true).truncate(false).write(true).open(path)?;
    file.write_all(&[b'.'; 512])?;
    file.sync_data()
}

/// Ends the node when one of its databases takes no more writes, and says so.
fn latched<M: Machine>(node: &Engine<M>, disk: &Disk) -> bool {
    let ordered = || {
        let ordered = disk.faults.error_is_latched();
        ordered.then(|| DatabaseError::Io("ordered by a test".to_owned()))
    };
    let log = node.log.failure().or_else(ordered).map(|failure| ("log", failure));
    let state = || node.state.failure().map(|failure| ("state", failure));
    let Some((which, failure)) = log.or_else(state) else {
        return false;
    };
    let (path, then) = (disk.folder().join(which), node.config.on_failure);
    match failure {
        DatabaseError::Damaged(what) => node.life.fail_damaged(&StartError::Damaged { path, what }, then),
        failure => {
            let why = format!(
                "{}: a background write failed and the database is read-only: {failure}; check the disk, then \
                 restart the node",
                path.display()
            );
            node.life.fail(&why, then);
        }
    }
    true
}

fn watch<M: Machine>(node: &Weak<Engine<M>>, mut watchdog: Watchdog, runtime: &Handle, end: &End) {
    let mut last = Instant::now();
    let mut room = MakeRoom::default();
    while !ends_within(STEP, end) {
        let Some(here) = alive(node) else { return };
        let passed = last.elapsed();
        last = Instant::now();
        let folder = here.disk.folder().display();
        if room.look(here.disk.is_low(), here.leader() == Leader::Here, passed) {
            tracing::warn!(%folder, "low disk space: transferring the leadership");
            let leading = here.clone();
            runtime.spawn(async move { leading.pass_on().await });
        }
        match watchdog.look(here.disk.under_way.load(Ordering::Acquire), passed) {
            Verdict::Fine => {}
            Verdict::HandOver => {
                tracing::error!(%folder, late = ?here.config.disk_late, "the disk is unresponsive: this node must not lead");
                let leading = here.clone();
                runtime.spawn(async move { leading.hand_over().await });
            }
            Verdict::Stop => {
                let why = format!(
                    "{folder}: the disk has not answered a small write for {:?}",
                    here.config.disk_dead
                );
                here.life.fail(&why, here.config.on_failure);
                return;
            }
        }
    }
}
