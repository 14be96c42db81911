//! The process around a command: its arguments, runtime and exit code.

use std::io::IsTerminal;
use std::process::ExitCode;

use fed_node_base::datadir::temporary::give_way_to_an_interruption;
use fed_node_base::{Failure, talk};
use fed_node_daemon::service::sql::worker::serve_if_sql_worker;

use super::program::parse_arguments;
use super::table::execute;

/// Runs the `fed-node` program. A binary that awaited [`execute`] itself would compile all of its futures again.
pub fn main() -> ExitCode {
    serve_if_sql_worker();
    let matches = match parse_arguments(&Vec::from_iter(std::env::args_os())) {
        Ok(matches) => matches,
        Err(error) => return not_parsed(&error),
    };
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    if !matches!(matches.subcommand_name(), Some("run" | "dev" | "check")) {
        // One worker serves the connection and signals while the command blocks the main thread.
        runtime.worker_threads(1);
    }
    let runtime = match runtime.enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&Failure::failed(format!("cannot start: {error}"))),
    };
    let outcome = runtime.block_on(execute(&matches));
    give_way_to_an_interruption();
    // A blocking read of stdin must not delay the exit.
    runtime.shutdown_background();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failed(&failure),
    }
}

/// Prints a failure and returns its exit code.
fn failed(failure: &Failure) -> ExitCode {
    if !failure.message.is_empty() {
        talk!("fed-node: {failure}");
        hint(failure);
    }
    ExitCode::from(failure.exit.code())
}

/// Prints the parser's message. `--help` and `--version` arrive as errors too, but succeed and go to stdout.
fn not_parsed(error: &clap::Error) -> ExitCode {
    let printed = error.print();
    if !error.use_stderr() {
        return match printed {
            Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => failed(&Failure::failed(format!(
                "the text could not be written to stdout: {error}"
            ))),
            // A closed pipe is not a failure.
            _ => ExitCode::SUCCESS,
        };
    }
    let failure = Failure::usage("");
    talk!("[{}]", failure.code);
    ExitCode::from(failure.exit.code())
}

/// Points an interactive user to the explanation of the error code.
fn hint(failure: &Failure) {
    if std::io::stderr().is_terminal() {
        talk!("(more: fed-node explain {})", failure.code);
    }
}
