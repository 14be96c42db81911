//! Worker processes: started on demand, reused, and killed when they are dropped.

use std::process::Stdio;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout_at};

use super::protocol::{Fault, Message};
use super::worker;

const WORKERS: usize = 4;
const IDLE: Duration = Duration::from_secs(30);

pub(super) struct Pool {
    permits: Semaphore,
    idle: Mutex<Vec<(Worker, Instant)>>,
}

impl Default for Pool {
    fn default() -> Self {
        Self {
            permits: Semaphore::new(WORKERS),
            idle: Mutex::default(),
        }
    }
}

impl Pool {
    pub(super) async fn take(&self, memory_mb: u32, deadline: Instant) -> Result<(Worker, SemaphorePermit<'_>), Fault> {
        let Ok(Ok(permit)) = timeout_at(deadline, self.permits.acquire()).await else {
            return Err(Fault::Busy);
        };
        if let Some(worker) = self.reusable(memory_mb) {
            return Ok((worker, permit));
        }
        let started = tokio::task::spawn_blocking(move || Worker::start(memory_mb)).await;
        Ok((started.map_err(Fault::unavailable)??, permit))
    }

    fn reusable(&self, memory_mb: u32) -> Option<Worker> {
        let mut idle = self.idle.lock();
        // A process cannot raise SQLite's heap limit.
        idle.retain_mut(|(worker, _)| worker.memory_mb == memory_mb && matches!(worker.child.try_wait(), Ok(None)));
        idle.pop().map(|(worker, _)| worker)
    }

    /// Keeps a worker that has finished its job.
    pub(super) fn put(&self, worker: Worker) {
        self.idle.lock().push((worker, Instant::now()));
    }

    pub(super) async fn retire_idle(&self) {
        loop {
            // An idle worker keeps the memory of its last query.
            sleep(IDLE).await;
            self.idle.lock().retain(|(_, since)| since.elapsed() < IDLE);
        }
    }
}

pub(super) struct Worker {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    memory_mb: u32,
}

impl Worker {
    fn start(memory_mb: u32) -> Result<Self, Fault> {
        // Other variables can hold passwords.
        let environment =
            std::env::vars_os().filter(|(name, _)| matches!(name.to_str(), Some("PATH" | "TZ" | "LD_LIBRARY_PATH")));
        let mut child = Command::new(fed_node_base::child::program())
            .arg0("fed-node")
            .arg(worker::ARGUMENT)
            .env_clear()
            .envs(environment)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Fault::Unavailable(format!("failed to start an SQL worker: {error}")))?;
        let (input, output) = child.stdin.take().zip(child.stdout.take()).ok_or_else(ended)?;
        Ok(Self {
            child,
            input,
            output: BufReader::new(output),
            memory_mb,
        })
    }

    pub(super) async fn send(&mut self, message: Message) -> Result<(), Fault> {
        self.input
            .write_all(message.encode().as_bytes())
            .await
            .map_err(|_| ended())
    }

    pub(super) async fn receive(&mut self) -> Result<Message, Fault> {
        let mut line = String::new();
        match self.output.read_line(&mut line).await {
            Ok(1..) => Message::decode(&line),
            _ => Err(ended()),
        }
    }
}

fn ended() -> Fault {
    Fault::unavailable("the SQL worker ended unexpectedly; the host may be out of memory")
}
