//! `dev`: runs a local federation with simulated Asterisks.
//!
//! Each node is a separate `fed-node run` process. Everything listens on loopback and lives in a temporary folder.
//! Commands on stdin register phones and kill or restart nodes. `quit` or a signal stops it; the end of stdin does not,
//! so it can run in the background.

mod console;
mod federation;
mod node;
mod office;

use std::convert::Infallible;
use std::io::IsTerminal;
use std::time::Duration;

use fed_node_base::{Failure, Outcome, talk};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use crate::cli::DevArgs;
use federation::DevFederation;

/// `dev`
///
/// # Errors
/// When a node does not come up; its log says why.
pub async fn dev(args: &DevArgs) -> Outcome {
    talk!("starting {} nodes, each with a simulated Asterisk ...", args.nodes);
    let mut federation = DevFederation::start(args.nodes).await?;
    federation.open_office().await?;
    let link = federation.login_link().await?;
    talk!("{}", federation.welcome(&link));
    let failed = if args.no_wait {
        0
    } else {
        converse(&mut federation).await?
    };
    federation.stop().await;
    // Somebody trying things out has seen it; a script has to be told.
    if failed == 0 || std::io::stdin().is_terminal() {
        Ok(())
    } else {
        Err(Failure::failed(format!("failed console commands: {failed}")))
    }
}

/// Obeys lines until `quit` or a signal; how many lines failed.
async fn converse(federation: &mut DevFederation) -> Outcome<usize> {
    let interactive = std::io::stdin().is_terminal();
    let mut lines = lines_of_stdin();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut failed = 0;
    loop {
        if interactive {
            fed_node_base::terminal::ask(format_args!("dev> "));
        }
        let line = tokio::select! {
            Some(line) = lines.recv() => line,
            never = follow_drains(federation) => match never {},
            _ = tokio::signal::ctrl_c() => return Ok(failed),
            _ = terminate.recv() => return Ok(failed),
        };
        let why = match console::parse(&line) {
            Ok(None) => continue,
            Ok(Some(console::Line::Quit)) => return Ok(failed),
            Ok(Some(line)) => match federation.obey(line).await {
                Ok(said) => {
                    println!("{said}");
                    continue;
                }
                Err(failure) => failure.message,
            },
            Err(why) => why,
        };
        talk!("{why}");
        failed += 1;
    }
}

async fn follow_drains(federation: &DevFederation) -> Infallible {
    loop {
        // Fails while the console has killed the nodes.
        let _ = federation.follow_drains().await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Lines of stdin, read on a thread of their own: a blocked read ends with the process.
fn lines_of_stdin() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}
