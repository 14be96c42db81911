//! The options of a trunk.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::phone::{Behaviour, Call, Incoming};
use serde_json::json;

use crate::runner::{Case, full};
use crate::support::carrier::{Scripted, applied, contains, did, reaches, refused, route, talk};
use crate::support::sql::{expect, wait_for_ami};
use crate::support::{DEADLINE, Roles, append_config};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).both(each_trunk_has_its_own_formats_options_and_hooks),
        full(&OFFICE).both(a_forwarded_outside_call_presents_its_caller_and_a_diversion),
        full(&OFFICE).both(a_disabled_trunk_keeps_its_calls_and_gets_no_new_ones),
    ]
}

fn has(incoming: &Incoming, header: &str, text: &str) -> Result<()> {
    contains(incoming.invite.header(header).context(header.to_owned())?, text)
}

fn call_from(t: &Roles<'_>, provider: &Scripted, caller: &str, did: &str, more: &[(&str, &str)]) -> Result<Call> {
    let from = format!("<sip:{caller}@{}>;tag=1", provider.phone.address().ip());
    let headers = [&[("From", from.as_str())], more].concat();
    provider.phone.call_with(t.far.sip(), did, &headers)
}

fn each_trunk_has_its_own_formats_options_and_hooks(t: &Roles<'_>) -> Result<()> {
    wait_for_ami(t)?;
    let hook = t.name("hook");
    let dialplan = format!(
        "[{hook}-out]\nexten => s,1,Set(PJSIP_HEADER(add,X-Hook)=${{ARG1}} ${{ARG2}})\n same => n,Return()\n\
         [{hook}-in]\nexten => s,1,Set(CALLERID(name)=via ${{ARG1}})\n same => n,Return()\n"
    );
    append_config(t.lab, t.far, "extensions.conf", &dialplan)?;
    t.far.asterisk.cli("dialplan reload")?;
    let flags = format!(
        "--caller-id +49305550 --rewrite-number +49=0 --rewrite-caller-id +=00 --rewrite-inbound +49=90 \
         --did-header P-Called-Party-ID --inbound-hook {hook}-in --outbound-hook {hook}-out --set sdp_session=custom"
    );
    // Asterisk 16 lacks this option, and must run the trunk without it.
    let first = Scripted::new(t, &[t.near], "--set tenantid=a")?;
    let (spare, ann) = (Scripted::new(t, &[t.far], &flags)?, t.user("ann", t.near, "")?);
    first.phone.behave(Behaviour::Refuse(503));
    let number = route(
        t,
        &format!("--prepend +49 --trunk {} --trunk {}", first.trunk, spare.trunk),
    )? + "30123";
    contains(
        &t.run(&format!("route {number} --from {} --explain", ann.id))?,
        "0049305550, as 030123",
    )?;

    let mut call = ann.connect(&number)?;
    has(&first.phone.incoming(DEADLINE)?, "To", ":+4930123@")?;
    let incoming = spare.phone.incoming(DEADLINE)?;
    has(&incoming, "To", ":030123@")?;
    has(&incoming, "P-Asserted-Identity", ":0049305550@")?;
    has(&incoming, "X-Hook", &format!("{} 030123", spare.trunk))?;
    contains(&incoming.invite.body, "s=custom")?;
    call.rtp().wait_voice(&spare.phone, DEADLINE)?;
    incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
    call.hang_up()?;

    let did = did(t, &format!("--to {}", ann.id))?;
    let called = format!("<sip:%2B{did}@example.org>");
    let call = call_from(t, &spare, "+4940999", "100", &[("P-Called-Party-ID", &called)])?;
    let from = talk(call, &spare.phone, &ann.phone)?;
    contains(&from, &format!("\"via {}\" <sip:9040999@", spare.trunk))?;

    let calls = format!(
        "SELECT direction, dialled, trunk FROM cdr_calls WHERE '{}' IN (caller_device, callee_device) ORDER BY 1",
        ann.id
    );
    let rows = [
        ["inbound", &format!("+{did}"), &spare.trunk],
        ["outbound", &number, &spare.trunk],
    ]
    .map(|row| json!(row));
    expect(t, &calls, json!(rows))?;
    let refused = format!(
        "SELECT node, direction, billsec FROM cdr WHERE trunk = '{}'",
        first.trunk
    );
    expect(t, &refused, json!([[t.near.name, "outbound", 0]]))
}

