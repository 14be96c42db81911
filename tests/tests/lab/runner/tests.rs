//! Tests of the runner and of the list of cases.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::phone::Transport;
use libtest_mimic::Trial;

use super::schedule::Queue;
use super::worker::Worker;
use super::{Case, Tier, full, gate};
use crate::support::{DEADLINE, append_config};
use crate::topologies::{EMPTY, SINGLE};

/// These are no features of the product, or need the whole machine.
const OUTSIDE_THE_GATE: [&str; 4] = ["bench", "conformance", "distance", "load"];

/// The tests that need no lab.
pub(crate) fn trials() -> Vec<Trial> {
    let trial = |name: &str, test: fn(&[Case])| {
        Trial::test(format!("runner::fast::{name}"), move || {
            test(&crate::cases());
            Ok(())
        })
    };
    vec![
        trial("every_feature_has_a_case_in_the_gate", every_feature_has_a_gate_case),
        trial("emergency_fraud_and_injection_are_in_the_gate", safety_is_in_the_gate),
        trial("each_name_selects_one_case", each_name_selects_one_case),
        trial("each_case_runs_once_in_the_order_of_its_seed", seeds_give_orders),
    ]
}

fn every_feature_has_a_gate_case(cases: &[Case]) {
    let gated = BTreeSet::from_iter(cases.iter().filter(|case| case.tier == Tier::Gate).map(Case::feature));
    let missing = BTreeSet::from_iter(cases.iter().map(Case::feature).filter(|name| !gated.contains(name)));
    assert_eq!(missing, BTreeSet::from(OUTSIDE_THE_GATE));
}

fn safety_is_in_the_gate(cases: &[Case]) {
    for case in cases.iter().filter(|case| case.tier != Tier::Gate) {
        let subjects = ["emergency", "fraud", "injection"];
        assert!(!subjects.iter().any(|word| case.name.contains(word)), "{}", case.name);
    }
}

fn each_name_selects_one_case(cases: &[Case]) {
    for case in cases {
        let selected = cases.iter().filter(|other| other.name.contains(&case.name));
        assert_eq!(selected.count(), 1, "{}", case.name);
        assert!(!case.name.ends_with("::cases"), "{} needs a name", case.name);
    }
}

fn seeds_give_orders(cases: &[Case]) {
    // Three workers take turns, until each has been refused.
    let order = |seed| {
        let (mut queue, mut workers, mut names) = (Queue::new(cases.to_vec(), seed), vec![None; 3], Vec::new());
        while !workers.is_empty() {
            workers.retain_mut(|last| {
                let case = queue.next(*last);
                *last = case.as_ref().map(|case| case.topology.name);
                names.extend(case.map(|case| case.name));
                last.is_some()
            });
        }
        names
    };
    assert_eq!(order(Some(1)), order(Some(1)));
    assert_ne!(order(Some(1)), order(Some(2)));
    for mut names in [order(None), order(Some(1))] {
        let mut all = Vec::from_iter(cases.iter().map(|case| case.name.clone()));
        all.sort();
        names.sort();
        assert_eq!(names, all);
    }
}

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&EMPTY).once(what_a_case_owns_is_gone_for_the_next),
        full(&EMPTY).once(a_case_that_leaves_something_behind_fails_itself),
    ]
}

fn change_everything(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "ann", &[])?;
    lab.hosts[0].node()?.run(&["setting", "set", "hop_limit", "7"])?;
    append_config(lab, &lab.hosts[0], "extensions.conf", "[added]\nexten => 1,1,NoOp()\n")?;
    lab.hosts[0].asterisk.cli("dialplan reload")?;
    lab.hosts[0].node_mut()?.kill()
}

fn finds_nothing(lab: &mut Lab) -> Result<()> {
    let records = lab.hosts[0].node()?.run(&["config", "export"])?;
    ensure!(!records.contains("ann") && !records.contains("hop_limit"), "{records}");
    let dialplan = lab.hosts[0].asterisk.cli("dialplan show added")?;
    ensure!(dialplan.contains("no existence"), "{dialplan}");
    Ok(())
}

fn what_a_case_owns_is_gone_for_the_next(_: &mut Lab) -> Result<()> {
    let mut worker = Worker::default();
    let is_second = |lab: &mut Lab| {
        ensure!(lab.folder().ends_with("case-2"), "the lab was not used again");
        finds_nothing(lab)
    };
    for case in [
        gate(&SINGLE).once(change_everything).owning("hop_limit"),
        gate(&SINGLE).once(is_second),
    ] {
        worker.run(&case).map_err(anyhow::Error::msg)?;
    }
    Ok(())
}

fn a_case_that_leaves_something_behind_fails_itself(_: &mut Lab) -> Result<()> {
    let record = |lab: &mut Lab| lab.hosts[0].node()?.run(&["class", "add", "forgotten"]).map(drop);
    let file = |lab: &mut Lab| Ok(fs::write(lab.hosts[0].asterisk.etc().join("forgotten.conf"), "")?);
    let channel = |lab: &mut Lab| {
        lab.add_user(0, "ann", &[])?;
        let phone = lab.registered("ann", Transport::Udp, 0)?;
        let mut call = phone.call(lab.hosts[0].sip(), "ann")?;
        call.wait_answer(DEADLINE)?;
        std::mem::forget((call, phone));
        Ok(())
    };
    let mut worker = Worker::default();
    for (case, left) in [
        (gate(&SINGLE).once(change_everything), "setting hop_limit"),
        (gate(&SINGLE).once(record), "class forgotten"),
        (gate(&SINGLE).once(file), "forgotten.conf"),
        (gate(&SINGLE).once(channel), "PJSIP/ann"),
    ] {
        let report = worker
            .run(&case)
            .err()
            .with_context(|| format!("{left} was accepted"))?;
        for part in ["left behind", left, "repeat: make test-lab CASE=runner::tests::"] {
            ensure!(report.contains(part), "no {part:?} in {report}");
        }
        let logs = report.lines().find_map(|line| line.strip_prefix("logs: "));
        let logs = std::path::Path::new(logs.context("no logs")?);
        ensure!(logs.join("h1/fed-node.log").exists(), "the logs are gone");
        fs::remove_dir_all(logs)?;
    }
    worker
        .run(&gate(&SINGLE).once(finds_nothing))
        .map_err(anyhow::Error::msg)
}
