//! Runs `doctor`, an import or an export for the console, as a child process with the token of the session.
//!
//! The console thereby has the command line's formats and checks, the node enforces the session's role on every
//! request of the child, and no uploaded file is parsed in the process that runs Raft.

use std::os::unix::process::ExitStatusExt;
use std::path::{Path as FilePath, PathBuf};
use std::process::{Output, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Query, Request, State};
use fed_node_base::child;
use fed_node_base::config::{CONSOLE_SESSION, ConfigFlags};
use fed_node_base::records::shape::{DEVICE, SETTING, Shape, USER};
use futures::StreamExt;
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::server::admit::admit;
use crate::service::auth::rules::path_of;
use crate::service::{ApiService, ServiceError, ServiceResult};

const MAX_UPLOAD: usize = 64 << 20;
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);
const RUN_TIMEOUT: Duration = Duration::from_secs(3_600);
const MAX_MEMORY: u64 = 2 << 30;
/// In the place of a kind: the whole configuration.
const CONFIG: &str = "config";

static RUNNING: Semaphore = Semaphore::const_new(2);
/// The configuration file and flags with which this node was started.
static STARTED_WITH: OnceLock<(Option<PathBuf>, ConfigFlags)> = OnceLock::new();

/// Lets child processes load the node's configuration. Without it, the console runs no commands.
pub fn enable(file: Option<&FilePath>, flags: &ConfigFlags) {
    STARTED_WITH.get_or_init(|| (file.map(FilePath::to_owned), flags.clone()));
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Options {
    kind: String,
    dry_run: bool,
    /// `--update` for users, `--prune` for the whole configuration.
    overwrite: bool,
}

/// The operation whose role the command needs, and its arguments. No text of the request is among them.
fn arguments(name: &str, options: &Options) -> Option<(&'static str, Vec<&'static str>)> {
    let kind = Shape::named(&options.kind)
        .map(|shape| shape.name)
        .filter(|name| ![SETTING, DEVICE].contains(name));
    let kind = kind.or((options.kind == CONFIG).then_some(CONFIG));
    let (verb, overwrite) = match (name, kind) {
        ("doctor", _) => return Some(("Drift", vec!["doctor", "-o", "json"])),
        ("export", Some(USER)) => return Some(("ListRecords", vec![USER, "export", "--without-secrets"])),
        ("export", Some(kind)) => return Some(("ListRecords", vec![kind, "export"])),
        ("import", Some(CONFIG)) => ("apply", Some("--prune")),
        ("import", Some(kind)) => ("import", (kind == USER).then_some("--update")),
        _ => return None,
    };
    let mut arguments = vec![kind?, verb, "-", if options.dry_run { "--dry-run" } else { "--yes" }];
    arguments.extend(overwrite.filter(|_| options.overwrite));
    Some(("WriteRecords", arguments))
}

pub(super) async fn handle(
    State(service): State<ApiService>,
    Path(name): Path<String>,
    Query(options): Query<Options>,
    request: Request,
) -> ServiceResult<Json<Value>> {
    let (operation, arguments) =
        arguments(&name, &options).ok_or_else(|| ServiceError::not_found("no such command"))?;
    let (head, body) = request.into_parts();
    let caller = admit(&service, &path_of(operation), &head.headers, &head.extensions).await?;
    super::require_session(&caller)?;
    let header = head.headers.get("authorization").and_then(|value| value.to_str().ok());
    let token = header
        .and_then(|value| value.split_whitespace().next_back())
        .unwrap_or_default();
    let unavailable = || ServiceError::failed_precondition("this node was not started by `fed-node run`");
    let (file, flags) = STARTED_WITH.get().ok_or_else(unavailable)?;
    let permit = RUNNING.acquire().await;
    let upload = if name == "import" { body } else { Body::empty() };

    let mut command = Command::from(child::command());
    for name in [
        "FED_SERVER",
        "FED_SERVER_NAME",
        "FED_CA",
        "FED_TOKEN_FILE",
        "NOTIFY_SOCKET",
    ] {
        command.env_remove(name);
    }
    command
        .args(arguments)
        .envs(file.iter().map(|file| ("FED_CONFIG", file)))
        .envs(flags.values().map(|(key, value)| (key.env(), value)))
        .env(CONSOLE_SESSION, token)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    // In a task of its own, so that closing the browser does not interrupt an import.
    let task = tokio::spawn(async move {
        let _permit = permit;
        let output = timeout(RUN_TIMEOUT, run(command, upload)).await;
        output.map_err(failed)?
    });
    let output = task.await.map_err(failed)??;
    Ok(Json(json!({
        "exit_code": output.status.code(),
        "output": String::from_utf8_lossy(&output.stdout),
        "messages": String::from_utf8_lossy(&output.stderr),
    })))
}

fn failed(error: impl std::fmt::Display) -> ServiceError {
    ServiceError::internal(format!("failed to run the command: {error}"))
}

/// Passes the upload on as it arrives, so that the node does not hold it.
async fn run(mut command: Command, upload: Body) -> ServiceResult<Output> {
    let mut child = command.spawn().map_err(failed)?;
    child::cap(child.id().unwrap_or_default(), MAX_MEMORY, RUN_TIMEOUT.as_secs());
    let mut stdin = child.stdin.take().ok_or_else(|| failed("it has no input"))?;
    let send = async {
        let (mut chunks, mut left) = (upload.into_data_stream(), MAX_UPLOAD);
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.ok()?;
            left = left.checked_sub(chunk.len())?;
            // A child that stops reading reports its own reason.
            let _ = stdin.write_all(&chunk).await;
        }
        Some(())
    };
    if timeout(UPLOAD_TIMEOUT, send).await != Ok(Some(())) {
        // Before it sees the end of its input, and imports a part.
        let _ = child.kill().await;
        return Err(ServiceError::invalid_argument(
            "the file must have at most 64 MiB, and arrive within a minute",
        ));
    }
    drop(stdin);
    let output = child.wait_with_output().await.map_err(failed)?;
    if output.status.signal() == Some(Signal::ABORT.as_raw()) {
        let why = format!(
            "the command needs more than {} GiB of memory: split the file",
            MAX_MEMORY >> 30
        );
        return Err(ServiceError::invalid_argument(why));
    }
    Ok(output)
}
