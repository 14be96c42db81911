//! What trunks and routes add to the checks of a write and to the explanation of a route.

use fed_ari::services::local_time;
use fed_core::command::Command;
use fed_core::kinds::{InboundRoute, Kind, OutboundRoute, Provider, RecordCommand, Trunk};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::trunks::{self, Inbound};

/// The command, if it puts a provider, trunk or route.
pub(super) fn put_of(command: &Command) -> Option<RecordCommand> {
    let kinds = [Provider::NAME, Trunk::NAME, OutboundRoute::NAME, InboundRoute::NAME];
    RecordCommand::of(command).filter(|put| kinds.contains(&put.record.kind) && !put.change().deleted)
}

/// Why `put` is refused. `after` is the map as it would leave it.
pub(super) fn objection(put: &RecordCommand, after: &MapView<'_>) -> Result<Option<String>, StoreError> {
    let why = match put.value::<InboundRoute>().and_then(|route| route.time_zone) {
        Some(zone) if local_time(&zone).is_none() => Some(format!(
            "unknown time zone {zone}: use a name such as Europe/Berlin, and install tzdata"
        )),
        _ => trunks::objection(after, &put.record)?,
    };
    Ok(why.map(|why| format!("{}: {why}", put.record)))
}

/// What would happen if a provider called this number now.
pub(super) fn explain_did(view: &MapView<'_>, did: &str) -> Result<Option<String>, StoreError> {
    let Some(Inbound { id, open, to, .. }) = Inbound::find(view, did, local_time)? else {
        return Ok(None);
    };
    let state = if open { "open" } else { "closed" };
    let outcome = to.fault(view)?.unwrap_or_else(|| format!("the call goes to {to}"));
    Ok(Some(format!(
        "from a provider, {did} matches inbound-route {id}, which is {state}: {outcome}"
    )))
}
