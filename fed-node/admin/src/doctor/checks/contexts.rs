//! Dialplan contexts that settings of the federation name, and that each Asterisk must have.

use fed_ari::render::DEVICES_CONTEXT;
use fed_core::records::setting;

use super::super::{Facts, Finding, ok, skipped, warn};
use super::asterisk::asterisk;

/// The dialplan context that a setting names, where one is set, and whether this Asterisk has it.
fn context<'a>(facts: &'a Facts, key: &str) -> Result<Option<(&'a str, bool)>, Finding> {
    let contexts = asterisk(facts)?.contexts.as_ref();
    let contexts = contexts.ok_or_else(|| skipped("extensions.conf was not checked"))?;
    let Ok(node) = &facts.node else {
        return Err(skipped("the node did not report the setting"));
    };
    let set = node.settings.iter().find(|known| known.key == key && known.set);
    Ok(set.map(|set| (set.value.as_str(), contexts.contains(&set.value))))
}

pub(super) fn of_phones(facts: &Facts) -> Finding {
    match context(facts, setting::DIALPLAN_CONTEXT) {
        Err(why) => why,
        Ok(None | Some((DEVICES_CONTEXT, _))) => ok(format!("[{DEVICES_CONTEXT}], provided by fed-node")),
        Ok(Some((context, true))) => ok(format!("[{context}] exists")),
        Ok(Some((context, false))) => warn(
            format!(
                "extensions.conf has no context [{context}]: unless AEL, Lua or a database defines it, phones on \
                 this server cannot make calls"
            ),
            format!(
                "add it to extensions.conf, with include => {DEVICES_CONTEXT}, then: asterisk -rx 'dialplan reload'; or: fed-node setting unset {}",
                setting::DIALPLAN_CONTEXT
            ),
        ),
    }
}

pub(super) fn outside(facts: &Facts) -> Finding {
    match context(facts, setting::OUTSIDE_CONTEXT) {
        Err(why) => why,
        Ok(None) => ok("external forwarding is not configured"),
        Ok(Some((context, true))) => ok(format!("[{context}] exists")),
        Ok(Some((context, false))) => warn(
            format!(
                "extensions.conf has no context [{context}]: unless AEL, Lua or a database defines it, external \
                 forwards fail on this server"
            ),
            format!(
                "add it to extensions.conf, then: asterisk -rx 'dialplan reload'; or: fed-node setting unset {}",
                setting::OUTSIDE_CONTEXT
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use fed_proto::client as pb;

    use super::super::super::Grade;
    use super::super::super::facts::testing::facts;
    use super::*;

    #[test]
    fn a_context_in_which_phones_call_and_that_is_not_there_is_named() {
        let judged = |key: &str, context: &str, contexts: Option<&[&str]>| {
            let mut facts = facts();
            facts.asterisk.as_mut().unwrap().contexts =
                contexts.map(|all| all.iter().map(ToString::to_string).collect());
            facts.node.as_mut().unwrap().settings.push(pb::SettingRecord {
                key: key.to_owned(),
                value: context.to_owned(),
                set: true,
                ..pb::SettingRecord::default()
            });
            [of_phones(&facts), outside(&facts)]
        };
        for (at, key) in [setting::DIALPLAN_CONTEXT, setting::OUTSIDE_CONTEXT]
            .into_iter()
            .enumerate()
        {
            let there = judged(key, "internal", Some(&["default", "internal"]));
            assert!(there.iter().all(|found| found.grade == Grade::Ok), "{there:?}");
            let missing = &judged(key, "internal", Some(&["default"]))[at];
            assert!(
                missing.grade == Grade::Warn && missing.seen.contains("no context [internal]"),
                "{missing:?}"
            );
            assert_eq!(judged(key, "internal", None)[at].grade, Grade::Skipped);
        }
    }
}
