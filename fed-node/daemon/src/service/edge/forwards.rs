//! Finds the forwards that an edge may have stored. They outlive the edge, because most are its users' own.

use std::collections::BTreeSet;

use fed_core::audit::Actor;
use fed_core::ids::{NodeId, UserId};
use fed_core::kv::StoreError;
use fed_core::map::MapView;

const PAGE: usize = 1_000;

/// One warning for each user whom the edge changed, according to the audit log, and whose calls are diverted.
pub(crate) fn warnings(view: &MapView<'_>, edge: NodeId) -> Result<Vec<String>, StoreError> {
    let (mut changed, mut after) = (BTreeSet::new(), 0);
    loop {
        let page = view.audit(after, PAGE)?;
        let Some(last) = page.last() else { break };
        after = last.sequence;
        let own = page.iter().filter(|entry| entry.origin.who == Actor::Node(edge));
        let users = own
            .flat_map(|entry| &entry.what)
            .filter_map(|what| what.strip_prefix("user_put "));
        changed.extend(users.filter_map(|id| UserId::new(id).ok()));
    }
    let mut warnings = Vec::new();
    for id in changed {
        let Some(user) = view.user(&id)?.map(|record| record.value) else {
            continue;
        };
        let forwards = [
            ("always", user.forwards.always),
            ("busy", user.forwards.busy),
            ("no answer", user.forwards.no_answer),
            ("offline", user.forwards.offline),
        ];
        let mut kept: Vec<String> = forwards
            .into_iter()
            .filter_map(|(when, to)| Some(format!("forward to {} ({when})", to?)))
            .collect();
        kept.extend(user.do_not_disturb.then(|| "do not disturb".to_owned()));
        if !kept.is_empty() {
            warnings.push(format!(
                "this edge changed user {id}, who keeps: {}; review it with `fed-node user show {id}`",
                kept.join(", ")
            ));
        }
    }
    Ok(warnings)
}
