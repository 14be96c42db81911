//! `capacity` and `capacity plan`.

use std::fs;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use serde_json::json;

use super::{DEADLINE, fails, run, user};

pub(crate) fn a_plan_follows_its_arithmetic(lab: &mut Lab) -> Result<()> {
    let file = lab.folder().join("costs.json");
    let mut costs = json!({
        "source": "test", "idle": 10, "peer": 4, "register": 2, "qualify": 1,
        "local_call": 20, "trunk_call": 40, "call_per_peer": 1, "media": 3,
    });
    fs::write(&file, costs.to_string())?;
    let line = |flags: &str| {
        format!(
            "capacity plan --costs {} --users 6000 --calls-per-second {flags}",
            file.display()
        )
    };
    let plan = run(lab, &line("16"))?;
    // At each of four: 10 + 3/4 x 4 + 25 x 2 + 60 x 1 + 1 x 20 + 3 x 40 + 12 x 1 + 840 x 3, within 2,800.
    ensure!(plan["servers"] == 5 && plan["cpu_ms_per_second"] == 2795.0, "{plan}");
    ensure!(run(lab, &line("16 --servers 4"))?["sufficient"] == false);
    for (flags, servers, limit) in [
        ("16.1", 6, "CPU"),
        ("0 --survive 0", 2, "phones"),
        ("0 --survive 2", 5, "majority"),
    ] {
        let plan = run(lab, &line(flags))?;
        ensure!(
            plan["servers"] == servers && plan["notes"][0].to_string().contains(limit),
            "{plan}"
        );
    }
    fails(lab, &line("NaN"), 2, "expected a number")?;
    fails(lab, &line("1 --refresh 0"), 2, "at least 1")?;
    fails(lab, &line("1 --servers 1"), 2, "greater than --survive")?;
    fails(lab, &line("100000"), 1, "even with 1000 servers")?;
    costs["media"] = json!(-1);
    fs::write(&file, costs.to_string())?;
    fails(lab, &line("1"), 2, "the cost of media").map(drop)
}

pub(crate) fn the_load_of_each_server_is_shown(lab: &mut Lab) -> Result<()> {
    let (caller, _callee) = (user(lab, "lea", 0)?, user(lab, "leo", 1)?);
    let mut call = caller.call(lab.hosts[0].sip(), "leo")?;
    call.wait_answer(DEADLINE)?;
    eventually(DEADLINE, || {
        let report = run(lab, "capacity --seconds 1 --max-phones 10")?;
        for (host, phones) in [1, 1, 0].into_iter().enumerate() {
            let server = &report["servers"][host];
            ensure!(
                server["channels"] == 2 * phones && server["spare_phones"] == 10 - phones,
                "{report}"
            );
            ensure!(
                server["cpu_percent"].as_f64() > Some(0.0) && server["spare_calls_per_second"].is_number(),
                "{report}"
            );
        }
        Ok(())
    })?;
    call.hang_up()?;
    run(lab, "user remove leo --yes").map(drop)
}
