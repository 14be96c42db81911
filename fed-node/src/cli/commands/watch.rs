//! `watch`: changes as they happen.

use fed_client::Error;
use fed_node_admin::client::Client;
use fed_node_base::codes::Code;
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_proto::client as pb;
use serde::Serialize;

use crate::cli::args::{Output, WatchArgs};
use crate::cli::output::{emit, print_line};
use crate::cli::views::BindingView;

#[derive(Serialize)]
struct EventView {
    revision: u64,
    event: String,
    object: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    binding: Option<BindingView>,
    #[serde(skip_serializing_if = "String::is_empty")]
    why: String,
}

pub(super) async fn watch(client: &Client, args: &WatchArgs, output: Output) -> Outcome {
    let mut watch = client.library.watch(args.after).await?;
    talk!("watching at {}; press Ctrl-C to stop", client.address);
    let mut left = args.count.unwrap_or(u64::MAX);
    loop {
        let events = watch.next().await.map_err(|error| ended(error, watch.revision()))?;
        // A revision is shown whole: whoever goes on after it has missed nothing.
        left = left.saturating_sub(events.events.len() as u64);
        for event in events.events {
            show(event, events.revision, output)?;
        }
        if left == 0 {
            return Ok(());
        }
    }
}

fn ended(error: Error, last: u64) -> Failure {
    let (exit, text) = match error {
        Error::Compacted { oldest } => (
            Exit::Refused,
            format!(
                "the changes after revision {last} are no longer kept; list the current state, then watch from \
                 revision {oldest} or later"
            ),
        ),
        Error::WatchClosed => (
            Exit::Unavailable,
            format!("the node is stopping and closed the watch; resume at another with --server and --after {last}"),
        ),
        error => return error.into(),
    };
    Failure::new(exit, text).coded(Code::WatchEnded)
}

fn show(event: pb::Event, revision: u64, output: Output) -> Outcome {
    let binding: Option<BindingView> = event.binding.map(Into::into);
    match output {
        Output::Json => print_line(&EventView {
            revision,
            event: event.kind,
            object: event.object,
            binding,
            why: event.why,
        }),
        Output::Table => {
            let what = event.kind.replace('_', " ");
            let detail = binding.map_or(event.object, |binding| binding.line());
            let why = if event.why.is_empty() {
                String::new()
            } else {
                format!(" ({})", event.why.replace('_', " "))
            };
            emit(&format!("{revision:>8}  {what:<16}  {detail}{why}"))
        }
    }
}
