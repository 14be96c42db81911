//! `ListAudit`.

use fed_core::audit::{Actor, Entry};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_proto::client as pb;

use crate::security::REFUSED;
use crate::service::records::read::PAGE;

/// The first words of an entry about what is asked for, before it is done.
pub(crate) const ASKED: &str = "asked for together";

/// A page of the audit log.
pub(crate) fn list(
    view: &MapView<'_>,
    asked: &pb::ListAuditRequest,
    freshness: pb::Freshness,
) -> Result<pb::ListAuditReply, StoreError> {
    let limit = match asked.limit as usize {
        0 => PAGE,
        limit => limit.min(PAGE),
    };
    let head = view.audit_head()?;
    let found = view.audit(asked.after, limit)?;
    let next = found
        .last()
        .filter(|_| found.len() == limit)
        .map_or(0, |last| last.sequence);
    let entries = found
        .into_iter()
        .filter(|entry| entry.revision.0 > asked.since)
        .map(entry);
    Ok(pb::ListAuditReply {
        entries: entries.collect(),
        next,
        first: head.first,
        before_first: head.before_first.to_string(),
        last: head.next - 1,
        last_hash: head.last.to_string(),
        freshness: Some(freshness),
    })
}

/// What became of what an entry tells of. Entries are frozen, and have no field for it: their words say it.
fn result(what: &[String]) -> &'static str {
    let begins = |words: &str| what.first().is_some_and(|first| first.starts_with(words));
    if begins(REFUSED) {
        "refused"
    } else if begins(ASKED) {
        "asked"
    } else {
        "done"
    }
}

fn entry(entry: Entry) -> pb::AuditEntry {
    let (who, who_id) = match &entry.origin.who {
        Actor::Local => ("local", String::new()),
        Actor::Anyone => ("anyone", String::new()),
        Actor::Token(id) => ("token", id.to_string()),
        Actor::Node(id) => ("node", id.to_string()),
    };
    pb::AuditEntry {
        sequence: entry.sequence,
        revision: entry.revision.0,
        who: who.to_owned(),
        who_id,
        via: entry.origin.via.0,
        at_unix: entry.origin.at_unix,
        result: result(&entry.what).to_owned(),
        what: entry.what,
        hash: entry.hash.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_an_entry_tell_what_became_of_it() {
        for (what, expected) in [
            (&["user_put alice", "device_put refused"][..], "done"),
            (&["leadership given to node 2"], "done"),
            (&["read digests"], "done"),
            (&["refused PutUser; 5 refusals before were not noted"], "refused"),
            (&["asked for together, 1 of 2: user_put alice"], "asked"),
        ] {
            let what: Vec<String> = what.iter().map(ToString::to_string).collect();
            assert_eq!(result(&what), expected, "{what:?}");
        }
    }
}
