//! `check calls`: test calls between the servers, as a table with the causes of failures.

use clap::{Arg, Command};
use fed_node_admin::client::Client;
use fed_node_base::{Exit, Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::checks_client::ChecksClient;
use serde_json::{Value, json};

use crate::cli::output::{Rendered, print, table as columns};
use crate::cli::{Intent, table};

pub(in crate::cli) fn extend(root: Command) -> Command {
    table::extend_at(root, &["check"], |check| {
        let nodes = Arg::new("nodes").value_name("NODE").num_args(0..);
        let calls = Command::new("calls")
            .about("Place test calls between the servers, and try their services")
            .long_about(
                "Place test calls between the servers, and try a bridge, a sound, a queue and a mailbox at each.\n\n\
                 No phone rings, no provider is used, and no record or message remains. Each server calls up to five\n\
                 others. Exits with 10 if a test fails, and with 9 if one could not run.",
            );
        check.subcommand(calls.arg(nodes.help("Test only these servers")))
    })
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<Vec<String>> {
    let own = table::below(matches, &["check", "calls"])?;
    Some(own.get_many("nodes").into_iter().flatten().cloned().collect())
}

pub(crate) async fn run(client: &Client, nodes: Vec<String>, intent: Intent) -> Outcome {
    if intent.dry_run {
        return Err(Failure::usage(
            "this command does not change the federation: omit --dry-run",
        ));
    }
    let mut request = pb::CheckCallsRequest::default();
    request.nodes = nodes;
    let reply = ChecksClient::new(client.channel()).check_calls(request).await;
    report(&reply.map_err(Failure::of_read)?.into_inner(), intent)
}

/// Prints a check, and grades it.
pub(super) fn report(check: &pb::CallCheck, intent: Intent) -> Outcome {
    print(
        intent.output,
        &Rendered {
            text: text(check),
            data: data(check),
        },
    )?;
    let failures = check.problems.iter().filter(|problem| problem.is_failure).count();
    match (failures, check.problems.len()) {
        (0, 0) if check.servers.is_empty() && check.calls.is_empty() => {
            Err(Failure::new(Exit::Warned, "no server with an Asterisk was tested"))
        }
        (0, 0) => Ok(()),
        (0, _) => Err(Failure::new(Exit::Warned, "some tests could not run, or have warnings")),
        _ => Err(Failure::new(Exit::Broken, format!("{failures} broken"))),
    }
}

fn mark(result: Option<bool>) -> String {
    result.map_or("-", |works| if works { "ok" } else { "FAIL" }).to_owned()
}

fn text(check: &pb::CallCheck) -> String {
    let calls = check.calls.iter().map(|call| {
        let [signalling, out, back, keys] = [call.signalling, call.audio_out, call.audio_back, call.keys].map(mark);
        let delay = call.delay_ms.map_or("-".to_owned(), |ms| format!("{ms} ms"));
        [call.from.clone(), call.to.clone(), signalling, out, back, keys, delay]
    });
    let servers = check.servers.iter().map(|of| {
        [
            of.name.clone(),
            mark(of.bridge),
            mark(of.sound),
            mark(of.queue),
            mark(of.mailbox),
        ]
    });
    let head = ["FROM", "TO", "SIGNALLING", "AUDIO OUT", "AUDIO BACK", "KEYS", "DELAY"];
    let mut parts = Vec::from_iter((!check.calls.is_empty()).then(|| columns(head, calls)));
    parts.extend(
        (!check.servers.is_empty()).then(|| columns(["SERVER", "BRIDGE", "SOUND", "QUEUE", "MAILBOX"], servers)),
    );
    parts.splice(
        ..0,
        check.problems.iter().map(|problem| {
            let grade = if problem.is_failure { "FAIL" } else { "WARN" };
            let quote = (!problem.quote.is_empty()).then(|| format!("\n      log:  {}", problem.quote));
            format!(
                "{grade}  {}{}\n      fix:  {}",
                problem.cause,
                quote.unwrap_or_default(),
                problem.remedy
            )
        }),
    );
    parts.join("\n\n")
}

fn data(check: &pb::CallCheck) -> Value {
    let call = |of: &pb::CheckedCall| {
        json!({
            "from": of.from, "to": of.to, "signalling": of.signalling, "audio_out": of.audio_out,
            "audio_back": of.audio_back, "keys": of.keys, "delay_ms": of.delay_ms,
        })
    };
    let server = |of: &pb::CheckedServer| json!({"name": of.name, "bridge": of.bridge, "sound": of.sound, "queue": of.queue, "mailbox": of.mailbox});
    let problem = |of: &pb::CheckProblem| json!({"is_failure": of.is_failure, "cause": of.cause, "remedy": of.remedy, "quote": of.quote});
    json!({
        "calls": Value::from_iter(check.calls.iter().map(call)),
        "servers": Value::from_iter(check.servers.iter().map(server)),
        "problems": Value::from_iter(check.problems.iter().map(problem)),
    })
}
