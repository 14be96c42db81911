//! Child processes of this program, in which all input that a client uploads is parsed.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::{self, Pid, Resource, Rlimit};

pub const NICENESS: i32 = 10;
/// The address space for libraries, stacks and the arenas of the C library.
const OTHER_MAPPINGS: u64 = 384 << 20;

static CAN_BE_WORKER: AtomicBool = AtomicBool::new(false);

/// Notes that this program's `main` serves the arguments of workers.
pub fn enable() {
    CAN_BE_WORKER.store(true, Ordering::Relaxed);
}

pub(crate) fn is_enabled() -> bool {
    CAN_BE_WORKER.load(Ordering::Relaxed)
}

/// The program to start as a worker. The link stays valid when an upgrade replaces the file.
pub fn program() -> &'static str {
    if is_enabled() { "/proc/self/exe" } else { "fed-node" }
}

/// A command for a child that [`cap`] can limit.
pub fn command() -> Command {
    let mut command = Command::new(program());
    std::os::unix::process::CommandExt::arg0(&mut command, "fed-node");
    // The allocator would otherwise reserve 1 GiB at once, to which the limit would not apply.
    command.env("MIMALLOC_ARENA_RESERVE", "32MiB");
    command
}

/// Before Linux 4.7, `RLIMIT_DATA` does not cover `mmap`, from which the allocator takes all memory.
fn limits_mappings(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse::<u32>);
    matches!((numbers.next(), numbers.next()), (Some(Ok(major)), Some(Ok(minor))) if (major, minor) >= (4, 7))
}

/// Limits a child that has no input yet, and lets it yield to the node. A sandbox may forbid each of these.
pub fn cap(child: u32, memory: u64, cpu_seconds: u64) {
    let Some(pid) = Pid::from_raw(child.cast_signed()) else {
        return;
    };
    let mapped = || std::fs::metadata(program()).map_or(0, |file| file.len()) + OTHER_MAPPINGS;
    let memory = match limits_mappings(&rustix::system::uname().release().to_string_lossy()) {
        true => (Resource::Data, memory),
        false => (Resource::As, memory.saturating_add(mapped())),
    };
    for (resource, most) in [memory, (Resource::Cpu, cpu_seconds), (Resource::Core, 0)] {
        let (current, maximum) = (Some(most), Some(most));
        let _ = process::prlimit(Some(pid), resource, Rlimit { current, maximum });
    }
    let _ = process::setpriority_process(Some(pid), NICENESS);
    let _ = std::fs::write(format!("/proc/{child}/oom_score_adj"), "1000");
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_old_or_unknown_kernel_gets_a_limit_on_the_address_space() {
        let releases = ["3.10.0-1160.el7.x86_64", "4.4.0", "", "4.7-rc1", "4.18.0", "6.1.0"];
        assert_eq!(
            releases.map(super::limits_mappings),
            [false, false, false, true, true, true]
        );
    }
}
