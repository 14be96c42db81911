//! Phones during `node drain` and `user move`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Baresip, Lab};

use super::{DEADLINE, dns, fails, id_of, run, user};

pub(crate) fn mistakes_are_refused_and_change_nothing(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "max", &[])?;
    run(lab, "node drain h2 --no-wait")?;
    run(lab, &format!("node drain {} --no-wait", id_of(lab, "h3")?))?;
    for (line, code, text) in [
        ("node drain h1", 3, "last server in service"),
        ("node drain h1 --dry-run", 3, "last server in service"),
        ("node drain h1 --force --dry-run", 0, "nothing was changed"),
        ("node drain h9", 4, "node h9 does not exist"),
        ("node drain h1 --deadline soon", 2, "expected a duration"),
        ("user move max --to h2", 3, "it is drained"),
        ("user move max nobody --to h1", 4, "user nobody does not exist"),
        ("user move max --to h1 --dry-run", 0, "nothing was changed"),
        ("user move --from h1 --to 1", 2, "the same node"),
        ("assignment add max --node h9", 2, "node h9 does not exist"),
        ("assignment show max", 4, "does not exist"),
        ("domain add sip..test", 2, "lower-case DNS name"),
        ("domain add a.test --set h1=pbx", 2, "IP addresses"),
        ("domain add a.test --transport sctp", 2, "one of udp"),
    ] {
        fails(lab, line, code, text)?;
    }
    dns::expect(lab, "sip.test A", &["ANSWER: 1,", "A 10.77.0.11"])?;
    run(lab, "node undrain h2")?;
    run(lab, "node undrain h3").map(drop)
}

pub(crate) fn phones_that_do_not_follow_are_listed(lab: &mut Lab) -> Result<()> {
    let (caller, fixed) = (user(lab, "fay", 0)?, user(lab, "fixed", 2)?);
    for line in [
        "user move --from h3 --to h1 --deadline 0",
        "node drain h3 --deadline 1s",
    ] {
        let listed = fails(lab, line, 1, "the deadline has passed")?;
        ensure!(listed.contains(&fixed.contact()) && !listed.contains("fay"), "{listed}");
    }
    ensure!(run(lab, "assignment show fixed")?["node"] == "h1");

    // The drain outlasts a restart, and the phone stays callable.
    lab.hosts[2].node_mut()?.process()?.stop(DEADLINE)?;
    fails(lab, "node drain h3 --deadline 0", 1, "the deadline has passed")?;
    lab.hosts[2].restart_node()?;
    eventually(DEADLINE, || lab.hosts[0].expect_located("fixed", &lab.hosts[2]))?;
    ensure!(run(lab, "node show h3")?["state"] == "draining");
    let mut call = caller.call(lab.hosts[0].sip(), "fixed")?;
    call.wait_answer(DEADLINE)?;
    call.hang_up()?;
    fixed.unregister(lab.hosts[2].sip())?;
    run(lab, "node drain h3 --deadline 30s")?;
    run(lab, "node undrain h3").map(drop)
}

pub(crate) fn a_phone_that_has_left_a_drained_server_is_told_to_subscribe_again(lab: &mut Lab) -> Result<()> {
    for (from, name) in [(1, "h2"), (2, "h3")] {
        let (moving, staying) = (
            user(lab, &lab.name("moving"), from)?,
            user(lab, &lab.name("staying"), from)?,
        );
        let [lamp, other] =
            [&moving, &staying].map(|phone| phone.subscribe(lab.hosts[from].sip(), "dialog", staying.id()));
        let (lamp, other) = (lamp?, other?);
        run(lab, &format!("node drain {name} --no-wait"))?;
        lab.register(&moving, 0)?;
        lamp.wait_deactivated(DEADLINE)?;
        ensure!(
            other.wait_deactivated(Duration::from_secs(1)).is_err(),
            "a phone that stays has lost its lamp"
        );
        run(lab, &format!("node undrain {name}"))?;
    }
    Ok(())
}

