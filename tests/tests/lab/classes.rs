//! Service classes.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::Behaviour;

use crate::runner::{Case, at_edge, gate};
use crate::support::office::{OUTSIDE, explains, hears, prepare, refused, shows, wait_extension};
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(numbers_features_and_calls_are_limited_at_every_server),
        gate(&OFFICE).both(numbers_features_and_calls_are_limited_at_every_server),
        gate(&OFFICE).both(forwards_and_transfers_have_the_class_of_their_user),
        gate(&OFFICE).once(emergency_calls_pass_without_a_quorum_and_without_fed_node),
    ]
}

/// A user who may call colleagues and outside numbers except 0900, and the name of that class.
fn restricted(t: &Roles<'_>, host: &Host, flags: &str) -> Result<(User, String)> {
    prepare(t)?;
    let class = t.name("class");
    eventually(DEADLINE, || {
        t.run(&format!(
            "class add {class} --allow 2XXX --allow 0Z. --deny 0900. {flags}"
        ))
    })?;
    Ok((
        t.user("lobby", host, &format!("--profile lines --service-class {class}"))?,
        class,
    ))
}

fn numbers_features_and_calls_are_limited_at_every_server(t: &Roles<'_>) -> Result<()> {
    let (lobby, class) = restricted(t, t.near, "--max-calls 1 --feature voicemail")?;
    let (second, bob) = (t.device(&lobby, t.far)?, t.user("bob", t.far, "")?);
    for barred in ["0900123", "0-900123", "0049301", "*78"] {
        refused(&lobby, barred, 403)?;
    }
    refused(&lobby, "2999", 404)?;
    explains(t, &lobby, "0900123", "bars 0900123 by the pattern 0900.")?;
    explains(t, &lobby, "030123", "allows")?;
    hears(&lobby, "030123", OUTSIDE)?;

    let mut call = eventually(DEADLINE, || second.connect(&bob.number))?;
    explains(t, &lobby, "030123", "limits simultaneous calls to 1")?;
    refused(&lobby, "030123", 403)?;
    refused(&bob, &lobby.number, 486)?;
    hears(&lobby, "112", OUTSIDE)?;
    call.hang_up()?;

    t.run(&format!("user set {} --service-class not-{class}", lobby.id))?;
    shows(
        t.near,
        &format!("pjsip show endpoint {}", lobby.id),
        "allow_transfer                     : true",
    )?;
    hears(&lobby, "0900123", OUTSIDE)
}

fn forwards_and_transfers_have_the_class_of_their_user(t: &Roles<'_>) -> Result<()> {
    let (lobby, _) = restricted(t, t.far, "")?;
    let ann = t.user("ann", t.near, "--profile lines")?;
    hears(&lobby, "*720900123", "pbx-invalid")?;
    t.run(&format!("user set {} --forward-always 0900123", lobby.id))?;

    let mut call = ann.connect(&lobby.number)?;
    for (target, step) in [
        ("0900123", "the barred forward is ignored"),
        ("030123", "the barred transfer returns"),
    ] {
        let incoming = lobby.incoming().context(step)?;
        incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
        ensure!(call.rtp().prompts().is_empty(), "the call left the federation");
        incoming.transfer(&format!("sip:{target}@{}", t.far.ip))?;
    }
    call.rtp().wait_prompt(OUTSIDE, DEADLINE)?;
    call.hang_up()?;

    // The administrator's own Dial follows a phone's 302 by itself.
    let own_dial = || ann.phone.call_with(t.far.sip(), "8", &[("X-Device", &lobby.id)]);
    lobby.phone.behave(Behaviour::Redirect("0900123", t.far.sip()));
    ann.call(&lobby.number)?
        .wait_refusal(DEADLINE)
        .context("a barred 302")?;
    own_dial()?
        .wait_refusal(DEADLINE)
        .context("a barred 302 to an own Dial")?;
    lobby.phone.behave(Behaviour::Redirect("030123", t.far.sip()));
    hears(&ann, &lobby.number, OUTSIDE)?;
    let mut call = own_dial()?;
    call.wait_answer(DEADLINE)?;
    call.hang_up()
}

fn emergency_calls_pass_without_a_quorum_and_without_fed_node(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let users = [t.near, t.far, t.third]
        .into_iter()
        .map(|host| Ok(restricted(&t, host, "")?.0));
    let users = users.collect::<Result<Vec<_>>>()?;
    wait_extension(&t, &users[2].number)?;
    for host in &mut lab.hosts[..2] {
        host.node_mut()?.kill()?;
    }
    for user in &users {
        hears(user, "112", OUTSIDE)?;
        hears(user, "030123", OUTSIDE)?;
        refused(user, "0900123", 403)?;
        refused(user, "115", 403)?;
    }
    hears(&users[2], "*78", "please-try-call-later")
}
