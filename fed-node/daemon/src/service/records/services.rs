//! Runs [`fed_core::call::Checker`], and the checks of a write that depend on the servers.

use fed_ari::services::local_time;
use fed_core::command::Command;
use fed_core::ids::Revision;
use fed_core::kinds::{Class, RecordCommand};
use fed_core::kv::{ReadStore, StoreError};
use fed_core::map::MapView;
use fed_core::services::CAPABILITY;

use crate::service::error::damaged;
use crate::service::{ServiceError, placement};

pub(super) struct Checker<'s>(fed_core::call::Checker<'s>);

impl<'s> Checker<'s> {
    pub(super) fn new(store: &'s dyn ReadStore, revision: Revision, commands: &[Command]) -> Self {
        Self(fed_core::call::Checker::new(store, revision, commands, local_time))
    }

    pub(super) fn check(&mut self, command: &Command) -> Result<(), ServiceError> {
        let why = self.objection(command).map_err(|error| damaged(&error))?;
        why.map_or(Ok(()), |why| Err(ServiceError::invalid_argument(why)))
    }

    fn objection(&mut self, command: &Command) -> Result<Option<String>, StoreError> {
        if let Some(put) = RecordCommand::of(command).filter(|put| !put.change().deleted) {
            let view = self.0.view();
            let is_new_class =
                put.value::<Class>().is_some() && view.record_body(put.schema, &put.record.id)?.is_none();
            let why = if is_new_class {
                unready_servers(&view)?
            } else {
                placement::objection(&put, &view)?
            };
            if let Some(why) = why {
                return Ok(Some(format!("{}: {why}", put.record)));
            }
        }
        self.0.objection(command)
    }
}

/// A class moves its users' devices to the context `fed-class`. On a server without it they could make no call.
fn unready_servers(view: &MapView<'_>) -> Result<Option<String>, StoreError> {
    let nodes = view.nodes()?.into_iter().map(|node| node.value);
    let has_dialplan = |name: &String| name == CAPABILITY || name == fed_ari::classic::WITHOUT_PJSIP;
    let unready: Vec<String> = nodes
        .filter(|node| node.asterisk_version.is_some() && !node.capabilities.iter().any(has_dialplan))
        .map(|node| node.name)
        .collect();
    Ok((!unready.is_empty()).then(|| {
        format!(
            "these servers cannot enforce classes: {}; on each, run `fed-node asterisk-config --write` and reload \
             Asterisk (a simulated Asterisk has no services)",
            unready.join(", ")
        )
    }))
}
