//! Checks the map for missing settings, dangling references, reserved names and phones at trunk addresses.

use fed_core::records::setting;

use super::super::{Check, Facts, Finding, Grade, Subject, fail, ok, skipped, warn};
use super::federation::node;

pub(super) static CHECKS: &[Check] = &[
    Check {
        name: "realm",
        on: Subject::Federation,
        why: "every password is bound to it: it cannot be changed while there are devices",
        judge: realm,
    },
    Check {
        name: "capability key",
        on: Subject::Federation,
        why: "it signs the targets of calls between nodes: without it they are all refused",
        judge: |facts| set(facts, setting::CAPABILITY_KEY),
    },
    Check {
        name: "references",
        on: Subject::Federation,
        why: "a call forwarded to an unknown target fails as an unknown number",
        judge: references,
    },
    Check {
        name: "names",
        on: Subject::Federation,
        why: "Asterisk jumps to these extensions on hangup, timeout or fax tone, so calls may ring there \
            unexpectedly or be misrouted",
        judge: names,
    },
    Check {
        name: "device ids",
        on: Subject::Federation,
        why: "Asterisk ignores case in device ids, so it confuses the registrations and calls of such devices",
        judge: alike,
    },
    Check {
        name: "phones at trunks",
        on: Subject::Federation,
        why: "Asterisk identifies by source address first, so another server treats such a phone as the trunk and \
            rejects its REGISTER with 404",
        judge: phones_at_trunks,
    },
];

fn realm(facts: &Facts) -> Finding {
    let found = set(facts, setting::REALM);
    if found.grade == Grade::Fail {
        return ok(format!("not set; the default is {}", setting::DEFAULT_REALM));
    }
    found
}

fn set(facts: &Facts, key: &str) -> Finding {
    match node(facts) {
        Err(why) => why,
        Ok(node) if node.settings.is_empty() => skipped("the settings could not be read"),
        Ok(node) if node.settings.iter().any(|setting| setting.key == key && setting.set) => ok("it is set"),
        Ok(_) => fail(
            "it is not set",
            "start the first node: it writes the setting once it has a quorum",
        ),
    }
}

/// So many are told; the others are counted.
const TOLD: usize = 5;

fn references(facts: &Facts) -> Finding {
    let ends = match node(facts).map(|node| &node.loose_ends) {
        Err(why) => return why,
        Ok(Err(why)) => return skipped(why.clone()),
        Ok(Ok(ends)) => ends,
    };
    if ends.is_empty() {
        return ok("all forward targets and preferred nodes exist");
    }
    warn(
        the_first(ends),
        "change the value with fed-node user set USER (\"\" clears it) or the record's set command, or add the missing \
         target; fed-node user move --from OLD --to NEW changes assignments",
    )
}

fn names(facts: &Facts) -> Finding {
    let held = match node(facts).map(|node| &node.reserved_names) {
        Err(why) => return why,
        Ok(Err(why)) => return skipped(why.clone()),
        Ok(Ok(held)) => held,
    };
    if held.is_empty() {
        return ok("no reserved name is in use");
    }
    warn(
        the_first(held),
        "for a device: fed-node device add NEW --user USER, reconfigure the phone, then fed-node device remove OLD; \
         for a user: fed-node user add NEW, then fed-node user remove OLD; for a number: fed-node user set USER \
         --number with the remaining numbers",
    )
}

fn alike(facts: &Facts) -> Finding {
    let alike = match node(facts).map(|node| &node.alike) {
        Err(why) => return why,
        Ok(Err(why)) => return skipped(why.clone()),
        Ok(Ok(alike)) => alike,
    };
    if alike.is_empty() {
        return ok("no two ids differ only in case");
    }
    warn(
        the_first(alike),
        "for all but one: fed-node device add NEW --user USER, reconfigure the phone, then fed-node device remove \
         OLD",
    )
}

