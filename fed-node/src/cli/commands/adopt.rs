//! `adopt`: makes this server a home, whose own extensions are mirrored into the map.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, Command, FromArgMatches};
use fed_core::features::home::Home;
use fed_core::kinds::{Body, Kind, Schema};
use fed_node_admin::client::ready::wait_for_asterisks;
use fed_node_admin::client::{Client, records};
use fed_node_admin::features::home::Answers;
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_proto::client as pb;
use fed_proto::client::homes_client::HomesClient;
use serde::Serialize;
use serde_json::json;

use crate::cli::change::{Intent, say};
use crate::cli::output::{Rendered, print, table};
use crate::cli::table::below;

/// How long the node may take to mirror the extensions, and the other servers to get them.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(300);

const CALLBACK: &str = "note: for an hour after a visitor's emergency call, calls to the number that it presented ring that \
    phone first; to spare the main number, give another with --callback";

/// Mirror this server's own extensions into the federation
///
/// The server keeps its configuration, and becomes the home of its extensions. Other servers reach them, its ring groups
/// and its queues through its dialplan, and its phones can register anywhere. The mirror follows each reload.
/// It takes what Asterisk confirms or the dialplan proves, and asks about the rest.
/// Run it again to answer or to change an option, or see `home set`.
#[derive(Debug, Args, Serialize)]
#[command(after_help = "Example:\n  fed-node adopt --dry-run")]
pub(crate) struct AdoptArgs {
    /// Dialplan context of the phones [default: the usual one]
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Digits that other servers dial before this server's numbers
    #[arg(long, value_name = "DIGITS")]
    prefix: Option<String>,
    /// Also publish this number or pattern; repeatable
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    publish: Option<Vec<String>>,
    /// Do not publish this number or pattern; repeatable
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    hide: Option<Vec<String>>,
    /// Emergency number, whatever the dialplan shows; repeatable
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    emergency: Option<Vec<String>>,
    /// Number that is no emergency number here; repeatable, and adds to earlier answers
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    #[serde(skip)]
    no_emergency: Vec<String>,
    /// Number of an endpoint, `none` if it needs none, or nothing to forget the answer; repeatable, and adds to earlier answers
    #[arg(long, value_name = "ENDPOINT=NUMBER", value_delimiter = ',')]
    #[serde(skip)]
    extension: Vec<String>,
    /// The same from a table with the columns `endpoint` and `number`
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    extensions: Option<PathBuf>,
    /// Number or pattern of other servers that this dialplan does not need; repeatable, and adds to earlier answers
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    #[serde(skip)]
    elsewhere: Vec<String>,
    /// Number that visitors' emergency calls present [default: the route's]
    #[arg(long, value_name = "NUMBER")]
    callback: Option<String>,
    /// Context for outside calls of visitors whose home is down [default: none]
    #[arg(long, value_name = "NAME")]
    visitor_context: Option<String>,
    /// Remove the mirror; the server's own configuration stays as it is
    #[arg(long, conflicts_with_all = [
        "context", "prefix", "publish", "hide", "emergency", "no_emergency", "extension", "extensions", "elsewhere", "callback",
        "visitor_context",
    ])]
    #[serde(skip)]
    undo: bool,
}

