//! The service method for SQL.

use std::time::Duration;

use fed_core::map::MapView;
use fed_core::records::Role;
use fed_proto::client as pb;
use serde_json::Value;

use super::driver::Driver;
use super::protocol::{Fault, MAX_ROWS, Scope, Statement};
use super::worker::value::scalar;
use crate::service::error::damaged;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

const MAX_TEXT: usize = 64 << 10;
const DEFAULT_TIMEOUT_MS: u32 = 10_000;
const MAX_TIMEOUT_MS: u32 = 240_000;

impl ApiService {
    pub(crate) async fn query(&self, caller: &Caller, request: pb::SqlRequest) -> ServiceResult<pb::SqlReply> {
        let run = async {
            let statement = statement(&request, caller.role)?;
            let timeout_ms = bounded(
                "the timeout in ms",
                request.timeout_ms,
                DEFAULT_TIMEOUT_MS,
                MAX_TIMEOUT_MS,
            )?;
            let nodes = MapView::new(&self.0.cluster.local())
                .nodes()
                .map_err(|error| damaged(&error))?;
            if nodes.is_empty() {
                return Err(ServiceError::unavailable("this node has not received the map yet"));
            }
            let scope = Scope::Federation {
                nodes: nodes.into_iter().map(|node| node.value.name).collect(),
                map: Some(request.map.clone()).filter(|map| !map.is_empty()),
            };
            let mut driver = Driver::new(
                &self.0.sql,
                Some(self.clone()),
                Duration::from_millis(timeout_ms.into()),
                request.consistency,
            );
            let result = self.0.stop.run_until_cancelled(driver.run(statement, scope)).await;
            let freshness = driver.freshness()?;
            let part = result
                .ok_or_else(|| ServiceError::unavailable("this node is stopping"))?
                .map_err(failed)?;
            let missing = driver.missing.into_iter();
            Ok(pb::SqlReply {
                columns: part.columns,
                rows: part.rows,
                truncated: part.truncated,
                missing: missing
                    .map(|(node, reason)| pb::SqlMissingNode { node, reason })
                    .collect(),
                freshness,
            })
        };
        self.call(caller, "Query", run).await
    }
}

fn statement(request: &pb::SqlRequest, role: Role) -> ServiceResult<Statement> {
    for text in [&request.sql, &request.map, &request.parameters] {
        // SQLite would silently ignore the rest of a statement after a NUL.
        if text.len() > MAX_TEXT || text.contains('\0') {
            let why = format!("a statement, and the parameters, must have at most {MAX_TEXT} bytes and no NUL");
            return Err(ServiceError::invalid_argument(why));
        }
    }
    let parameters = match serde_json::from_str(&request.parameters) {
        _ if request.parameters.is_empty() => Value::Null,
        Ok(Value::Null) => Value::Null,
        Ok(Value::Array(values)) => values.into_iter().map(scalar).collect(),
        Ok(Value::Object(values)) => values.into_iter().map(|(name, value)| (name, scalar(value))).collect(),
        _ => {
            return Err(ServiceError::invalid_argument(
                "parameters must be a JSON array or object",
            ));
        }
    };
    let sql = match request.sql.as_str() {
        "" if !request.map.is_empty() => "SELECT * FROM results",
        sql => sql,
    };
    let max_rows = bounded("max_rows", request.max_rows, MAX_ROWS as u32, MAX_ROWS as u32)? as usize;
    Ok(Statement {
        sql: sql.to_owned(),
        parameters,
        role,
        max_rows,
    })
}

fn bounded(name: &str, value: u32, default: u32, max: u32) -> ServiceResult<u32> {
    match value {
        0 => Ok(default),
        _ if value <= max => Ok(value),
        _ => Err(ServiceError::invalid_argument(format!("{name} must be at most {max}"))),
    }
}

fn failed(fault: Fault) -> ServiceError {
    match fault {
        Fault::Invalid(why) => ServiceError::invalid_argument(why),
        Fault::Denied(why) => ServiceError::permission_denied(why),
        Fault::Limit(why) => ServiceError::failed_precondition(why),
        Fault::Busy => ServiceError::resource_exhausted(Fault::Busy.to_string()),
        // Not `unavailable`: a client would repeat at every node a statement that crashed a worker.
        Fault::Unavailable(why) => ServiceError::internal(why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_has_at_most_64_kib_and_100_000_rows() {
        for (bytes, max_rows, is_accepted) in [(65_536, 100_000, true), (65_537, 1, false), (1, 100_001, false)] {
            let request = pb::SqlRequest {
                sql: " ".repeat(bytes),
                max_rows,
                ..Default::default()
            };
            assert_eq!(
                statement(&request, Role::Reader).is_ok(),
                is_accepted,
                "{bytes} {max_rows}"
            );
        }
    }
}
