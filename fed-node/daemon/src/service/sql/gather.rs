//! Runs a statement at several nodes in parallel, each over its own rows.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use fed_ari::services::{PeerError, Services};
use fed_ari::services::{PeerRequest, Senders};
use fed_proto::client as pb;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};

use super::catalog::for_older_node;
use super::driver::Driver;
use super::protocol::{Fault, Message, Part, Scope, Statement};
use super::{Sql, cdr};
use crate::service::{ApiService, NodeView};

const RUN: PeerRequest<Bytes, Bytes> = PeerRequest::new("sql.run", Senders::Members);
const PING: PeerRequest<Bytes, Bytes> = PeerRequest::new("sql.ping", Senders::Members);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
const PING_EVERY: Duration = Duration::from_millis(250);

#[derive(Serialize, Deserialize)]
struct Request {
    statement: Statement,
    timeout_ms: u32,
}

pub(super) fn serve(sql: &Arc<Sql>, member: Weak<NodeView>) {
    let (peers, sql) = (&sql.services.peers, sql.clone());
    peers.handle_bytes(PING, |_, _| async { Ok(Bytes::new()) });
    peers.handle_bytes(RUN, move |_, body| {
        let (sql, member) = (sql.clone(), member.upgrade().map(ApiService));
        async move {
            Ok(Message::from_result(run_here(&sql, member, &body).await)
                .encode()
                .into())
        }
    });
}

async fn run_here(sql: &Sql, member: Option<ApiService>, body: &[u8]) -> Result<Part, Fault> {
    let Request { statement, timeout_ms } = serde_json::from_slice(body).map_err(Fault::unavailable)?;
    let store = cdr::path(&sql.services.data_dir);
    // Statements that cannot refer to the store work even if it is damaged.
    let text = statement.sql.to_ascii_lowercase();
    let needs_store = statement.role.holds(cdr::ROLE) && cdr::tables().any(|table| text.contains(&table.name));
    let scope = Scope::Node {
        name: sql.name.clone(),
        cdr: (needs_store && store.exists()).then(|| store.into()),
    };
    let time = Duration::from_millis(timeout_ms.into());
    Driver::new(sql, member, time, pb::Consistency::Local as i32)
        .run(statement, scope)
        .await
}

/// The results of the nodes that answer, by name. The others are added to `missing`, and are not asked again.
pub(super) async fn gather(
    services: &Services,
    statement: Statement,
    names: Vec<String>,
    is_map: bool,
    time: Duration,
    missing: &mut BTreeMap<String, String>,
) -> Result<Vec<Part>, Fault> {
    // The nodes give up first, so that there is time to use the rows of the others.
    let timeout_ms = (time * 8 / 10).as_millis() as u32;
    let encode = |statement| serde_json::to_vec(&Request { statement, timeout_ms }).map_err(Fault::unavailable);
    let older = for_older_node(&statement.sql).filter(|_| !is_map);
    let older = older
        .map(|sql| {
            encode(Statement {
                sql,
                ..statement.clone()
            })
        })
        .transpose()?
        .map(Bytes::from);
    let body = Bytes::from(encode(statement)?);
    let mut replies = FuturesUnordered::new();
    for name in names {
        if !missing.contains_key(&name) {
            let (body, older) = (body.clone(), older.clone());
            replies.push(async move {
                match (run_at(services, &name, body, time).await, older) {
                    (Err(Fault::Invalid(_)), Some(older)) => (run_at(services, &name, older, time).await, name),
                    (reply, _) => (reply, name),
                }
            });
        }
    }
    let mut parts = Vec::new();
    while let Some((reply, name)) = replies.next().await {
        match reply {
            Ok(part) => parts.push(Part { node: name, ..part }),
            // A generated statement is invalid only at a node whose version lacks the table or a column.
            Err(Fault::Invalid(why)) if is_map => return Err(Fault::Invalid(format!("at {name}: {why}"))),
            Err(Fault::Limit(why)) => return Err(Fault::Limit(format!("at {name}: {why}"))),
            Err(denied @ Fault::Denied(_)) => return Err(denied),
            Err(fault) => drop(missing.insert(name, fault.to_string())),
        }
    }
    parts.sort_by(|a, b| a.node.cmp(&b.node));
    Ok(parts)
}

async fn run_at(services: &Services, name: &str, body: Bytes, time: Duration) -> Result<Part, Fault> {
    let record = services
        .port
        .local()
        .view()
        .node_by_name(name)
        .map_err(Fault::unavailable)?;
    let id = record
        .ok_or_else(|| Fault::unavailable("it has left the federation"))?
        .value
        .id;
    let peers = &services.peers;
    let unresponsive = async {
        loop {
            // Pings tell a dead node from a long statement. A quick statement needs none.
            tokio::time::sleep(PING_EVERY.min(time / 10)).await;
            if let Err(error) = peers
                .request(id, PING.name, Bytes::new(), PING_TIMEOUT.min(time / 2))
                .await
            {
                return error;
            }
        }
    };
    let reply = tokio::select! {
        biased;
        reply = peers.request(id, RUN.name, body, time) => reply,
        error = unresponsive => Err(error),
    };
    let reply = reply.map_err(|error| match error {
        PeerError::Unsupported => Fault::unavailable("it is starting, or runs a version without SQL"),
        error => Fault::unavailable(error),
    })?;
    Message::decode(str::from_utf8(&reply).map_err(Fault::unavailable)?)?.into_result()
}
