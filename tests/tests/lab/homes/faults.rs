//! Two sites have no quorum when either fails, and need a backup when both are lost.

use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;

use super::site::{Site, dialable, join, pbx, reaches, run, visit};
use crate::support::carrier::{contains, refused, talk};
use crate::support::{DEADLINE, isolate, restore};

/// What a site does on its own.
fn works(site: &Site) -> Result<()> {
    let (user, carrier) = (&site.second, &site.carrier);
    site.goes_out(user.call("05550123")?, &user.phone, "555x0102")?;
    site.goes_out(user.call("911")?, &user.phone, "555x0902")?;
    talk(site.through_menu(&user.id)?, &carrier.phone, &user.phone).map(drop)
}

pub(super) fn each_of_two_sites_works_alone_and_keeps_its_emergency_calls(lab: &mut Lab) -> Result<()> {
    join(lab)?;
    let [mut one, two] = Site::both(lab)?;
    visit(lab, &mut one.first, 1)?;
    isolate(lab, 0)?;
    [&one, &two].into_iter().try_for_each(works).context("cut off")?;

    let (visitor, local) = (&one.first, &two.second);
    reaches(visitor, "202", local, "101").context("a visitor without its home")?;
    reaches(local, "101", visitor, "202")?;
    talk(visitor.call("620")?, &visitor.phone, &two.first.phone).context("a group of the visited site")?;
    refused(visitor.call("05550123")?, 403)?;
    two.goes_out(visitor.call("911")?, &visitor.phone, "555x0000")?;
    reaches(&two.carrier, "55520000", visitor, "carrier").context("the call back")?;
    let mut call = one.second.connect("101")?;
    call.rtp()
        .wait_prompt("vm-isunavail", DEADLINE)
        .context("its home takes a message")?;
    call.hang_up()?;
    // The phone returns, and the map cannot follow.
    one.first.server = lab.hosts[0].sip();
    one.first.phone.register(one.first.server)?;
    reaches(&one.second, "101", &one.first, "102").context("back at home")?;

    restore(lab)?;
    eventually(DEADLINE, || lab.hosts[1].expect_located("101", &lab.hosts[0]))?;
    run(&lab.hosts[1], "adopt --visitor-context outside")?;
    visit(lab, &mut one.first, 1)?;
    lab.hosts[0].node_mut()?.kill()?;
    two.goes_out(one.first.call("05550123")?, &one.first.phone, "555x0000")
        .context("with a policy")?;

    // Nothing needs fed-node, also after a reload. The other site's numbers do not go to the carrier.
    lab.hosts[1].node_mut()?.kill()?;
    lab.hosts[1]
        .asterisk
        .cli("dialplan set global FED_VISITOR_EMERGENCY none")?;
    (0..2).try_for_each(|host| pbx(host).apply(&lab.hosts[host]))?;
    [&one, &two]
        .into_iter()
        .try_for_each(works)
        .context("without fed-node")?;
    reaches(&one.first, "202", &two.second, "101")?;
    two.goes_out(one.first.call("911")?, &one.first.phone, "555x0000")?;
    two.goes_out(one.first.call("9911")?, &one.first.phone, "555x0000")
        .context("a number of its home")?;
    let before = one.carrier.phone.invites();
    refused(one.second.call("202")?, 480)?;
    ensure!(
        one.carrier.phone.invites() == before,
        "an internal call went to the carrier"
    );
    Ok(())
}

pub(super) fn homes_return_after_a_restore_beside_their_running_asterisks(lab: &mut Lab) -> Result<()> {
    join(lab)?;
    lab.add_user(0, "gina", &[])?;
    let [backup, key] = ["map.fedbackup", "key"].map(|name| lab.folder().join(name));
    fed_tests::write_private(&key, &"0123456789abcdef".repeat(2))?;
    let files = format!("{} --key-file {}", backup.display(), key.display());
    run(&lab.hosts[0], &format!("backup create {files}"))?;
    for host in &mut lab.hosts {
        let node = host.node_mut()?;
        node.kill()?;
        for entry in fs::read_dir(node.data_dir())? {
            let path = entry?.path();
            // Asterisk keeps running, and so keeps its ARI password.
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else if !path.to_string_lossy().contains("password") {
                fs::remove_file(path)?;
            }
        }
    }
    run(&lab.hosts[0], &format!("backup restore {files} --yes"))?;
    lab.hosts[0].restart_node()?;
    // The second home has no node now, so its mirror is removed.
    eventually(2 * DEADLINE, || {
        ensure!(run(&lab.hosts[0], "user show 201").is_err(), "201 is still mirrored");
        Ok(())
    })?;
    run(&lab.hosts[1], &format!("join {}", lab.hosts[0].node()?.invitation()?))?;
    lab.hosts[1].restart_node()?;
    lab.wait_healthy(2 * DEADLINE)?;
    eventually(DEADLINE, || run(&lab.hosts[0], "user show 201"))?;
    eventually(DEADLINE, || lab.expect_no_drift(2))?;
    dialable(lab, "201")?;
    let [one, two] = Site::both(lab)?;
    reaches(&one.first, "201", &two.first, "101")?;
    reaches(&two.first, "101", &one.first, "201")?;
    let route = lab.hosts[0].node()?.try_run(&["route", "199", "--from", "101"])?;
    contains(&String::from_utf8_lossy(&route.stderr), "the dialplan of h1 decides")
}
