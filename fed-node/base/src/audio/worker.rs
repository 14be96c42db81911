//! Converts a file in a capped child process. A crafted file can overflow the decoder's stack or exhaust its memory.

use std::io::{self, Read, Write};
use std::process::Stdio;

use super::transcode;
use crate::child;

const ARGUMENT: &str = "--audio-worker";
/// Besides twice the size of the file.
const MEMORY: u64 = 192 << 20;
const CPU_SECONDS: u64 = 60;
/// The exit code with which the output is the reason for the refusal.
const REFUSED: i32 = 3;

/// Converts a file, or says why it cannot be used. Converting the result again does not change it. Blocks.
///
/// # Errors
/// If the child cannot be started.
pub fn convert(file: &[u8]) -> io::Result<Result<Vec<u8>, String>> {
    // A program that embeds a node may not serve workers.
    if !child::is_enabled() {
        return Ok(transcode(file).map_err(|why| why.to_string()));
    }
    let mut command = child::command();
    // Other variables can hold passwords.
    let secrets = std::env::vars_os().filter(|(name, _)| name != "LD_LIBRARY_PATH");
    secrets.for_each(|(name, _)| _ = command.env_remove(name));
    command.arg(ARGUMENT).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut worker = command.stderr(Stdio::null()).spawn()?;
    child::cap(worker.id(), MEMORY + 2 * file.len() as u64, CPU_SECONDS);
    // It writes nothing before it has read all, and its exit status tells of a failure.
    let _ = worker.stdin.take().map(|mut input| input.write_all(file));
    let output = worker.wait_with_output()?;
    Ok(match output.status.code() {
        Some(0) => Ok(output.stdout),
        Some(REFUSED) => Err(String::from_utf8_lossy(&output.stdout).into_owned()),
        _ => Err("the file is damaged: decoding it exceeds the limits of memory or time".to_owned()),
    })
}

/// Converts stdin to stdout and exits, if this process was started for that.
pub fn serve_if_worker() {
    if std::env::args_os().nth(1).is_none_or(|argument| argument != ARGUMENT) {
        return;
    }
    let serve = || {
        let mut file = Vec::new();
        io::stdin().read_to_end(&mut file)?;
        let (output, code) = transcode(&file).map_or_else(|why| (why.to_string().into(), REFUSED), |wav| (wav, 0));
        io::stdout().write_all(&output)?;
        io::stdout().flush().map(|()| code)
    };
    std::process::exit(serve().unwrap_or(1));
}
