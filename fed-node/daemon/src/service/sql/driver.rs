//! Runs one statement in a worker, and answers the worker's requests for rows.

use std::collections::BTreeMap;
use std::time::Duration;

use fed_core::map::MapView;
use fed_core::records::Role;
use fed_node_base::records::sql_settings::MEMORY_MB;
use fed_proto::client as pb;
use fed_raft::Snapshot;
use tokio::time::{Instant, timeout, timeout_at};

use super::Sql;
use super::catalog::{Lister, Source, TABLES};
use super::gather::gather;
use super::pool::Worker;
use super::protocol::{Fault, Job, Message, Part, Scope, Statement};
use super::replicated::Replicated;
use crate::service::{ApiService, ServiceError, ServiceResult};

/// Longest wait for Asterisk to list a table.
const LISTING: Duration = Duration::from_secs(10);

pub(super) struct Driver<'a> {
    sql: &'a Sql,
    /// `None` at a node without a replica of the map.
    member: Option<ApiService>,
    deadline: Instant,
    consistency: i32,
    /// Taken when the first replicated table is read, so that other queries need no quorum.
    snapshot: Option<ServiceResult<(Snapshot, pb::Freshness)>>,
    /// The reason for each node whose rows are absent.
    pub(super) missing: BTreeMap<String, String>,
}

impl<'a> Driver<'a> {
    pub(super) fn new(sql: &'a Sql, member: Option<ApiService>, time: Duration, consistency: i32) -> Self {
        Self {
            sql,
            member,
            deadline: Instant::now() + time,
            consistency,
            snapshot: None,
            missing: BTreeMap::new(),
        }
    }

    /// The state of the map that was read, or why it could not be read.
    pub(super) fn freshness(&self) -> Result<Option<pb::Freshness>, ServiceError> {
        Ok(self.snapshot.clone().transpose()?.map(|(_, freshness)| freshness))
    }

    fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Dropping the future kills the worker.
    pub(super) async fn run(&mut self, statement: Statement, scope: Scope) -> Result<Part, Fault> {
        let sql = self.sql;
        let pool = match scope {
            Scope::Federation { .. } => &sql.coordinators,
            Scope::Node { .. } => &sql.mappers,
        };
        let memory_mb = MEMORY_MB
            .read(&sql.services.port.local().view())
            .map_err(Fault::unavailable)?;
        let (mut worker, _permit) = pool.take(memory_mb, self.deadline).await?;
        let job = Job {
            statement,
            scope,
            memory_mb,
        };
        let last = timeout_at(self.deadline, self.serve(&mut worker, job))
            .await
            .map_err(|_| {
                Fault::Limit("the query exceeded its time limit: read fewer rows, or raise the timeout".to_owned())
            })??;
        if matches!(
            last,
            Message::Rows(_) | Message::Failed(Fault::Invalid(_) | Fault::Denied(_) | Fault::Unavailable(_))
        ) {
            pool.put(worker);
        }
        last.into_result()
    }

    /// Returns the worker's last message.
    async fn serve(&mut self, worker: &mut Worker, job: Job) -> Result<Message, Fault> {
        let role = job.statement.role;
        worker.send(Message::Run(job)).await?;
        loop {
            let reply = match worker.receive().await? {
                Message::Load { table, key } => self.load(role, &table, key.as_deref()).await,
                Message::Gather {
                    statement,
                    nodes,
                    is_map,
                } => {
                    let (statement, time) = (Statement { role, ..statement }, self.remaining());
                    gather(&self.sql.services, statement, nodes, is_map, time, &mut self.missing).await
                }
                last => return Ok(last),
            };
            match reply {
                Ok(parts) => {
                    for part in parts {
                        worker.send(Message::Rows(part)).await?;
                    }
                    worker.send(Message::End).await?;
                }
                Err(fault) => worker.send(Message::Failed(fault)).await?,
            }
        }
    }

    async fn load(&mut self, role: Role, name: &str, key: Option<&str>) -> Result<Vec<Part>, Fault> {
        let table = TABLES
            .iter()
            .find(|table| table.name == name)
            .ok_or_else(Fault::unexpected)?;
        table.authorize(role)?;
        match table.source {
            Source::Replicated(source) => self.read_map(source, key).await,
            // A node without Asterisk can hold the recordings of one that has left.
            Source::Live(lister) if self.sql.has_asterisk || name == "recordings" => Ok(vec![self.list(lister).await?]),
            Source::Catalog(describe) => {
                let readable = TABLES.iter().filter(|table| role.holds(table.role));
                Ok(vec![Part::of(readable.flat_map(describe).collect())])
            }
            // If there is a call record store, the worker reads it directly.
            Source::Live(_) | Source::CallRecords | Source::View(_) => Ok(Vec::new()),
        }
    }

    async fn read_map(&mut self, source: Replicated, key: Option<&str>) -> Result<Vec<Part>, Fault> {
        let member = self
            .member
            .as_ref()
            .ok_or_else(|| Fault::unavailable("it has no replica of the map: join in the reduce statement"))?;
        let taken = match self.snapshot.take() {
            Some(taken) => taken,
            None => member.snapshot(self.consistency).await,
        };
        let (snapshot, _) = self.snapshot.insert(taken).clone().map_err(Fault::unavailable)?;
        let (mut parts, mut next) = (Vec::new(), Some(String::new()));
        while let Some(after) = next {
            let read = || {
                source
                    .page(&MapView::new(&snapshot), key, &after)
                    .map(|(rows, last)| (Part::of(rows), last))
            };
            let (part, last) = member.0.asked.blocking.run(read).await.map_err(Fault::unavailable)?;
            parts.push(part);
            next = last;
            // Lets the deadline end a long scan.
            tokio::task::yield_now().await;
        }
        Ok(parts)
    }

    async fn list(&self, lister: Lister) -> Result<Part, Fault> {
        let (services, name) = (self.sql.services.clone(), self.sql.name.clone());
        let listed = async {
            let turn = self.sql.listing.clone().lock_owned().await;
            // A task of its own, because Asterisk finishes a listing even if the query is cancelled.
            let task = tokio::spawn(async move {
                let mut rows = lister(services).await.map_err(Fault::Unavailable)?;
                drop(turn);
                rows.iter_mut().for_each(|row| row.insert(0, name.as_str().into()));
                Ok(Part::of(rows))
            });
            task.await.map_err(Fault::unavailable)?
        };
        let listed = timeout(LISTING.min(self.remaining() / 2), listed).await;
        listed.map_err(|_| Fault::unavailable("its Asterisk did not answer in time"))?
    }
}
