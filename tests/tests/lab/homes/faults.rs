//! Two sites have no quorum when either fails.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;

use super::site::{Site, join, pbx, reaches, run, visit};
use crate::support::carrier::{refused, talk};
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
