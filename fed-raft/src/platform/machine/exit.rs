//! Keeps the exit of the process apart from the opening and closing of databases.
//!
//! `exit` destroys RocksDB's static objects while other threads still run. A database that is opened or closed after
//! that aborts the process ("pthread lock: Invalid argument"), and a dropped node closes its databases in the background.

#![allow(unsafe_code, reason = "the standard library has no atexit")]

use std::ffi::c_int;
use std::sync::{Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

/// An unresponsive disk must not prevent the exit.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

unsafe extern "C" {
    // SAFETY: this is the C standard's signature, and any function may be registered.
    safe fn atexit(handler: extern "C" fn()) -> c_int;
}

struct State {
    exiting: bool,
    permits: usize,
}

static STATE: Mutex<State> = Mutex::new(State {
    exiting: false,
    permits: 0,
});
static CHANGED: Condvar = Condvar::new();

fn state() -> MutexGuard<'static, State> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Delays the exit while it exists.
pub(super) struct Permit(());

impl Permit {
    /// Never returns once the process is exiting.
    pub(super) fn acquire() -> Self {
        let running = CHANGED.wait_while(state(), |state| state.exiting);
        running.unwrap_or_else(PoisonError::into_inner).permits += 1;
        Self(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        state().permits -= 1;
        CHANGED.notify_all();
    }
}

/// Call this after opening a database: exit handlers run in reverse order, so this one then precedes RocksDB's.
pub(super) fn register_handler() {
    extern "C" fn wait_for_permits() {
        let mut state = state();
        state.exiting = true;
        drop(CHANGED.wait_timeout_while(state, LONGEST_WAIT, |state| state.permits > 0));
    }
    static REGISTERED: Once = Once::new();
    REGISTERED.call_once(|| {
        atexit(wait_for_permits);
    });
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::Command;
    use std::thread;

    use super::super::rocks::Rocks;
    use super::*;
    use crate::platform::{Database, Kind};

    const FOLDER: &str = "FED_RAFT_EXIT_TEST_FOLDER";
    static OPEN: Mutex<Option<Rocks>> = Mutex::new(None);

    /// Runs after RocksDB's destructors, which a handler registered in `main` does not.
    #[used]
    #[unsafe(link_section = ".fini_array")]
    static LAST: extern "C" fn() = close_in_the_background;

    extern "C" fn close_in_the_background() {
        if let Some(database) = OPEN.lock().expect("not poisoned").take() {
            thread::spawn(|| drop(database));
            // The close either aborts the process within this time or never starts.
            thread::sleep(Duration::from_millis(500));
        }
    }

    #[test]
    fn a_database_closed_during_exit_does_not_change_the_exit_code() {
        if let Some(folder) = std::env::var_os(FOLDER) {
            *OPEN.lock().expect("not poisoned") = Some(Rocks::create(folder.as_ref(), Kind::State).expect("opens"));
            std::process::exit(7);
        }
        let exit = || {
            let folder = tempfile::tempdir().expect("a folder");
            let mut child = Command::new(std::env::current_exe().expect("this program"));
            child.arg("a_database_closed_during_exit").env(FOLDER, folder.path());
            let output = child.output().expect("runs");
            assert_eq!(output.status.code(), Some(7), "{output:?}");
        };
        // Many at once, so that RocksDB's own threads are scheduled late, during the exit.
        thread::scope(|scope| (0..24).for_each(|_| drop(scope.spawn(exit))));
    }
}
