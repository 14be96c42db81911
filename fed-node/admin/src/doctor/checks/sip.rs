//! SIP: whether phones and the other servers reach an Asterisk.

use super::super::{Facts, Finding, fail, ok, skipped, warn};
use super::asterisk::asterisk;

/// A transport for phones and one that a dead redirect server is noticed by at once.
const TRANSPORTS: &str = "add transports to pjsip.conf ([transport-udp] type=transport protocol=udp bind=0.0.0.0, [transport-tcp] with protocol=tcp), \
     restart Asterisk, then fed-node";

/// Whether the Asterisk of this host is reached by it.
pub(super) fn own(facts: &Facts) -> Finding {
    let (sip, modules) = match asterisk(facts) {
        Err(why) => return why,
        Ok(asterisk) => match &asterisk.sip {
            None => return skipped("not checked"),
            Some(sip) => (sip, &asterisk.modules),
        },
    };
    let address = &sip.address;
    let older = matches!(modules, Some(Ok(running)) if running.iter().any(|module| module == "chan_sip.so"));
    match (sip.answers, &sip.has_transport) {
        (false, Ok(false)) => fail(
            format!("nothing answers SIP at {address}, and pjsip.conf has no transport"),
            match older {
                true => format!("add noload => chan_sip.so to modules.conf to free the port; {TRANSPORTS}"),
                false => TRANSPORTS.to_owned(),
            },
        ),
        (false, _) => warn(
            format!("nothing answers SIP at {address} from this host"),
            "check where PJSIP listens (asterisk -rx 'pjsip show transports'), and set sip.advertise accordingly",
        ),
        (true, Ok(false)) => warn(
            format!("something answers SIP at {address}, but pjsip.conf has no transport"),
            TRANSPORTS,
        ),
        (true, _) => ok(format!("it answers at {address}")),
    }
}

/// Whether those of the other nodes answer this host.
pub(super) fn neighbours(facts: &Facts) -> Finding {
    let all = &facts.host.neighbours;
    if all.is_empty() {
        return skipped("no other node is known to be up");
    }
    let silent = all.iter().filter(|other| !other.answers);
    let silent: Vec<String> = silent
        .map(|other| format!("{} ({})", other.name, other.address))
        .collect();
    if silent.is_empty() {
        return ok(match all.len() {
            1 => "reachable from this host".to_owned(),
            many => format!("all {many} are reachable from this host"),
        });
    }
    fail(
        format!("no answer over UDP from {}, whose fed-node is up", silent.join(", ")),
        "allow SIP (UDP, that port) and RTP between the servers in both directions, or correct sip.advertise there",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::testing::facts;
    use crate::doctor::{AsteriskFacts, Grade};

    fn change(facts: &mut Facts, change: impl FnOnce(&mut AsteriskFacts)) {
        change(facts.asterisk.as_mut().expect("it has one"));
    }

    #[test]
    fn an_asterisk_that_no_phone_can_reach_is_named() {
        let of = |answers: bool, has_transport: Result<bool, String>, more: &str| {
            let mut facts = facts();
            change(&mut facts, |asterisk| {
                let found = asterisk.sip.as_mut().unwrap();
                (found.answers, found.has_transport) = (answers, has_transport);
                let Some(Ok(running)) = &mut asterisk.modules else {
                    panic!("they are known");
                };
                running.push(more.to_owned());
            });
            own(&facts)
        };
        for (found, grade, word) in [
            (of(true, Ok(true), ""), Grade::Ok, "192.0.2.1:5060"),
            (of(false, Ok(false), ""), Grade::Fail, "no transport"),
            (of(false, Ok(true), ""), Grade::Warn, "nothing answers"),
            (
                of(false, Err("unreadable".to_owned()), ""),
                Grade::Warn,
                "nothing answers",
            ),
            // As Debian's Asterisk 16 is after its installation.
            (of(true, Ok(false), "chan_sip.so"), Grade::Warn, "no transport"),
            (of(true, Ok(false), ""), Grade::Warn, "no transport"),
        ] {
            assert!(found.grade == grade && found.seen.contains(word), "{found:?}");
        }
    }

    #[test]
    fn a_server_that_calls_do_not_reach_is_named() {
        let mut facts = facts();
        assert_eq!(neighbours(&facts).grade, Grade::Ok);
        facts.host.neighbours[0].answers = false;
        let found = neighbours(&facts);
        assert!(
            found.grade == Grade::Fail && found.seen.contains("n2 (192.0.2.2:5060)"),
            "{found:?}"
        );
        facts.host.neighbours.clear();
        assert_eq!(neighbours(&facts).grade, Grade::Skipped);
    }
}