pub(in crate::cli) fn extend(root: Command) -> Command {
    root.subcommand(AdoptArgs::augment_args(Command::new("adopt")))
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<AdoptArgs> {
    AdoptArgs::from_arg_matches(below(matches, &["adopt"])?).ok()
}

async fn survey(client: &Client, changes: &Body, undo: bool) -> Outcome<pb::SurveyHomeReply> {
    let mut request = pb::SurveyHomeRequest::default();
    (request.changes, request.undo) = (json!(changes).to_string(), undo);
    Ok(HomesClient::new(client.channel())
        .survey_home(request)
        .await?
        .into_inner())
}

/// The node's record, with its revision.
async fn read(client: &Client, node: &str) -> Outcome<Option<(Body, u64)>> {
    match records::get(client, Schema::of::<Home>(), node).await {
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        found => found.map(|of| Some((of.body, of.revision))),
    }
}

/// Writes the planned record, if it is still at the revision `stored`.
async fn store(
    client: &Client,
    planned: &pb::SurveyHomeReply,
    stored: Option<u64>,
    (undo, dry_run): (bool, bool),
) -> Outcome {
    if !planned.obstacles.is_empty() {
        return Err(Failure::failed(format!(
            "nothing was changed: {}",
            planned.obstacles.join("; ")
        )));
    }
    let write = match undo {
        true => stored.map(|_| {
            pb::record_write::What::Delete(pb::DeleteRecordRequest {
                kind: Home::NAME.to_owned(),
                id: planned.node.clone(),
                expect: None,
            })
        }),
        false => {
            let body = serde_json::from_str(&planned.body).map_err(Failure::failed)?;
            Some(records::put(Schema::of::<Home>(), &planned.node, &body, stored)?)
        }
    };
    if let Some(write) = write {
        let request = pb::WriteManyRequest {
            all_or_nothing: true,
            dry_run,
            ..pb::WriteManyRequest::default()
        };
        records::write(client, request, vec![write]).await?;
    }
    Ok(())
}

pub(crate) async fn run(client: &Client, args: AdoptArgs, intent: Intent) -> Outcome {
    let (mut changes, undo): (Body, _) = (serde_json::from_value(json!(args)).map_err(Failure::failed)?, args.undo);
    changes.retain(|_, value| !value.is_null());
    let mut answers = Answers::new(&args.extension, args.no_emergency, args.elsewhere).map_err(Failure::usage)?;
    if let Some(file) = &args.extensions {
        say(&answers.read(file)?);
    }
    let node = client
        .api
        .clone()
        .status(pb::StatusRequest::default())
        .await?
        .into_inner()
        .node_name;
    let planned = loop {
        let (stored, mut changes) = (read(client, &node).await?, changes.clone());
        answers
            .clone()
            .merge(stored.as_ref().map(|(body, _)| body), &mut changes);
        let (stored, planned) = (
            stored.map(|(_, revision)| revision),
            survey(client, &changes, undo).await?,
        );
        match store(client, &planned, stored, (undo, intent.dry_run)).await {
            // The node writes its findings into the same record, as after each reload.
            Err(_) if read(client, &node).await?.map(|(_, revision)| revision) != stored => {}
            written => break written.map(|()| planned)?,
        }
    };
    let shown = match intent.dry_run {
        true => planned,
        false => {
            let mut done = wait(client, undo).await?;
            done.numbers.extend(planned.numbers.into_iter().filter(|_| undo));
            done
        }
    };
    print(intent.output, &render(&shown, undo, intent.dry_run))?;
    if intent.dry_run {
        talk!("nothing was changed (--dry-run)");
    }
    Ok(())
}

/// Waits until the stored record is in effect at every server.
async fn wait(client: &Client, undo: bool) -> Outcome<pb::SurveyHomeReply> {
    let started = Instant::now();
    loop {
        tokio::time::sleep(POLL).await;
        let report = survey(client, &Body::new(), undo).await?;
        if report.pending == 0 {
            let revision = client
                .api
                .clone()
                .status(pb::StatusRequest::default())
                .await?
                .into_inner()
                .revision;
            say(&wait_for_asterisks(client, revision, Vec::new(), TIMEOUT / 4)
                .await
                .notes);
            return Ok(report);
        }
        if started.elapsed() > TIMEOUT {
            return Err(Failure::failed(format!(
                "the change is stored, but {} parts of it are not in effect yet; see `fed-node logs --level warn`",
                report.pending
            )));
        }
    }
}

fn render(report: &pb::SurveyHomeReply, undo: bool, is_dry_run: bool) -> Rendered<serde_json::Value> {
    let (home, node): (Home, _) = (serde_json::from_str(&report.body).unwrap_or_default(), &report.node);
    let extensions = report.numbers.iter().filter(|of| !of.user.is_empty()).count();
    let (all, is) = (report.numbers.len(), if is_dry_run { "would be" } else { "is" });
    let mut lines = Vec::new();
    if undo {
        lines.push(format!(
            "{node} {is} no home; numbers removed from the federation: {all}"
        ));
    } else {
        let rows = report.numbers.iter().map(|of| {
            let roams = [(of.roams, "yes"), (!of.user.is_empty(), "no")]
                .into_iter()
                .find(|(is, _)| *is);
            let cells: [&str; 5] = [
                &of.number,
                &of.published,
                &of.endpoint,
                &of.user,
                roams.map_or("", |(_, text)| text),
            ];
            cells.map(|cell| if cell.is_empty() { "-" } else { cell }.to_owned())
        });
        lines.push(table(["NUMBER", "PUBLISHED AS", "ENDPOINT", "USER", "ROAMS"], rows));
        let (context, others) = (&home.context, all - extensions);
        lines.push(format!(
            "{node} {is} a home; context: {context}, extensions: {extensions}, other numbers: {others}"
        ));
        lines.extend((!report.trunks.is_empty()).then(|| format!("trunks: {}", report.trunks.join(", "))));
        lines.push(match home.emergency_routes.join(", ").as_str() {
            "" => {
                "note: no emergency route was found, which visitors need; name its number with --emergency".to_owned()
            }
            routes => format!("emergency numbers for visitors: {routes}"),
        });
        lines.extend(
            report
                .emergency
                .iter()
                .map(|of| format!("  {} ({}): a visitor's call {}", of.number, of.evidence, of.way)),
        );
        if home.callback.is_none() && !home.emergency_routes.is_empty() {
            lines.push(CALLBACK.to_owned());
        }
    }
    lines.extend(report.notes.iter().map(|text| format!("note: {text}")));
    lines.extend(report.conflicts.iter().map(|text| format!("conflict: {text}")));
    lines.extend(report.questions.iter().map(|text| format!("question: {text}")));
    let entry = |of: &pb::HomeEntry| json!({"number": of.number, "published": of.published, "endpoint": of.endpoint, "user": of.user, "roams": of.roams});
    Rendered {
        text: lines.join("\n"),
        data: json!({
            "node": node,
            "home": (!undo).then_some(home),
            "numbers": Vec::from_iter(report.numbers.iter().map(entry)),
            "conflicts": report.conflicts,
            "notes": report.notes,
            "questions": report.questions,
            "trunks": report.trunks,
            "unadopted": Vec::from_iter(report.unadopted.iter().map(|of| json!({"endpoint": of.endpoint, "reason": of.reason}))),
            "emergency": Vec::from_iter(report.emergency.iter().map(|of| json!({"number": of.number, "evidence": of.evidence, "way": of.way}))),
        }),
    }
}
