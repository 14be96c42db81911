//! A recording that was requested or paused stays so in a takeover.

use anyhow::Result;
use fed_tests::eventually;
use fed_tests::lab::Lab;
use serde_json::json;

use super::site::{call, desk_phone, fixed_phone, let_calls_age, resumed};
use crate::support::carrier::contains;
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles, kill_server, restore};
use crate::survival::conversation::{CALLEE, CALLER};

pub(super) fn a_request_and_a_pause_outlast_a_takeover(lab: &mut Lab) -> Result<()> {
    let (t, mut calls) = (Roles::new(lab, 0, 1), Vec::new());
    t.run("feature-codes add default")?;
    for (flags, keys) in [("--on-request", "*32"), ("", "*33"), ("", "*33")] {
        let ann = desk_phone(lab, "ann")?;
        t.run(&format!("recording-policy add {0} --user {0} {flags}", ann.id))?;
        let call = call(&fixed_phone(lab, "far", 2)?, &ann)?;
        let_calls_age();
        call.legs[CALLEE].rtp().press(keys)?;
        calls.push(call);
    }
    eventually(DEADLINE, || {
        let log = std::fs::read_to_string(lab.hosts[0].folder.join("fed-node.log"))?;
        contains(&log.matches("act=Pause").count().to_string(), "2")
    })?;
    let_calls_age();
    kill_server(lab, 0)?;
    calls.iter_mut().try_for_each(resumed)?;
    calls[2].legs[CALLEE].rtp().press("*32")?;
    for call in &mut calls {
        call.hold_and_resume()?;
    }
    // The paused one ends first, so that it would be listed before the others.
    [1, 0, 2]
        .into_iter()
        .try_for_each(|index| calls[index].hang_up(CALLER))?;
    restore(lab)?;
    let mut recorded = [0, 2].map(|index| [&calls[index].users[CALLEE].id]);
    recorded.sort();
    let at_heir = "SELECT policy FROM recordings WHERE node = 'h2' ORDER BY policy";
    expect(&Roles::new(lab, 0, 1), at_heir, json!(recorded))
}