fn a_forwarded_outside_call_presents_its_caller_and_a_diversion(t: &Roles<'_>) -> Result<()> {
    let provider = Scripted::new(t, &[t.far], "--diversion")?;
    let mobile = route(t, &format!("--trunk {}", provider.trunk))? + "171123";
    let stored = t.user("ann", t.near, &format!("--forward-always {mobile}"))?;
    let (on_phone, colleague) = (t.user("bob", t.near, "")?, t.user("cat", t.third, "")?);
    on_phone.phone.behave(Behaviour::Redirect(mobile.leak(), t.near.sip()));
    for user in [&stored, &on_phone] {
        let did = did(t, &format!("--to {} --caller-id", user.id))?;
        let mut call = call_from(t, &provider, "+4940999123", &did, &[])?;
        let incoming = provider.phone.incoming(DEADLINE)?;
        has(&incoming, "P-Asserted-Identity", ":+4940999123@")?;
        has(&incoming, "Diversion", &format!("<sip:+{did}@"))?;
        call.wait_answer(DEADLINE)?;
        call.rtp().wait_voice(&provider.phone, DEADLINE)?;
        call.hang_up()?;

        let mut call = call_from(t, &provider, "+4940999123", &did, &[("Privacy", "id")])?;
        let incoming = provider.phone.incoming(DEADLINE)?;
        has(&incoming, "From", "anonymous")?;
        has(&incoming, "Privacy", "id")?;
        call.wait_answer(DEADLINE)?;
        call.hang_up()?;

        // An internal number stays inside.
        let mut call = colleague.connect(&user.number)?;
        let incoming = provider.phone.incoming(DEADLINE)?;
        has(&incoming, "P-Asserted-Identity", &did)?;
        ensure!(incoming.invite.header("Diversion").is_none(), "{:?}", incoming.invite);
        call.hang_up()?;
    }
    Ok(())
}

fn a_disabled_trunk_keeps_its_calls_and_gets_no_new_ones(t: &Roles<'_>) -> Result<()> {
    let (first, spare) = (Scripted::new(t, &[t.far], "")?, Scripted::new(t, &[t.near], "")?);
    let number = route(t, &format!("--trunk {} --trunk {}", first.trunk, spare.trunk))? + "30123";
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.near, "")?);
    let (mut earlier, talking) = (ann.connect(&number)?, first.phone.incoming(DEADLINE)?);
    t.run(&format!("trunk set {} --disabled", first.trunk))?;
    applied(t)?;
    reaches(t, &first.trunk, "disabled")?;
    talk(bob.call(&number)?, &bob.phone, &spare.phone)?;
    ensure!(first.phone.invites() == 1, "the disabled trunk got a call");
    let heard = earlier.rtp().heard_from(first.phone.voice());
    eventually(DEADLINE, || {
        (earlier.rtp().heard_from(first.phone.voice()) > heard + 10)
            .then_some(())
            .context("no audio")
    })?;
    talking.hang_up()?;
    earlier.wait_hang_up(DEADLINE)?;

    t.run(&format!("trunk set {} --disabled", spare.trunk))?;
    applied(t)?;
    refused(bob.call(&number)?, 503)?;
    t.run(&format!("trunk set {} --disabled false", first.trunk))?;
    reaches(t, &first.trunk, "unmonitored")?;
    t.run(&format!("provider set {} --qualify 10", first.trunk))?;
    reaches(t, &first.trunk, "up")?;
    talk(bob.call(&number)?, &bob.phone, &first.phone).map(drop)
}
