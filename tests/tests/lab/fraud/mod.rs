//! What a call from a provider can and cannot reach.

pub(crate) mod bans;
pub(crate) mod capabilities;
pub(crate) mod caps;

use anyhow::{Context, Result, ensure};
use fed_tests::phone::Behaviour;

use crate::runner::{Case, gate};
use crate::support::carrier::{Scripted, contains, did, refused, route, talk};
use crate::support::{DEADLINE, Roles, append_config};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).both(a_provider_reaches_only_dids_and_configured_forwards),
        gate(&OFFICE).both(a_transfer_dials_only_the_named_number_within_the_class),
    ]
}

fn a_provider_reaches_only_dids_and_configured_forwards(t: &Roles<'_>) -> Result<()> {
    let (caller, paid) = (
        Scripted::new(t, &[t.near], "")?,
        Scripted::new(t, &[t.far], "--caller-id 15550111")?,
    );
    let prefix = route(t, &format!("--trunk {}", paid.trunk))?;
    let (allowed, barred) = (format!("{prefix}30123"), format!("{prefix}900123"));
    let ann = t.user("ann", t.far, "--service-class national")?;
    let (own, call) = (did(t, &format!("--to {}", ann.id))?, |number: &str| {
        caller.phone.call(t.near.sip(), number)
    });

    for number in [
        &allowed,
        &ann.number,
        &ann.id,
        &format!("*97{}", ann.number),
        &format!("*72{allowed}"),
    ] {
        refused(call(number)?, 404).context(number.clone())?;
    }
    let forged = format!("<sip:1%0Aagi_arg_1%3A{allowed}@{}>", t.near.ip);
    let mut established = caller.phone.call_with(t.near.sip(), &own, &[("Diversion", &forged)])?;
    established.wait_answer(DEADLINE).context("a line break in a header")?;
    let incoming = ann.incoming()?;
    let status = established.transfer(&format!("sip:{allowed}@{}", t.near.ip))?;
    ensure!(status == 603, "the provider's REFER got {status}");
    established.hang_up()?;
    incoming.wait_hang_up(DEADLINE)?;
    refused(ann.call(&barred)?, 403)?;
    // An endpoint of the administrator's, whose context includes fed-users.
    let stranger = t
        .lab
        .phone_of(&t.near.name.replace('h', "static"), fed_tests::phone::Transport::Udp)?;
    refused(stranger.call(t.near.sip(), &allowed)?, 403)?;
    for target in [
        barred,
        format!("{prefix}{own}"),
        format!("PJSIP/1%40fed-line-{}", paid.trunk),
    ] {
        ann.phone
            .behave(Behaviour::Redirect(target.clone().leak(), t.far.sip()));
        call(&own)?.wait_refusal(DEADLINE).context(target)?;
    }
    ensure!(paid.phone.invites() == 0, "a call went out");

    let goes_out = |did: &str| contains(&talk(call(did)?, &caller.phone, &paid.phone)?, "15550111");
    ann.phone
        .behave(Behaviour::Redirect(allowed.clone().leak(), t.far.sip()));
    goes_out(&own).context("a forward on the phone")?;
    ann.phone.behave(Behaviour::Refuse(486));
    ann.connect(&format!("*72{allowed}"))?
        .rtp()
        .wait_prompt("activated", DEADLINE)?;
    goes_out(&own).context("the user's forward")?;
    goes_out(&did(t, &format!("--to forward:{allowed}"))?).context("the route's forward")
}

fn a_transfer_dials_only_the_named_number_within_the_class(t: &Roles<'_>) -> Result<()> {
    let (caller, paid) = (Scripted::new(t, &[t.near], "")?, Scripted::new(t, &[t.far], "")?);
    let prefix = route(t, &format!("--trunk {}", paid.trunk))?;
    // 55 stands for a menu in which the caller enters an external number.
    let menu = format!("[customer](+)\nexten => 55,1,Goto(fed-users,{prefix}30123,1)\n");
    append_config(t.lab, t.near, "extensions.conf", &menu)?;
    t.near.asterisk.cli("dialplan reload")?;
    let ann = t.user("ann", t.near, "--service-class national")?;
    let mut call = caller.phone.call(t.near.sip(), &did(t, &format!("--to {}", ann.id))?)?;
    call.wait_answer(DEADLINE)?;
    for target in [format!("{prefix}900123"), "55".to_owned(), format!("{prefix}30123")] {
        let incoming = ann
            .incoming()
            .with_context(|| format!("before the transfer to {target}"))?;
        incoming.rtp().wait_voice(&caller.phone, DEADLINE)?;
        ensure!(
            paid.phone.invites() == 0,
            "a call went out before the transfer to {target}"
        );
        incoming.transfer(&format!("sip:{target}@{}", t.near.ip))?;
    }
    call.rtp().wait_voice(&paid.phone, DEADLINE)?;
    call.hang_up()
}
