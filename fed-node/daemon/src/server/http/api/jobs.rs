//! The routes for imports, exports, the whole configuration and `doctor`. Each runs in a child process, which is a client
//! of this node in the caller's name.
//!
//! So they have the command line's formats and checks, the node enforces the caller's role on every request of the
//! child, and no uploaded file is parsed in the process that runs Raft.

use std::os::unix::process::ExitStatusExt;
use std::path::{Path as FilePath, PathBuf};
use std::process::{Output, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use fed_node_base::child;
use fed_node_base::codes::Code;
use fed_node_base::config::{CONSOLE_SESSION, ConfigFlags};
use fed_node_base::job::{self, ImportOptions, Job, JobFailure};
use fed_node_base::records::shape::{DEVICE, SETTING, Shape, USER};
use futures::StreamExt;
use rustix::process::Signal;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::handler::{TIMEOUT, discard, refuse_cross_site};
use crate::server::admit::admit;
use crate::server::grpc::{DESCRIPTORS, PACKAGE};
use crate::service::auth::authenticate::now_unix;
use crate::service::auth::rules::path_of;
use crate::service::{ApiService, ErrorKind, ServiceError, ServiceResult};

const MAX_UPLOAD: usize = 64 << 20;
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(60);
const RUN_TIMEOUT: Duration = Duration::from_secs(3_600);
const MAX_MEMORY: u64 = 2 << 30;

static RUNNING: Semaphore = Semaphore::const_new(2);
/// The configuration file and flags with which this node was started.
static STARTED_WITH: OnceLock<(Option<PathBuf>, ConfigFlags)> = OnceLock::new();

/// Lets child processes load the node's configuration. Without it, these routes fail.
pub fn enable(file: Option<&FilePath>, flags: &ConfigFlags) {
    STARTED_WITH.get_or_init(|| (file.map(FilePath::to_owned), flags.clone()));
}

type Options = Result<Query<ImportOptions>, QueryRejection>;

pub(super) fn router(service: ApiService) -> Router {
    let export = |State(service), kind: Option<Path<String>>, request| async move {
        let kind = kind.map(|kind| kind.0);
        let media = if kind.is_some() {
            "text/csv; charset=utf-8"
        } else {
            "text/yaml; charset=utf-8"
        };
        let file = perform(service, Ok(Job::Export { kind }), request).await?;
        ServiceResult::Ok(([("content-type", media), ("cache-control", "no-store")], file))
    };
    let import = |State(service), kind: Option<Path<String>>, options: Options, request| async move {
        let kind = kind.map(|kind| kind.0);
        let job = options.map(|Query(options)| Job::Import { kind, options });
        let job = job.map_err(|why| ServiceError::invalid_argument(why.body_text()));
        report("ImportReport", &perform(service, job, request).await?)
    };
    let doctor = |State(service), request| async move {
        report("DoctorReport", &perform(service, Ok(Job::Doctor), request).await?)
    };
    Router::new()
        .route("/v1/import/{kind}", post(import))
        .route("/v1/export/{kind}", get(export))
        .route("/v1/configuration", get(export).post(import))
        .route("/v1/doctor", get(doctor))
        .with_state(service)
}

fn report(message: &str, encoded: &[u8]) -> ServiceResult<Response> {
    let message = DESCRIPTORS.get_message_by_name(&format!("{PACKAGE}.{message}"));
    let reply = super::json::reply(&message.ok_or_else(|| failed("its reply is unknown"))?, encoded).map_err(failed)?;
    Ok((super::JSON_HEADERS, Json(reply)).into_response())
}

/// The operation whose role a job needs, if the job is valid.
fn operation(job: &Job) -> ServiceResult<&'static str> {
    let (kind, operation) = match job {
        Job::Doctor => return Ok("Drift"),
        Job::Export { kind } => (kind.as_deref(), "ListRecords"),
        Job::Import { kind, options } => {
            let unused = [
                ("prune", options.prune && kind.is_some()),
                ("keep_going", options.keep_going && kind.is_none()),
                ("update", options.update && kind.as_deref() != Some(USER)),
                ("name", options.name.is_some() && kind.as_deref() != Some("blocklist")),
            ];
            if let Some((option, _)) = unused.iter().find(|(_, is_unused)| *is_unused) {
                return Err(ServiceError::invalid_argument(format!(
                    "{option} does not apply to this import"
                )));
            }
            (kind.as_deref(), "WriteRecords")
        }
    };
    let has_file =
        |shape: &Shape| ![SETTING, DEVICE].contains(&shape.name) && !shape.schema.is_some_and(|schema| schema.internal);
    match kind.is_none_or(|kind| Shape::named(kind).is_some_and(has_file)) {
        true => Ok(operation),
        false => Err(ServiceError::not_found("no such kind: name user, or one of /v1/kinds")),
    }
}

