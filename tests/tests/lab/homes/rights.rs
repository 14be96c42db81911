//! What a caller may do at another site, and what every phone must be able to.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::Call;

use super::site::{Site, native, reaches, run, visit};
use crate::support::carrier::{contains, refused};
use crate::support::parties::{hear_each_other, speak};
use crate::support::{DEADLINE, User};

/// The caller presses the transfer code and an outside number. Returns whether the callee's carrier got a call.
fn transfers_outside(mut call: Call, caller: &User, site: &Site) -> Result<bool> {
    let (callee, before) = (&site.second, site.carrier.phone.invites());
    call.wait_answer(DEADLINE)?;
    let taken = callee.incoming()?;
    hear_each_other((&caller.phone, call.rtp()), (&callee.phone, taken.rtp()))?;
    call.rtp().press("##")?;
    speak(&call)?;
    call.rtp().press("05550123#")?;
    // A caller who has transferred is hung up, and sends no more.
    let started = call.rtp().sent();
    let has_transferred = eventually(DEADLINE, || {
        let has_transferred = site.carrier.phone.invites() > before;
        ensure!(has_transferred || call.rtp().sent() > started + 100, "no result yet");
        Ok(has_transferred)
    })?;
    taken.hang_up()?;
    site.carrier.phone.forget_incoming();
    Ok(has_transferred)
}

pub(super) fn no_fraud_by_crossing_to_another_site(lab: &mut Lab) -> Result<()> {
    let mut sites = Site::both(lab)?;
    for (at, site) in sites.iter().enumerate() {
        let (other, number) = (&sites[1 - at], &site.second.id);
        ensure!(
            transfers_outside(site.first.call(number)?, &site.first, site)?,
            "the site's own phone cannot"
        );
        ensure!(
            !transfers_outside(other.through_menu(number)?, &other.carrier, site)?,
            "an outside caller can"
        );
        ensure!(
            !transfers_outside(other.first.call(number)?, &other.first, site)?,
            "the other site's phone can"
        );
    }
    // The hand-written dialplan gives this number's caller option `T` behind a Local channel.
    run(&lab.hosts[1], "adopt --publish 820")?;
    eventually(DEADLINE, || {
        contains(&lab.hosts[0].asterisk.cli("dialplan show ext-local")?, "'820'")
    })?;
    for (caller, may) in [(&sites[1].first, true), (&sites[0].first, false)] {
        ensure!(
            transfers_outside(caller.call("820")?, caller, &sites[1])? == may,
            "{} behind a Local channel",
            caller.id
        );
    }
    run(&lab.hosts[1], "home set h2 --publish=")?;
    // FreePBX's global TRANSFER_CONTEXT has its outside lines.
    let (ann, one) = (native(lab, &lab.name("ann"), &lab.number(), 0)?, &sites[0]);
    let before = one.carrier.phone.invites();
    for dialled in ["05550123", "*78", "510"] {
        refused(ann.call(dialled)?, 404).context(dialled)?;
    }
    let mut call = ann.connect("102")?;
    let taken = one.second.incoming()?;
    taken.rtp().wait_voice(&ann.phone, DEADLINE)?;
    let status = call.transfer(&format!("sip:05550123@{}", ann.server));
    ensure!(
        status.is_err() || status.as_ref().is_ok_and(|status| *status >= 400),
        "{status:?}"
    );
    ensure!(
        one.carrier.phone.invites() == before,
        "a user of the federation has the home's outside line"
    );
    drop((call, taken));

    // Only the home's own Asterisk can dial a stand-in contact.
    visit(lab, &mut sites[0].first, 1)?;
    let (home, visitor) = (&lab.hosts[0], &sites[0].first);
    let before = visitor.phone.invites();
    home.asterisk.cli(&format!(
        "channel originate PJSIP/102/sip:0~v~101~0123456789abcdef@{} application Wait 5",
        home.sip()
    ))?;
    reaches(&sites[0].second, "101", visitor, "102")?;
    ensure!(
        visitor.phone.invites() == before + 1,
        "a contact without the proof rang the phone"
    );
    ensure!(
        transfers_outside(visitor.call("102")?, visitor, &sites[0])?,
        "a visitor has lost its own right"
    );
    Ok(())
}

pub(super) fn emergency_calls_leave_where_the_phone_is(lab: &mut Lab) -> Result<()> {
    let [mut one, two] = Site::both(lab)?;
    let forget = |host: usize| {
        lab.hosts[host]
            .asterisk
            .cli("dialplan set global FED_VISITOR_EMERGENCY none")
    };
    let ann = native(lab, &lab.name("ann"), &lab.number(), 0)?;
    one.goes_out(ann.call("911")?, &ann.phone, "555x0000")
        .context("a user of the federation")?;
    reaches(&one.carrier, "55510000", &ann, "carrier").context("its call back")?;
    forget(0)?;

    run(&lab.hosts[1], "adopt --callback 55520001")?;
    visit(lab, &mut one.first, 1)?;
    let visitor = &one.first;
    // Only the visitor's home has a route for this number.
    contains(&run(&lab.hosts[0], "adopt --dry-run")?, "112")?;
    two.goes_out(visitor.call("112")?, &visitor.phone, "555x0000")?;
    // Unanswered, the call back goes where it would have gone.
    visitor.phone.behave(fed_tests::phone::Behaviour::Refuse(486));
    let mut call = two.carrier.connect("55520000")?;
    visitor.incoming()?;
    eventually(DEADLINE, || {
        contains(&lab.hosts[1].asterisk.channels()?.concat(), "WaitExten")
    })?;
    call.rtp().press("9")?;
    two.first.incoming().context("the menu")?;
    call.hang_up()?;
    visitor.phone.behave(fed_tests::phone::Behaviour::Answer);
    forget(1)?;
    run(&lab.hosts[1], "home set h2 --callback=")?;

    // A server without any emergency route leaves the call to the home.
    visit(lab, &mut one.first, 2)?;
    one.goes_out(one.first.call("911")?, &one.first.phone, "555x0901")
}
