//! Lets a client add its own feature codes after `setup` has added the standard ones.
//!
//! Programs for releases whose `setup` added none expect an empty map. This only affects writes that would be refused.

use std::mem;

use fed_core::command::{Command, Expect};
use fed_core::kinds::{FeatureCodes, Kind, RecordCommand};
use fed_core::map::MapView;
use fed_node_base::records::settings::SETUP_FEATURE_CODES;
use fed_node_base::records::shape::Shape;

use crate::service::ServiceResult;
use crate::service::error::{damaged, refused};

/// The id of the set that `setup` adds.
const DEFAULT: &str = "default";

/// Rewrites a request so that its sets take the place of those codes of `setup` that they conflict with.
pub(super) fn make_room(commands: &mut Vec<Command>, view: &MapView<'_>, level: u32) -> ServiceResult<()> {
    let writes = commands.iter().enumerate().filter_map(|(at, command)| {
        let write = RecordCommand::of(command)?;
        (write.record.kind == FeatureCodes::NAME).then_some((at, write))
    });
    let writes = Vec::from_iter(writes);
    if writes.is_empty() {
        return Ok(());
    }
    let Some(stored) = view.record::<FeatureCodes>(DEFAULT).map_err(|error| damaged(&error))? else {
        return Ok(());
    };
    let mark = view.setting(SETUP_FEATURE_CODES).map_err(|error| damaged(&error))?;
    if mark.is_none_or(|mark| mark.value.as_str() != stored.created.0.to_string()) {
        return Ok(());
    }
    let is_untouched = stored.modified == stored.created;
    let (mut rest, unchanged) = (stored.value, Expect::Revision(stored.modified));

    if let Some((at, write)) = writes.iter().find(|(_, write)| write.record.id == DEFAULT) {
        if write.expect == Expect::Absent && !write.change().deleted && is_untouched {
            let mut replacement = write.clone();
            replacement.complete_new(level);
            replacement.expect = unchanged;
            commands[*at] = replacement.into();
            // An equal set leaves the revision as it is.
            commands.push(Command::DeleteSetting {
                key: SETUP_FEATURE_CODES.to_owned(),
                expect: Expect::Any,
            });
        }
        return Ok(());
    }

    let standard = Shape::of(FeatureCodes::NAME).defaults_at(level);
    let standard: FeatureCodes = serde_json::from_value(serde_json::json!(standard)).unwrap_or_default();
    let is_standard = (rest.codes.iter()).all(|(action, keys)| standard.codes.get(action) == Some(keys));
    let mut first = None;
    for (at, mut write) in writes.into_iter().filter(|_| is_standard) {
        write.complete_new(level);
        let codes = write.value::<FeatureCodes>().map(|set| set.codes).unwrap_or_default();
        let is_taken = |keys: &String| codes.values().any(|own| own == keys);
        if rest.codes.values().any(is_taken) {
            (rest.codes).retain(|action, keys| !codes.contains_key(action) && !is_taken(keys));
            first.get_or_insert(at);
        }
    }
    if let Some(at) = first {
        let room = if rest.codes.is_empty() {
            RecordCommand::delete::<FeatureCodes>(DEFAULT, unchanged)
        } else {
            RecordCommand::put(DEFAULT, &rest, unchanged).map_err(|why| refused(&why))?
        };
        // The set moves to the end, so that a refusal still names the other writes by their index.
        let set = mem::replace(&mut commands[at], room.into());
        commands.push(set);
    }
    Ok(())
}
