//! A call between two homes passes the dialplans of both.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::Behaviour;

use super::site::{Site, dialable, native, reaches, recorded_numbers, records, visit};
use crate::support::carrier::{contains, talk};
use crate::support::parties::{hear_each_other, speak};
use crate::support::{DEADLINE, Roles, User, no_channels};

pub(super) fn the_caller_keeps_its_recording_caller_id_and_keys(lab: &mut Lab) -> Result<()> {
    let [mut one, two] = Site::both(lab)?;
    let (home, callee) = (&lab.hosts[0].asterisk, &two.second);
    for entry in ["101/cidnum 190", "101/recording force"] {
        home.cli(&format!("database put AMPUSER {entry}"))?;
    }
    for host in [0, 2] {
        visit(lab, &mut one.first, host)?;
        home.cli("dialplan set global ENDED none")?;
        let before = recorded_numbers(&lab.hosts[0]).len();
        reaches(&one.first, "202", callee, "190")?;
        records(&lab.hosts[0], before, "202")?;
        eventually(DEADLINE, || {
            contains(&home.cli("dialplan show globals")?, "ENDED=recorded")
        })?;

        let (call, taken) = (one.first.connect("202")?, callee.incoming()?);
        hear_each_other((&one.first.phone, call.rtp()), (&callee.phone, taken.rtp()))?;
        call.rtp().press("##")?;
        call.rtp().wait_prompt("pbx-transfer", DEADLINE)?;
        speak(&call)?;
        call.rtp().press("102#")?;
        let passed = one.second.incoming().context("the caller's transfer key")?;
        hear_each_other((&callee.phone, taken.rtp()), (&one.second.phone, passed.rtp()))?;
        taken.hang_up()?;
        no_channels(&Vec::from_iter(&lab.hosts))?;
    }
    // Either party can end a call, and it has one record.
    visit(lab, &mut one.first, 0)?;
    let before = recorded_numbers(&lab.hosts[0]).len();
    let mut call = one.first.connect("202")?;
    callee.incoming()?.hang_up()?;
    call.wait_hang_up(DEADLINE)?;
    reaches(&one.first, "102", &one.second, "101")?;
    records(&lab.hosts[0], before, "102")?;
    let new = recorded_numbers(&lab.hosts[0]).split_off(before);
    ensure!(
        new.iter().filter(|of| *of == "202").count() == 1,
        "the records are for {new:?}"
    );
    // An alias that the callee's dialplan would take for its own extension is not shown.
    home.cli("database put AMPUSER 101/cidnum 201")?;
    reaches(&one.first, "202", callee, "101")?;
    for key in ["cidnum", "recording"] {
        home.cli(&format!("database del AMPUSER 101/{key}"))?;
    }

    // The carrier gets the public number of the extension that forwards.
    one.second.connect("*7205550123")?.wait_hang_up(DEADLINE)?;
    one.goes_out(callee.call("102")?, &callee.phone, "555x0102")?;
    one.second.connect("*73")?.wait_hang_up(DEADLINE)?;

    let (mut call, taken) = (two.first.connect("202")?, callee.incoming()?);
    // Asterisk sends the answer before it bridges the call, and refuses a transfer until then.
    hear_each_other((&two.first.phone, call.rtp()), (&callee.phone, taken.rtp()))?;
    let status = taken.transfer(&format!("sip:*102@{}", callee.server))?;
    ensure!(status / 100 == 2, "the transfer got {status}");
    call.rtp()
        .wait_prompt("vm-intro", DEADLINE)
        .context("the other site's mailbox")?;
    call.hang_up()
}

/// The first member refuses, so its mailbox would answer. The other one rings on, and answers once that is over.
fn is_skipped(lab: &Lab, caller: &User, number: &str, (member, home): (&User, usize), other: &User) -> Result<()> {
    let (before, asterisk) = (member.phone.invites(), &lab.hosts[home].asterisk);
    let processed = || Ok::<_, anyhow::Error>(asterisk.cli("core show calls")?.lines().last().map(str::to_owned));
    let calls = processed()?;
    other.phone.behave(Behaviour::Ring);
    let (mut call, ringing) = (caller.call(number)?, other.incoming()?);
    eventually(DEADLINE, || {
        ensure!(
            processed()? != calls && asterisk.channels()?.is_empty(),
            "the member's home is still at work"
        );
        Ok(())
    })?;
    ringing.answer()?;
    call.wait_answer(DEADLINE)?;
    hear_each_other((&caller.phone, call.rtp()), (&other.phone, ringing.rtp()))?;
    ensure!(
        home == 1 || member.phone.invites() == before,
        "the member's phone has rung"
    );
    member.phone.forget_incoming();
    call.hang_up()
}

pub(super) fn a_member_at_another_site_keeps_its_settings_and_its_mailbox_stays_out(lab: &mut Lab) -> Result<()> {
    let ([one, two], t) = (Site::both(lab)?, Roles::new(lab, 0, 1));
    let (ann, bob) = (
        native(lab, &t.name("ann"), &t.number(), 2)?,
        native(lab, &t.name("bob"), &t.number(), 2)?,
    );
    let add = |kind: &str, members: &str| {
        let number = t.number();
        t.run(&format!("{kind} add {} --number {number} {members}", t.name(kind)))?;
        dialable(lab, &number).map(|()| number)
    };
    let (group, queue) = (
        add("group", &format!("--member 101 --member {}", bob.id))?,
        add("queue", "--member 101")?,
    );
    let code = |code| one.first.connect(code)?.wait_hang_up(DEADLINE);
    code("*78")?;
    is_skipped(lab, &ann, &group, (&one.first, 0), &bob).context("do-not-disturb")?;
    code("*79")?;
    code("*72102")?;
    talk(ann.call(&queue)?, &ann.phone, &one.second.phone).context("a forward in a queue")?;
    talk(ann.call(&group)?, &ann.phone, &one.second.phone).context("a forward in a group")?;
    bob.phone.forget_incoming();
    // A forward to the group itself would ring the other member once more in each pass.
    one.first.connect(&format!("*72{group}"))?.wait_hang_up(DEADLINE)?;
    let before = bob.phone.invites();
    is_skipped(lab, &ann, &group, (&one.first, 0), &bob).context("a forward to the group")?;
    ensure!(bob.phone.invites() == before + 1, "the other member has rung again");
    code("*73")?;

    // The hand-written dialplan sends a busy extension's caller to its mailbox.
    two.first.phone.behave(Behaviour::Refuse(486));
    let group = add("group", &format!("--member 201 --member {}", bob.id))?;
    let inbox = lab.hosts[1].asterisk.spool().join("voicemail/default/201/INBOX");
    let messages = || std::fs::read_dir(&inbox).map_or(0, Iterator::count);
    let before = messages();
    is_skipped(lab, &ann, &group, (&two.first, 1), &bob).context("busy")?;
    ensure!(messages() == before, "the mailbox has stored a message");
    Ok(())
}