fn phones_at_trunks(facts: &Facts) -> Finding {
    let phones = match node(facts).map(|node| &node.phones_at_trunks) {
        Err(why) => return why,
        Ok(Err(why)) => return skipped(why.clone()),
        Ok(Ok(phones)) => phones,
    };
    if phones.is_empty() {
        return ok("no phone is registered from the address of another server or SIP peer");
    }
    warn(
        the_first(phones),
        "narrow the list with fed-node setting set sip_peers; a phone that shares a server's address needs its own \
         address",
    )
}

/// The first of them, and how many more.
fn the_first(all: &[String]) -> String {
    let mut seen = all.iter().take(TOLD).cloned().collect::<Vec<_>>().join("; ");
    if all.len() > TOLD {
        seen.push_str(&format!("; and {} more", all.len() - TOLD));
    }
    seen
}

#[cfg(test)]
mod tests {
    use super::super::super::facts::testing::facts;
    use super::super::super::{Grade, NodeFacts};
    use super::*;

    fn change(facts: &mut Facts, change: impl FnOnce(&mut NodeFacts)) {
        change(facts.node.as_mut().unwrap());
    }

    #[test]
    fn a_healthy_map_is_all_well() {
        let facts = facts();
        for check in CHECKS {
            let found = (check.judge)(&facts);
            assert_eq!(found.grade, Grade::Ok, "{}: {found:?}", check.name);
        }
    }

    #[test]
    fn missing_settings_are_broken() {
        let mut facts = facts();
        change(&mut facts, |node| {
            node.settings.retain(|setting| setting.key != setting::CAPABILITY_KEY);
        });
        assert_eq!(set(&facts, setting::CAPABILITY_KEY).grade, Grade::Fail);
        assert_eq!(set(&facts, setting::REALM).grade, Grade::Ok);
    }

    #[test]
    fn what_is_named_and_is_not_there_is_told_and_no_more_than_can_be_read() {
        let mut facts = facts();
        change(&mut facts, |node| {
            node.loose_ends = Ok((1..=7).map(|n| format!("user u{n} prefers node 9")).collect());
        });
        let found = references(&facts);
        assert_eq!(found.grade, Grade::Warn);
        assert!(
            found.seen.contains("u5 ") && found.seen.ends_with("and 2 more"),
            "{found:?}"
        );
        change(&mut facts, |node| node.loose_ends = Err("too many".to_owned()));
        assert_eq!(references(&facts).grade, Grade::Skipped);
    }

    #[test]
    fn who_has_a_name_of_the_dialplans_is_named() {
        let mut facts = facts();
        change(&mut facts, |node| {
            node.reserved_names = Ok(vec!["user fax".to_owned(), "device fax of user fax".to_owned()]);
        });
        let found = names(&facts);
        assert_eq!(found.grade, Grade::Warn);
        assert!(
            found.seen == "user fax; device fax of user fax" && found.mend.contains("fed-node device remove"),
            "{found:?}"
        );
        change(&mut facts, |node| node.reserved_names = Err("no answer".to_owned()));
        assert_eq!(names(&facts).grade, Grade::Skipped);
    }

    #[test]
    fn devices_that_are_one_to_asterisk_are_named() {
        let mut facts = facts();
        change(&mut facts, |node| node.alike = Ok(vec!["Alice and alice".to_owned()]));
        let found = alike(&facts);
        assert!(
            found.grade == Grade::Warn && found.seen == "Alice and alice",
            "{found:?}"
        );
        change(&mut facts, |node| node.alike = Err("too many".to_owned()));
        assert_eq!(alike(&facts).grade, Grade::Skipped);
    }

    #[test]
    fn a_phone_at_the_address_of_a_trunk_is_named() {
        let mut facts = facts();
        change(&mut facts, |node| {
            node.phones_at_trunks = Ok(vec!["alice at n2".to_owned()])
        });
        let found = phones_at_trunks(&facts);
        assert!(found.grade == Grade::Warn && found.seen == "alice at n2", "{found:?}");
        change(&mut facts, |node| node.phones_at_trunks = Err("too many".to_owned()));
        assert_eq!(phones_at_trunks(&facts).grade, Grade::Skipped);
    }
}
