//! Federations of real `fed-node` processes on loopback, and the command line to drive them.

mod client;
mod federation;
mod insider;
mod node;
mod program;
mod terminal;

use std::path::Path;
use std::time::Duration;

use fed_chaos::process::launcher::retry;
pub(crate) use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

pub(crate) use client::{Client, bearer, channel, client, client_over, endpoint, metrics, operations, records, scrape};
pub(crate) use federation::Federation;
pub(crate) use insider::Insider;
pub(crate) use node::Node;
pub(crate) use program::{Program, Said, Way, fed_node, says};
pub(crate) use terminal::{Terminal, on_a_terminal};

/// Longest wait for anything to become true: a machine that does ten other things may take long, and a wait that ends well costs nothing.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Sends a signal to a process that the test started.
pub(crate) fn signal(pid: u32, signal: Signal) {
    let pid = Pid::from_raw(pid.cast_signed()).unwrap();
    kill_process(pid, signal).unwrap();
}

/// Waits until `probe` gives something.
pub(crate) fn until<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    retry(PATIENCE, || probe().ok_or(())).unwrap_or_else(|()| panic!("not in time: {what}"))
}

/// A free port for TCP and UDP, reserved for this process.
pub(crate) fn free_port() -> u16 {
    fed_chaos::process::free_ports::<1>().unwrap()[0]
}

/// Writes a file that only its owner may read.
pub(crate) fn write_private(file: &Path, text: &str) {
    use std::os::unix::fs::PermissionsExt;
    std::fs::write(file, text).unwrap();
    std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o600)).unwrap();
}
