//! Hot desking: a phone rings, calls and shows lamps as the user who is logged in at it.

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Host, Lab};
use fed_tests::{eventually, write_private};

use crate::lamps::{IDLE, IN_USE};
use crate::runner::{Case, at_edge, full, gate};
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(a_desk_acts_for_its_guest_until_logout_or_the_time_limit),
        gate(&OFFICE).both(a_desk_acts_for_its_guest_until_logout_or_the_time_limit),
        full(&OFFICE).once(a_login_holds_without_fed_node),
    ]
}

/// A user with a mailbox and the PIN 2468, who has no phone of their own.
fn traveller(t: &Roles<'_>) -> Result<User> {
    let (user, pin) = (t.offline_user("guest", "")?, t.lab.folder().join(t.name("pin")));
    write_private(&pin, "2468")?;
    t.run(&format!("voicemail add {} --pin-file {}", user.id, pin.display()))?;
    Ok(user)
}

fn log_in(desk: &User, guest: &User, pin: &str, prompt: &str) -> Result<()> {
    let mut call = desk.connect(&format!("*88{}", guest.number))?;
    call.rtp().wait_prompt("vm-password", DEADLINE)?;
    call.rtp().press(&format!("{pin}#"))?;
    call.rtp().wait_prompt(prompt, DEADLINE)?;
    call.hang_up()
}

/// Checks the audio both ways and the number that the callee sees.
fn talks(caller: &User, dialled: &str, callee: &User, shown: &str) -> Result<()> {
    let (mut call, incoming) = (caller.connect(dialled)?, callee.incoming()?);
    call.rtp().wait_voice(&callee.phone, DEADLINE)?;
    incoming.rtp().wait_voice(&caller.phone, DEADLINE)?;
    let from = incoming.invite.header("From").unwrap_or_default();
    ensure!(from.contains(&format!("sip:{shown}@")), "{from} instead of {shown}");
    call.hang_up()
}

/// Waits until the server's Asterisk gives the desk's calls this user's number.
fn presents(host: &Host, desk: &User, user: &User) -> Result<()> {
    eventually(DEADLINE, || {
        let endpoint = host.asterisk.cli(&format!("pjsip show endpoint {}", desk.id))?;
        ensure!(
            endpoint
                .lines()
                .any(|line| line.starts_with(" callerid ") && line.contains(&user.number)),
            "{} is not {}",
            desk.id,
            user.id
        );
        Ok(())
    })
}

fn a_desk_acts_for_its_guest_until_logout_or_the_time_limit(t: &Roles<'_>) -> Result<()> {
    let (ann, guest) = (t.user("ann", t.near, "")?, traveller(t)?);
    let (desk, other) = (t.user("desk", t.far, "")?, t.user("desk", t.third, "")?);
    let mut message = ann.connect(&guest.number)?;
    crate::voicemail::speak(&message, 75)?;
    message.hang_up()?;
    let lamp = ann.subscribe("dialog", &guest.number)?;
    log_in(&desk, &guest, "1357", "vm-incorrect")?;
    talks(&ann, &desk.number, &desk, &ann.number).context("after a wrong PIN")?;

    for (at, host) in [(&desk, t.far), (&other, t.third)] {
        log_in(at, &guest, "2468", "agent-loginok")?;
        presents(host, at, &guest)?;
        at.phone.wait_request("NOTIFY", "Messages-Waiting: yes", DEADLINE)?;
        talks(at, &ann.number, &ann, &guest.number)?;
        lamp.wait_for(IDLE, DEADLINE)?;
        let mut call = ann.connect(&guest.number)?;
        at.incoming()?.rtp().wait_voice(&ann.phone, DEADLINE)?;
        lamp.wait_for(IN_USE, DEADLINE)?;
        call.hang_up()?;
        let refusal = ann.call(&at.number)?.wait_refusal(DEADLINE)?;
        ensure!(refusal.status == 480, "the owner's number: {}", refusal.status);
    }
    // The second login has ended the first.
    presents(t.far, &desk, &desk)?;
    talks(&desk, &ann.number, &ann, &desk.number)?;
    desk.phone.wait_request("NOTIFY", "Messages-Waiting: no", DEADLINE)?;

    other.connect("*89")?.rtp().wait_prompt("agent-loggedoff", DEADLINE)?;
    talks(&ann, &other.number, &other, &ann.number).context("after the logout")?;
    t.run(&format!("desk-login add {} --user {} --until 3s", desk.id, guest.id))?;
    presents(t.far, &desk, &desk)?;
    talks(&ann, &desk.number, &desk, &ann.number).context("after the time limit")
}

fn a_login_holds_without_fed_node(lab: &mut Lab) -> Result<()> {
    let mut offices = Vec::new();
    for host in &lab.hosts {
        let t = Roles::new(lab, 0, 1);
        let (ann, desk, guest) = (t.user("ann", host, "")?, t.user("desk", host, "")?, traveller(&t)?);
        t.run(&format!("desk-login add {} --user {}", desk.id, guest.id))?;
        offices.push((ann, desk, guest));
    }
    lab.hosts.iter_mut().try_for_each(|host| host.node_mut()?.kill())?;
    for (ann, desk, guest) in &offices {
        talks(ann, &guest.number, desk, &ann.number)?;
        talks(desk, &ann.number, ann, &guest.number)?;
        ann.call(&desk.number)?.wait_refusal(DEADLINE)?;
    }
    Ok(())
}
