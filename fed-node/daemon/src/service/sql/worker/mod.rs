//! The process in which statements run. It holds no secret, yields the CPU to its node, and can be killed at any time.

mod engine;
mod rows;
mod scan;
pub(super) mod value;
mod vtab;

use std::io::Write;

use fed_node_base::child::{self, NICENESS};

use super::protocol::{Fault, Message, Part};

pub(super) const ARGUMENT: &str = "--sql-worker";

/// Runs SQL statements or converts audio, and exits, if a node started this process as its worker. Otherwise returns at once.
///
/// A program that embeds a node calls this first in `main`, or must have the same version of `fed-node` in its `PATH`.
pub fn serve_if_sql_worker() {
    child::enable();
    fed_node_base::audio::serve_if_worker();
    if std::env::args_os().nth(1).is_none_or(|argument| argument != ARGUMENT) {
        return;
    }
    // A sandbox may forbid these. The limits on time and memory apply regardless.
    let _ = rustix::process::nice(NICENESS);
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let _ = rustix::thread::set_name(c"fed-node-sql");
    std::thread::spawn(exit_with_node);
    while let Ok(Message::Run(job)) = receive() {
        if send(&Message::from_result(engine::run(&job))).is_err() {
            break;
        }
    }
    std::process::exit(0);
}

/// Ends a running statement when the node dies, and so cannot enforce the deadline.
fn exit_with_node() {
    use rustix::event::{PollFd, PollFlags, poll};
    let stdin = std::io::stdin();
    // Without flags, this waits only for the pipe to close.
    while poll(&mut [PollFd::new(&stdin, PollFlags::empty())], None) == Err(rustix::io::Errno::INTR) {}
    std::process::exit(0);
}

fn receive() -> Result<Message, Fault> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).map_err(Fault::unavailable)?;
    Message::decode(&line)
}

fn send(message: &Message) -> Result<(), Fault> {
    let mut stdout = std::io::stdout().lock();
    stdout
        .write_all(message.encode().as_bytes())
        .and_then(|()| stdout.flush())
        .map_err(Fault::unavailable)
}

/// Asks the node for rows.
fn request(message: &Message) -> Result<Vec<Part>, Fault> {
    send(message)?;
    let mut parts = Vec::new();
    loop {
        match receive()? {
            Message::End => return Ok(parts),
            message => parts.push(message.into_result()?),
        }
    }
}
