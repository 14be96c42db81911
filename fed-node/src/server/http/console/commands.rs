//! Runs `doctor`, an import or an export for the console, as a child process with the token of the session.
//!
//! The console thereby has the command line's formats and checks, the node enforces the session's role on every
//! request of the child, and no uploaded file is parsed in the process that runs Raft.

use std::path::{Path as FilePath, PathBuf};
use std::process::{Output, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, Request, State};
use rustix::process::{self, Pid, Resource, Rlimit};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::config::{CONSOLE_SESSION, ConfigFlags};
use crate::server::admit::admit;
use crate::service::auth::rules::path_of;
use crate::service::records::shape::{DEVICE, SETTING, Shape, USER};
use crate::service::sql::worker;
use crate::service::{ApiService, ServiceError, ServiceResult};

const MAX_UPLOAD: usize = 64 << 20;
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);
const RUN_TIMEOUT: Duration = Duration::from_secs(3_600);
const MAX_MEMORY: u64 = 4 << 30;
/// In the place of a kind: the whole configuration.
const CONFIG: &str = "config";

static RUNNING: Semaphore = Semaphore::const_new(2);
/// The configuration file and flags with which this node was started.
static STARTED_WITH: OnceLock<(Option<PathBuf>, ConfigFlags)> = OnceLock::new();

/// Lets child processes load the node's configuration. Without it, the console runs no commands.
pub(crate) fn enable(file: Option<&FilePath>, flags: &ConfigFlags) {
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
    let upload = match name.as_str() {
        "import" => timeout(UPLOAD_TIMEOUT, axum::body::to_bytes(body, MAX_UPLOAD)).await,
        _ => Ok(Ok(Bytes::new())),
    };
    let Ok(Ok(upload)) = upload else {
        return Err(ServiceError::invalid_argument(
            "the file must have at most 64 MiB, and arrive within a minute",
        ));
    };

    let mut command = Command::new(worker::program());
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
        .arg0("fed-node")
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
        timeout(RUN_TIMEOUT, run(command, upload)).await?
    });
    let output = task.await.unwrap_or_else(|error| Err(error.into()));
    let output = output.map_err(|error| ServiceError::internal(format!("failed to run the command: {error}")))?;
    Ok(Json(json!({
        "exit_code": output.status.code(),
        "output": String::from_utf8_lossy(&output.stdout),
        "messages": String::from_utf8_lossy(&output.stderr),
    })))
}

async fn run(mut command: Command, upload: Bytes) -> std::io::Result<Output> {
    let mut child = command.spawn()?;
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        // Before the child has its input. A sandbox may forbid these.
        let memory = Rlimit {
            current: Some(MAX_MEMORY),
            maximum: Some(MAX_MEMORY),
        };
        let _ = process::prlimit(Some(pid), Resource::Data, memory);
        let _ = process::setpriority_process(Some(pid), worker::NICENESS);
        let _ = std::fs::write(format!("/proc/{}/oom_score_adj", pid.as_raw_nonzero()), "1000");
    }
    let stdin = child.stdin.take();
    let send = async move {
        if let Some(mut stdin) = stdin {
            // A child that stops reading reports its own reason.
            let _ = stdin.write_all(&upload).await;
        }
    };
    tokio::join!(send, child.wait_with_output()).1
}