/// Returns what the child printed.
async fn perform(service: ApiService, job: ServiceResult<Job>, request: Request) -> ServiceResult<Vec<u8>> {
    let late = |_| ServiceError::deadline_exceeded("the request timed out; an import that has begun continues");
    timeout(TIMEOUT, start(service, job, request)).await.map_err(late)?
}

async fn start(service: ApiService, job: ServiceResult<Job>, request: Request) -> ServiceResult<Vec<u8>> {
    let (head, body) = request.into_parts();
    let admitted = async {
        let job = job?;
        let caller = admit(&service, &path_of(operation(&job)?), &head.headers, &head.extensions).await?;
        refuse_cross_site("application/octet-stream", &head, &caller)?;
        if !matches!(job, Job::Import { .. }) && head.uri.query().is_some_and(|query| !query.is_empty()) {
            return Err(ServiceError::invalid_argument("this route has no parameters"));
        }
        let unavailable = || ServiceError::failed_precondition("this node was not started by `fed-node run`");
        Ok((job, caller, STARTED_WITH.get().ok_or_else(unavailable)?))
    };
    let (job, caller, (file, flags)) = match admitted.await {
        Ok(admitted) => admitted,
        Err(refusal) => {
            discard(&head, body).await;
            return Err(refusal);
        }
    };
    let permit = RUNNING.acquire().await;
    let upload = if matches!(job, Job::Import { .. }) {
        body
    } else {
        Body::empty()
    };

    // That key is accepted only on a command line.
    let (plaintext, others): (Vec<_>, Vec<_>) = flags.values().partition(|(key, _)| key.name == "security.plaintext");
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
        .args([job::COMMAND, &serde_json::to_string(&job).map_err(failed)?])
        .envs(file.iter().map(|file| ("FED_CONFIG", file)))
        .envs(others.iter().map(|(key, value)| (key.env(), value)))
        .args(plaintext.iter().map(|(_, value)| value))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true);
    // In a task of its own, so that closing the browser does not interrupt an import.
    let task = tokio::spawn(async move {
        let (_permit, sessions) = (permit, &service.0.door.sessions);
        // The caller's own token may need a certificate that the child lacks.
        let token = sessions.delegate(&caller, now_unix() + RUN_TIMEOUT.as_secs());
        command.env(CONSOLE_SESSION, &token);
        let output = timeout(RUN_TIMEOUT, run(command, upload)).await;
        sessions.end(&token);
        output.map_err(failed)?
    });
    let output = task.await.map_err(failed)??;
    match output.status.code() {
        Some(0) => Ok(output.stdout),
        Some(job::FAILED) => Err(error_of(serde_json::from_slice(&output.stdout).map_err(failed)?)),
        _ => Err(failed(output.status)),
    }
}

fn error_of(failure: JobFailure) -> ServiceError {
    let code = failure.code.parse().unwrap_or(Code::Failed);
    let kind = match (failure.exit, code) {
        (_, Code::RoleTooSmall) => ErrorKind::PermissionDenied,
        (_, Code::NotAuthenticated) => ErrorKind::Unauthenticated,
        (_, Code::ChangedMeanwhile) => ErrorKind::Aborted,
        (2, _) => ErrorKind::InvalidArgument,
        (3, _) => ErrorKind::FailedPrecondition,
        (4, _) => ErrorKind::NotFound,
        (5, _) => ErrorKind::Unavailable,
        (6, _) => ErrorKind::DeadlineExceeded,
        _ => ErrorKind::Internal,
    };
    ServiceError::new(kind, failure.message).coded(code)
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
