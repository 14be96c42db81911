//! Shows and stores a long blocklist as one record, and keeps its parts consistent with its own record.

use std::collections::HashSet;

use fed_core::command::{Command, Expect};
use fed_core::features::blocklist::{Blocklist, BlocklistPart};
use fed_core::kinds::{Body, Kind, RecordCommand, RecordRef, Schema};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_node_base::records::shape::{CALLERS, Shape, texts};
use fed_proto::client as pb;
use serde_json::{Value, json};

use crate::service::error::{damaged, refused};
use crate::service::{ApiService, ServiceError};

/// What the record of a list with parts holds.
const IN_RECORD: usize = 400;

/// Adds to the stored body of a blocklist the callers of its parts. Any other body stays as it is.
pub(crate) fn join(view: &MapView<'_>, kind: &str, id: &str, body: &mut Body) -> Result<(), StoreError> {
    if kind != Blocklist::NAME {
        return Ok(());
    }
    let mut callers = texts(body, CALLERS);
    if callers.len() == IN_RECORD {
        for part in BlocklistPart::ids(id) {
            callers.extend(
                view.record::<BlocklistPart>(&part)?
                    .into_iter()
                    .flat_map(|part| part.value.caller),
            );
        }
        BlocklistPart::sort(&mut callers);
        body.insert(CALLERS.to_owned(), callers.into());
    }
    Ok(())
}

/// The id of the record of `kind` that shows this one: its own, or that of a part's list.
pub(crate) fn shown_as(kind: &str, record: RecordRef) -> Option<String> {
    match record.kind == BlocklistPart::NAME && kind == Blocklist::NAME {
        true => Some(BlocklistPart::list_of(&record.id).to_owned()),
        false => (record.kind == kind).then_some(record.id),
    }
}

impl ApiService {
    /// If `put` has a whole blocklist, leaves in it what the list's own record holds, and returns the changes of the
    /// parts. With `may_be_split`, only a list that is too long for a record is whole: its client may write the parts.
    pub(super) async fn split_blocklist(
        &self,
        put: &mut pb::PutRecordRequest,
        may_be_split: bool,
    ) -> Result<Vec<Command>, ServiceError> {
        let is_list = put.kind == Blocklist::NAME;
        let Some(Ok(body)) = is_list.then(|| serde_json::from_str::<Body>(&put.body)) else {
            return Ok(Vec::new());
        };
        let callers = body.get(CALLERS).and_then(Value::as_array);
        let is_long = callers.is_some_and(|all| all.len() > IN_RECORD && all.iter().all(Value::is_string));
        if may_be_split && !is_long {
            return Ok(Vec::new());
        }
        let (shape, schema) = (Shape::of(Blocklist::NAME), Schema::of::<BlocklistPart>());
        shape.check_length(&body).map_err(ServiceError::invalid_argument)?;
        let (own, mut wanted) = shape.split(&put.id, &body);
        if is_long {
            put.body = json!(own).to_string();
        }
        let (snapshot, _) = self.snapshot(pb::Consistency::Linearizable as i32).await?;
        let mut changes = Vec::new();
        for id in BlocklistPart::ids(&put.id) {
            let stored = MapView::new(&snapshot).record_body(schema, &id);
            let change = match (wanted.remove(&id), stored.map_err(|error| damaged(&error))?) {
                (Some(part), Some(stored)) if part == stored.value => continue,
                (Some(part), _) => schema.put(&id, &json!(part).to_string(), Expect::Any),
                (None, Some(_)) => schema.delete(&id, Expect::Any),
                (None, None) => continue,
            };
            changes.push(change.map_err(|why| refused(&why))?.into());
        }
        Ok(changes)
    }
}

/// The ids of the parts that a request deletes itself.
pub(super) struct DeletedParts(HashSet<String>);

impl DeletedParts {
    pub(super) fn of(commands: &[Command]) -> Self {
        let records = commands.iter().filter_map(RecordCommand::of);
        let parts = records.filter(|part| part.record.kind == BlocklistPart::NAME && part.change().deleted);
        Self(parts.map(|part| part.record.id).collect())
    }

    /// The deletions that accompany that of a blocklist.
    ///
    /// Refuses a shorter record for a list with parts. Its client may have seen only that record, and may mean either
    /// to replace the list or to remove one caller.
    pub(super) fn implied_by(&self, command: &Command, view: &MapView<'_>) -> Result<Vec<Command>, ServiceError> {
        let Some(list) = RecordCommand::of(command).filter(|list| list.record.kind == Blocklist::NAME) else {
            return Ok(Vec::new());
        };
        let (id, mut deletions) = (&list.record.id, Vec::new());
        for part in BlocklistPart::ids(id).filter(|part| !self.0.contains(part)) {
            let deletion = RecordCommand::delete::<BlocklistPart>(&part, Expect::Any);
            let exists = view.exists(&deletion.record).map_err(|error| damaged(&error))?;
            deletions.extend(exists.then(|| Command::from(deletion)));
        }
        let Some(new) = list.value::<Blocklist>() else {
            return Ok(deletions);
        };
        let stored = view.record::<Blocklist>(id).map_err(|error| damaged(&error))?;
        if !deletions.is_empty() && stored.is_some_and(|stored| new.caller.len() < stored.value.caller.len()) {
            return Err(ServiceError::failed_precondition(format!(
                "blocklist {id} has more callers than one record holds: import the changed list, or use PutRecord"
            )));
        }
        Ok(Vec::new())
    }
}