pub(crate) fn records_that_name_a_removed_node_are_reported_and_moved(lab: &mut Lab) -> Result<()> {
    let mut node = lab.hosts[0].prepare_node("old", 10)?;
    node.run(&["join", &lab.hosts[0].node()?.invitation()?])?;
    node.start_with(&["--asterisk-enabled=false"])?;
    eventually(DEADLINE, || run(lab, "domain add old.test --exclude old"))?;
    for user in ["ola", "ole"] {
        lab.add_user(0, user, &[])?;
        run(lab, &format!("assignment add {user} --node old"))?;
    }
    node.kill()?;
    eventually(DEADLINE, || run(lab, "leave old --yes"))?;
    let doctor = || anyhow::Ok(String::from_utf8(lab.hosts[0].node()?.try_run(&["doctor"])?.stdout)?);
    let report = doctor()?;
    ensure!(
        report.contains("domain old.test names node old") && report.contains("ola and 1 more name node old"),
        "{report}"
    );
    run(lab, "user move --from old --to h1")?;
    ensure!(run(lab, "assignment show ole")?["node"] == "h1");
    fails(lab, "user move --from old --to h1", 4, "does not exist")?;
    run(lab, "domain remove old.test --yes")?;
    ensure!(!doctor()?.contains("node old"));
    Ok(())
}

pub(crate) fn baresip_follows_a_drain_a_move_and_the_death_of_its_server(lab: &mut Lab) -> Result<()> {
    let caller = user(lab, "carl", 0)?;
    run(lab, "profile add quick --set aor.minimum_expiration=5")?;
    lab.add_user(0, "bea", &["--profile", "quick"])?;
    run(lab, "user move bea --to h2")?;
    dns::expect(lab, "bea.user.sip.test A", &["A 10.77.0.12"])?;
    let bea = Baresip::by_name(lab, "bea", "bea.user.sip.test", 8)?;
    // A REGISTER that is sent to a dead server takes over a minute to fail.
    let arrives = |lab: &Lab, hosts: &[usize]| {
        eventually(4 * DEADLINE, || {
            let is_there = |host: &usize| lab.hosts[0].expect_located("bea", &lab.hosts[*host]).is_ok();
            hosts
                .iter()
                .copied()
                .find(is_there)
                .with_context(|| format!("bea is at none of the hosts {hosts:?}"))
        })
    };
    let connect = |lab: &Lab| {
        let mut call = caller.call(lab.hosts[0].sip(), "bea")?;
        call.wait_answer(DEADLINE)?;
        bea.hears().map(|_| call)
    };
    arrives(lab, &[1])?;

    let mut call = connect(lab)?;
    run(lab, "node drain h2 --no-wait")?;
    let refuge = arrives(lab, &[0, 2])?;
    bea.hears().context("the call through the drained server")?;
    let report = fails(lab, "node drain h2 --deadline 0", 1, "the deadline has passed")?;
    ensure!(report.contains("channels in use: 2"), "{report}");
    call.hang_up()?;
    run(lab, "node drain h2 --deadline 30s")?;
    connect(lab).context("after the drain")?.hang_up()?;

    let other = 2 - refuge;
    let report = run(lab, &format!("user move bea --to h{} --deadline 30s", other + 1))?;
    ensure!(report["moved"] == 1, "{report}");
    arrives(lab, &[other])?;
    connect(lab).context("after the move")?.hang_up()?;

    run(lab, "node undrain h2")?;
    run(lab, "user move bea --to h2 --deadline 30s")?;
    lab.network.plug("h2", false)?;
    lab.hosts[1].node_mut()?.kill()?;
    lab.hosts[1].asterisk.kill()?;
    arrives(lab, &[0, 2])?;
    bea.dial("carl")?;
    bea.hears().context("after the death of its server").map(drop)
}
