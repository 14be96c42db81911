//! The options of a trunk.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Call, Incoming};
use serde_json::json;

use crate::runner::{Case, full};
use crate::support::carrier::{Scripted, applied, contains, did, has_global, reaches, refused, route, talk};
use crate::support::office::{OUTSIDE, hears, wait_extension};
use crate::support::sql::{expect, wait_for_ami};
use crate::support::{DEADLINE, Roles, append_config, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).both(each_trunk_has_its_own_formats_options_and_hooks),
        full(&OFFICE).both(trunks_that_share_an_address_each_have_their_own_hook_header_and_limit),
        full(&OFFICE)
            .once(a_large_route_leaves_other_numbers_to_the_own_dialplan)
            .consuming(),
        full(&OFFICE).once(a_call_from_a_shared_address_runs_a_hook_and_is_relayed_without_fed_node),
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

fn trunks_that_share_an_address_each_have_their_own_hook_header_and_limit(t: &Roles<'_>) -> Result<()> {
    let (hook, ann) = (t.name("hook"), t.user("ann", t.near, "")?);
    let dialplan = ["a", "b"].map(|name| {
        let step = format!("Set(CALLERID(name)=${{CALLERID(name)}}{name} ${{ARG1}})");
        format!("[{hook}-{name}]\nexten => s,1,{step}\n same => n,Return()\n")
    });
    append_config(t.lab, t.far, "extensions.conf", &dialplan.concat())?;
    t.far.asterisk.cli("dialplan reload")?;
    let blocks = [(); 2].map(|()| format!("1666{}", t.number()));
    let flags = |index: usize, name| format!("--caller-id +{}000 --inbound-hook {hook}-{name}", blocks[index]);
    let (provider, second) = (Scripted::new(t, &[t.far], &flags(0, "a"))?, t.name("t"));
    t.run(&format!(
        "trunk add {second} --provider {} --node {} --max-channels 1 --did-header P-Called-Party-ID {}",
        provider.trunk,
        t.far.name,
        flags(1, "b")
    ))?;
    has_global(t.far, "FED_LINES", &format!(r#"Identify\",\"{second}\""#))?;
    for block in &blocks {
        t.run(&format!("inbound-route add {block} --did {block}XXX --to {}", ann.id))?;
    }
    applied(t)?;

    let [first_did, second_did] = blocks.map(|block| block + "123");
    let called = format!("<sip:%2B{second_did}@example.org>");
    let named = [("P-Called-Party-ID", called.as_str())];
    let reaches = |did: &str, headers, shown: String| {
        let from = talk(
            call_from(t, &provider, "4940999", did, headers)?,
            &provider.phone,
            &ann.phone,
        )?;
        contains(&from, &format!("\"{shown}\""))
    };
    reaches(&second_did, &[], format!("b {second}"))?;
    reaches("100", &named, format!("b {second}"))?;
    let mut standing = call_from(t, &provider, "4940999", &second_did, &[])?;
    standing.wait_answer(DEADLINE)?;
    let _answered = ann.incoming()?;
    refused(call_from(t, &provider, "4940999", &second_did, &[])?, 486)?;
    reaches(&first_did, &[], format!("a {}", provider.trunk))?;
    standing.hang_up()
}

fn a_large_route_leaves_other_numbers_to_the_own_dialplan(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let context = "[large]\ninclude => fed-users\ninclude => large-own\n[large-own]\n\
                   exten => _0X.,1,Answer()\n same => n,Playback(hello-world)\n same => n,Wait(60)\n";
    for host in [t.near, t.far] {
        append_config(lab, host, "extensions.conf", context)?;
        host.asterisk.cli("dialplan reload")?;
    }
    t.run("profile add large --set context=large")?;
    let provider = Scripted::new(t, &[t.far], "")?;
    let patterns = String::from_iter((0..400).map(|area| format!(" --pattern 0{}XXXX", 3000 + 2 * area)));
    t.run(&format!(
        "outbound-route add areas --trunk {} {patterns}",
        provider.trunk
    ))?;
    for host in [t.near, t.far] {
        let ann = t.user("ann", host, "--profile large")?;
        wait_extension(t, &ann.number)?;
        host.wait_short_path(DEADLINE)?;
        talk(ann.call("037981234")?, &ann.phone, &provider.phone)?;
        for own in ["037971234", "0379812345", "0900123"] {
            hears(&ann, own, OUTSIDE)?;
        }
    }
    Ok(())
}

fn a_call_from_a_shared_address_runs_a_hook_and_is_relayed_without_fed_node(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (hook, second, ann) = (t.name("hook"), t.name("t"), t.user("ann", t.near, "")?);
    let dialplan =
        format!("[{hook}]\nexten => s,1,Set(CALLERID(name)=${{CALLERID(name)}}hooked)\n same => n,Return()\n");
    append_config(lab, t.far, "extensions.conf", &dialplan)?;
    t.far.asterisk.cli("dialplan reload")?;
    let flags = format!("--inbound-hook {hook}");
    let provider = Scripted::new(t, &[t.far], &flags)?;
    t.run(&format!(
        "trunk add {second} --provider {} --node {} {flags}",
        provider.trunk, t.far.name
    ))?;
    has_global(t.far, "FED_LINES", &format!(r#"Identify\",\"{second}\""#))?;
    let did = did(t, &format!("--to {}", ann.id))?;
    lab.hosts[1].node_mut()?.kill()?;
    let call = call_from(&Roles::new(lab, 0, 1), &provider, "4940999", &did, &[])?;
    contains(&talk(call, &provider.phone, &ann.phone)?, "\"hooked\"")?;
    restore(lab)
}
