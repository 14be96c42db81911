//! What providers differ in: their progress, their keys, and the form of their numbers.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::Behaviour;

use crate::runner::{Case, full, gate};
use crate::support::carrier::{Scripted, contains, did, has_global, password, refused, route, talk};
use crate::support::{DEADLINE, Roles, append_config};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).both(a_withheld_number_goes_out_with_privacy),
        full(&OFFICE).both(a_callee_who_has_rung_is_not_called_through_the_spare_trunk),
        full(&OFFICE).both(a_trunk_without_progress_is_given_up_for_the_spare_one),
        full(&OFFICE).both(a_provider_without_telephone_events_gets_tones),
        full(&OFFICE).both(a_did_may_have_parameters_or_be_the_second_account_at_an_address),
        gate(&OFFICE).once(a_source_may_not_cover_a_node),
    ]
}

fn a_withheld_number_goes_out_with_privacy(t: &Roles<'_>) -> Result<()> {
    let provider = Scripted::new(t, &[t.far], "--caller-id 15550177")?;
    let number = route(t, &format!("--trunk {}", provider.trunk))? + "30123";
    let dialplan = "[customer](+)\nexten => _31.,1,Set(CALLERID(pres)=prohib)\n same => n,Goto(${EXTEN:2},1)\n";
    append_config(t.lab, t.near, "extensions.conf", dialplan)?;
    t.near.asterisk.cli("dialplan reload")?;
    let mut call = t.user("ann", t.near, "")?.connect(&format!("31{number}"))?;
    let incoming = provider.phone.incoming(DEADLINE)?;
    for (header, text) in [
        ("From", "anonymous"),
        ("Privacy", "id"),
        ("P-Asserted-Identity", "15550177"),
    ] {
        contains(incoming.invite.header(header).context(header)?, text)?;
    }
    call.hang_up()
}

/// The first trunk, the spare one, and a number that they carry.
fn two_trunks(t: &Roles<'_>, first: Behaviour) -> Result<(Scripted, Scripted, String)> {
    let (one, spare) = (Scripted::new(t, &[t.far], "")?, Scripted::new(t, &[t.near], "")?);
    one.phone.behave(first);
    let number = route(t, &format!("--trunk {} --trunk {}", one.trunk, spare.trunk))? + "30123";
    Ok((one, spare, number))
}

fn a_callee_who_has_rung_is_not_called_through_the_spare_trunk(t: &Roles<'_>) -> Result<()> {
    let (first, spare, number) = two_trunks(t, Behaviour::Ring)?;
    for (host, status) in [(t.near, 403), (t.far, 408)] {
        let mut call = t.user("ann", host, "")?.call(&number)?;
        call.wait_ringing(DEADLINE)?;
        first.phone.incoming(DEADLINE)?.refuse(status)?;
        refused(call, 480)?;
    }
    ensure!(spare.phone.invites() == 0, "the callee rang again");
    Ok(())
}

fn a_trunk_without_progress_is_given_up_for_the_spare_one(t: &Roles<'_>) -> Result<()> {
    let (first, spare, number) = two_trunks(t, Behaviour::Stall)?;
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let (mut remote, stalled) = (ann.call(&number)?, first.phone.incoming(DEADLINE)?);
    // A call that rings is never given up.
    first.phone.behave(Behaviour::Ring);
    let (mut patient, ringing) = (bob.call(&number)?, first.phone.incoming(DEADLINE)?);
    first.phone.behave(Behaviour::Stall);
    let (mut local, also_stalled) = (bob.call(&number)?, first.phone.incoming(DEADLINE)?);
    for (call, stalled) in [(&mut remote, stalled), (&mut local, also_stalled)] {
        stalled.wait_cancel(DEADLINE)?;
        call.wait_answer(DEADLINE)?;
        call.rtp().wait_voice(&spare.phone, DEADLINE)?;
    }
    ringing.answer()?;
    patient.wait_answer(DEADLINE)?;
    patient.rtp().wait_voice(&first.phone, DEADLINE)?;
    patient.hang_up()
}

fn a_provider_without_telephone_events_gets_tones(t: &Roles<'_>) -> Result<()> {
    let provider = Scripted::new(t, &[t.far], "")?;
    let number = route(t, &format!("--trunk {}", provider.trunk))? + "30123";
    let ann = t.user("ann", t.near, "")?;
    let (mut call, incoming) = (ann.connect(&number)?, provider.phone.incoming(DEADLINE)?);
    incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
    let other_sound = || {
        incoming
            .rtp()
            .heard()
            .saturating_sub(incoming.rtp().heard_from(ann.phone.voice()))
    };
    let before = other_sound();
    call.rtp().press("1234")?;
    eventually(DEADLINE, || {
        (other_sound() >= before + 10).then_some(()).context("no tones")
    })?;
    call.hang_up()
}

fn a_did_may_have_parameters_or_be_the_second_account_at_an_address(t: &Roles<'_>) -> Result<()> {
    let (provider, ann, bob) = (
        Scripted::new(t, &[t.far], "")?,
        t.user("ann", t.near, "")?,
        t.user("bob", t.near, "")?,
    );
    let (name, first) = (&provider.trunk, did(t, &format!("--to {}", ann.id))?);
    let call = provider
        .phone
        .call(t.far.sip(), &format!("+{first};npdi;rn=+15550000"))?;
    talk(call, &provider.phone, &ann.phone)?;

    let accounts = [("a", first, &ann), ("b", did(t, &format!("--to {}", bob.id))?, &bob)];
    for (account, did, _) in &accounts {
        let (flags, far) = (password(t, "secret")?, &t.far.name);
        let trunk = format!("{name}{account}");
        t.run(&format!(
            "trunk add {trunk} --provider {name} --node {far} --username {trunk} {flags} --caller-id {did}"
        ))?;
        has_global(t.far, "FED_LINES", &format!(r#"Identify\",\"{trunk}\""#))?;
    }
    accounts.iter().try_for_each(|(account, _, callee)| {
        let call = provider.phone.call(t.far.sip(), &format!("{name}{account}"))?;
        talk(call, &provider.phone, &callee.phone).map(drop)
    })
}

fn a_source_may_not_cover_a_node(lab: &mut Lab) -> Result<()> {
    let added = Roles::new(lab, 0, 1).run("provider add greedy --host 192.0.2.1 --source 10.77.0.0/24");
    contains(
        &format!("{:#}", added.err().context("it was accepted")?),
        "covers 10.77.0.11",
    )
}
