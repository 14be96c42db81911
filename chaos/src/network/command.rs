//! Running the small system commands (ip, nft) that make up a network.

use std::process::Command;

use super::NetworkError;
use crate::process::launcher::output_with;

/// Runs a command to its end and gives what it printed.
pub(super) fn run(program: &str, args: &[&str]) -> Result<String, NetworkError> {
    finish(Command::new(program).args(args), "")
}

/// Runs a command with `input` on its stdin, and returns its stdout.
///
/// # Errors
/// If it cannot be started or fails. The error holds the command line and its output.
pub fn finish(command: &mut Command, input: &str) -> Result<String, NetworkError> {
    let words: Vec<_> = std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let failed = |why: String| NetworkError::Command {
        command: words.join(" "),
        why,
    };
    let output = output_with(command, input.as_bytes()).map_err(|error| failed(error.to_string()))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        let said = [output.stderr, output.stdout].concat();
        Err(failed(format!(
            "{}: {}",
            output.status,
            String::from_utf8_lossy(&said).trim()
        )))
    }
}
