//! Conference rooms.

pub(crate) mod moderation;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::Behaviour;
use fed_tests::{eventually, write_private};

use crate::runner::{Case, at_edge, full, gate};
use crate::support::office::{add, shows};
use crate::support::parties::speak;
use crate::support::{DEADLINE, Roles, User, isolate, kill_server, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().near(callers_with_the_pin_meet_from_any_server),
        gate(&OFFICE).both(callers_with_the_pin_meet_from_any_server),
        full(&OFFICE).once(a_conference_survives_its_owner_and_a_partition),
        full(&OFFICE).once(the_call_back_of_a_member_who_has_rejoined_is_cancelled),
    ]
}

fn callers_with_the_pin_meet_from_any_server(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let pin = t.lab.folder().join(t.name("pin"));
    write_private(&pin, "4711")?;
    let (name, number) = add(
        t,
        "room",
        &format!("--node {} --max-members 2 --pin-file {}", t.far.name, pin.display()),
    )?;
    let enter = |user: &User, pin: &str| {
        let call = user.connect(&number)?;
        call.rtp().wait_prompt("conf-getpin", DEADLINE)?;
        call.rtp().press(pin).map(|()| call)
    };
    let mut wrong = enter(&ann, "1234#")?;
    wrong.rtp().wait_prompt("conf-invalidpin", DEADLINE)?;
    wrong.hang_up()?;
    let (mut first, mut second) = (enter(&ann, "4711#")?, enter(&bob, "4711#")?);
    first.rtp().wait_voice(&bob.phone, DEADLINE)?;
    second.rtp().wait_voice(&ann.phone, DEADLINE)?;
    enter(&ann, "4711#")?
        .wait_hang_up(DEADLINE)
        .context("the room is full")?;

    // Knowing the header is not enough to bypass the PIN.
    t.run(&format!("profile add {name} --set context={name}"))?;
    crate::support::append_config(
        t.lab,
        t.near,
        "extensions.conf",
        &format!("[{name}]\ninclude => fed-trunk\n"),
    )?;
    t.near.asterisk.cli("dialplan reload")?;
    let forger = t.user("forger", t.near, &format!("--profile {name}"))?;
    let (token, target) = (format!("0~s~{}", "0".repeat(37)), format!("fed-room/{name}~0/"));
    let ended = forger
        .phone
        .call_with(t.near.sip(), &token, &[("X-Fed-Service", &target)])?
        .wait_refusal(DEADLINE)?;
    ensure!(ended.status == 403, "a forged capability got {}", ended.status);
    first.hang_up()?;
    second.hang_up()
}

/// Waits until the servers' bridges hold these numbers of participants, in ascending order.
fn holds<const N: usize>(hosts: &[Host], room: &str, expected: [usize; N]) -> Result<()> {
    eventually(DEADLINE, || {
        let count = |host: &Host| {
            Ok(host
                .asterisk
                .cli(&format!("confbridge list fed-{room}"))?
                .matches("PJSIP/")
                .count())
        };
        let mut counts = hosts.iter().map(count).collect::<Result<Vec<_>>>()?;
        counts.sort_unstable();
        ensure!(counts == expected, "{counts:?} participants instead of {expected:?}");
        Ok(())
    })
}

fn a_conference_survives_its_owner_and_a_partition(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let (name, number) = add(&t, "room", &format!("--node {}", t.third.name))?;
    let (mut first, mut second) = (ann.connect(&number)?, bob.connect(&number)?);
    let talk = || {
        first.rtp().wait_voice(&bob.phone, DEADLINE)?;
        second.rtp().wait_voice(&ann.phone, DEADLINE)
    };
    talk()?;
    shows(t.third, "confbridge list", &name)?;

    lab.hosts[2].node_mut()?.process()?.stop(DEADLINE)?;
    talk().context("after the owner's fed-node has stopped")?;

    kill_server(lab, 2)?;
    holds(&lab.hosts[..2], &name, [0, 2])?;
    talk().context("after the takeover")?;

    restore(lab)?;
    // The majority calls him back if it hosts the room.
    bob.phone.behave(Behaviour::Ring);
    isolate(lab, 1)?;
    // The majority may return the room to its node before her call has joined it again.
    holds(&lab.hosts, &name, [0, 1, 1])?;
    restore(lab)?;
    talk().context("after the partition")?;
    first.hang_up()?;
    second.hang_up()
}

fn the_call_back_of_a_member_who_has_rejoined_is_cancelled(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let (name, number) = add(&t, "room", &format!("--node {}", t.near.name))?;
    let (mut first, mut second) = (ann.connect(&number)?, bob.connect(&number)?);
    let talk = || {
        first.rtp().wait_voice(&bob.phone, DEADLINE)?;
        second.rtp().wait_voice(&ann.phone, DEADLINE)
    };
    talk()?;
    speak(&second)?;
    bob.phone.behave(Behaviour::Ring);
    isolate(lab, 1)?;
    let call_back = bob.incoming()?;
    holds(&lab.hosts, &name, [0, 1, 1])?;
    restore(lab)?;
    call_back.wait_cancel(DEADLINE)?;
    talk().context("after the partition")?;
    holds(&lab.hosts, &name, [0, 0, 2])?;
    first.hang_up()?;
    second.hang_up()
}
