//! Checks that this node's Asterisk matches the map.

use std::collections::BTreeSet;

use fed_node_base::codes::Code;
use fed_proto::client as pb;

use super::super::{Check, Facts, Finding, Subject, fail, ok, skipped, warn};

pub(super) static CHECKS: &[Check] = &[
    Check {
        name: "bridge",
        on: Subject::Federation,
        why: "the bridge keeps Asterisk in sync with the map; devices may not work while it has a fault",
        judge: bridge,
    },
    Check {
        name: "drift",
        on: Subject::Federation,
        why: "every object in Asterisk must match the map",
        judge: drift,
    },
];

/// What the node that is asked says of its Asterisk, or why it says nothing. Its word, not this host's configuration: it may be another host's.
fn told(facts: &Facts) -> Result<&pb::AsteriskStatus, Finding> {
    let node = facts.node.as_ref().map_err(|_| super::no_answer(facts))?;
    let asterisk = node
        .status
        .asterisk
        .as_ref()
        .filter(|asterisk| asterisk.version != "none");
    asterisk.ok_or_else(|| skipped("this node has no Asterisk (asterisk.enabled = false)"))
}

fn bridge(facts: &Facts) -> Finding {
    let status = match told(facts) {
        Ok(status) => status,
        Err(why) => return why,
    };
    match (status.connected, status.trouble.as_str()) {
        (true, "") => ok("Asterisk is in sync with the map"),
        (true, trouble) => {
            let passes = "follow the advice in the message, if any, and check fed-node status in a minute";
            warn(trouble, explained(trouble).unwrap_or_else(|| passes.to_owned()))
        }
        (false, trouble) => {
            let mend = explained(trouble).unwrap_or_else(|| "systemctl status asterisk".to_owned());
            fail(format!("not connected: {trouble}"), mend)
        }
    }
}

/// The commands that explain the codes in a text; none where it has none.
fn explained(text: &str) -> Option<String> {
    let bracketed = text.split('[').skip(1).filter_map(|rest| Some(rest.split_once(']')?.0));
    let codes = bracketed.filter(|word| word.starts_with("FED-"));
    let codes: BTreeSet<Code> = codes.filter_map(|word| word.parse().ok()).collect();
    let commands: Vec<String> = codes.iter().map(|code| format!("fed-node explain {code}")).collect();
    (!commands.is_empty()).then(|| commands.join("; "))
}

fn drift(facts: &Facts) -> Finding {
    if let Err(why) = told(facts) {
        return why;
    }
    match facts.node.as_ref().map(|node| &node.drift) {
        Err(_) => super::no_answer(facts),
        Ok(Err(why)) => skipped(why.clone()),
        Ok(Ok(0)) => ok("none"),
        Ok(Ok(differences)) => fail(
            format!("{differences} differences"),
            "fed-node drift --here lists them; if they persist for a minute: systemctl restart fed-node",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::Grade;
    use super::super::super::facts::testing::facts;
    use super::*;

    #[test]
    fn a_healthy_bridge_is_all_well() {
        let facts = facts();
        for check in CHECKS {
            let found = (check.judge)(&facts);
            assert_eq!(found.grade, Grade::Ok, "{}: {found:?}", check.name);
        }
    }

    #[test]
    fn the_asterisk_of_a_node_elsewhere_is_judged_by_what_that_node_says() {
        let mut facts = facts();
        (facts.elsewhere, facts.asterisk) = (Some("n2 at 192.0.2.1:7400".to_owned()), None);
        assert_eq!(bridge(&facts).grade, Grade::Ok);
        let status = facts.node.as_mut().unwrap().status.asterisk.as_mut().unwrap();
        status.connected = false;
        assert_eq!(bridge(&facts).grade, Grade::Fail);
    }

    #[test]
    fn drift_and_faults_of_the_bridge_are_told() {
        let mut facts = facts();
        let node = facts.node.as_mut().unwrap();
        node.drift = Ok(3);
        let faults = "a [b] c [FED-0121]; d [FED-0120]; e [FED-0121]";
        node.status.asterisk.as_mut().unwrap().trouble = faults.to_owned();
        assert_eq!(drift(&facts).grade, Grade::Fail);
        let found = bridge(&facts);
        assert_eq!(
            (found.grade, found.mend.as_str()),
            (Grade::Warn, "fed-node explain FED-0120; fed-node explain FED-0121")
        );
        let status = facts.node.as_mut().unwrap().status.asterisk.as_mut().unwrap();
        (status.connected, status.trouble) = (false, "not connected to http://127.0.0.1:8088 yet".to_owned());
        let found = bridge(&facts);
        assert_eq!(
            (found.grade, found.mend.as_str()),
            (Grade::Fail, "systemctl status asterisk")
        );
        let status = facts.node.as_mut().unwrap().status.asterisk.as_mut().unwrap();
        status.version = "none".to_owned();
        assert_eq!(drift(&facts).grade, Grade::Skipped, "a node without an Asterisk");
    }
}
