//! What the commands of a record kind report besides the record: its warnings, and who is in a queue.

use fed_core::kinds::{Kind, Queue, Schema};
use fed_proto::client as pb;
use serde_json::Value;

use crate::cli::client::Client;
use crate::cli::commands::sql::Rows;
use crate::cli::output::Rendered;
use crate::talk;

/// Prints why a record cannot work, or all of them if `id` or `kind` is empty. Earlier releases have no warnings.
pub(in super::super) async fn warn(client: &Client, kind: &str, id: &str) {
    let request = pb::ListWarningsRequest {
        kind: kind.to_owned(),
        id: id.to_owned(),
    };
    let reply = client.warnings.clone().list_warnings(request).await;
    for warning in reply.map(|reply| reply.into_inner().warnings).unwrap_or_default() {
        talk!("warning: {} {}: {}", warning.kind, warning.id, warning.text);
    }
}

/// Adds the waiting callers and the members to what `queue show` prints. The record is shown even if that fails.
pub(super) async fn add_to(shown: &mut Rendered<Value>, client: &Client, schema: &Schema, id: &str) {
    let callers = "SELECT position, caller_number AS number, caller_name AS name, wait FROM queue_callers WHERE queue = ? ORDER BY position";
    let members = "SELECT user AS member, priority, state FROM queue_members WHERE queue = ? ORDER BY priority, user";
    for (key, sql) in [("callers", callers), ("members", members)]
        .into_iter()
        .filter(|_| schema.name == Queue::NAME)
    {
        match Rows::query(client, sql, &[id]).await {
            Ok(rows) => {
                if let Err(gap) = rows.completeness() {
                    talk!("{key}: {}", gap.message);
                }
                if !rows.objects().is_empty() {
                    shown.text = format!("{}\n\n{}", shown.text, rows.table());
                }
                shown.data[key] = rows.objects().into();
            }
            Err(error) => talk!("the {key} are unknown: {}", error.message),
        }
    }
}
