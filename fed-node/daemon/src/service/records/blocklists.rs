//! Keeps the parts of a long blocklist consistent with its own record.

use std::collections::HashSet;

use fed_core::command::{Command, Expect};
use fed_core::features::blocklist::{Blocklist, BlocklistPart};
use fed_core::kinds::{Kind, RecordCommand};
use fed_core::map::MapView;

use crate::service::ServiceError;
use crate::service::error::damaged;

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
    /// Refuses a shorter record for a list with parts. Its client has seen only that record, and may mean either to
    /// replace the list or to remove one caller.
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
                "blocklist {id} has more callers than its record shows: export it, and import the changed file"
            )));
        }
        Ok(Vec::new())
    }
}
