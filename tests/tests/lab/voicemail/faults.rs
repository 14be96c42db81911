//! Voicemail while a server dies, is cut off or has a full disk.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, run};

use super::{dialogue, leave, listen, speak, stored};
use crate::runner::{Case, full, gate};
use crate::support::office::wait_extension;
use crate::support::{DEADLINE, Roles, User, isolate, kill_server, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).once(a_full_disk_is_announced),
        full(&OFFICE).once(a_recording_without_fed_node_is_delivered_once_even_if_deleted),
        full(&OFFICE).once(without_a_quorum_messages_are_heard_and_delivered_later),
        full(&OFFICE).once(a_node_does_not_leave_while_it_records_a_message),
        full(&OFFICE).once(messages_survive_the_server_that_recorded_them),
    ]
}

/// A caller at that server, and an offline user with a mailbox.
fn parties(lab: &Lab, near: usize) -> Result<(User, User)> {
    let t = Roles::new(lab, near, 1 - near);
    let owner = t.offline_user("bob", "--mailbox 1")?;
    let caller = t.user("ann", t.near, "")?;
    wait_extension(&t, &caller.number)?;
    Ok((caller, owner))
}

fn spooled(host: &Host, owner: &User) -> Option<PathBuf> {
    let entries = fs::read_dir(host.asterisk.spool().join("recording/fed")).ok()?;
    entries
        .flatten()
        .map(|entry| entry.path())
        .find(|path| path.to_string_lossy().contains(&format!("~{}~", owner.id)))
}

fn wait_collected(host: &Host, owner: &User) -> Result<()> {
    eventually(DEADLINE, || {
        spooled(host, owner)
            .is_none()
            .then_some(())
            .context("a recording stays in the spool")
    })
}

fn a_full_disk_is_announced(lab: &mut Lab) -> Result<()> {
    let (ann, bob) = parties(lab, 1)?;
    let asterisk = format!("--target={}", lab.hosts[1].asterisk.process()?.pid());
    let in_its_root = |command: &str| {
        run(
            "nsenter",
            &[&asterisk, "--mount", "--root", "--wd", "sh", "-c", command],
        )
    };
    in_its_root("/bin/mount -t tmpfs -o size=4k tmpfs /var/spool/asterisk")?;
    let announced = ann
        .connect(&bob.number)
        .and_then(|call| dialogue(&call, &[("beep", ""), ("please-try-call-later", "")]));
    in_its_root("/bin/umount --lazy /var/spool/asterisk")?;
    announced.context("Asterisk's disk is full")?;

    let node = lab.hosts[1].node_mut()?;
    node.kill()?;
    node.start_with(&["--disk-min-free-mb=4294967295"])?;
    node.wait_ready(DEADLINE)?;
    let announced = ann
        .connect(&bob.number)
        .and_then(|call| dialogue(&call, &[("vm-mailboxfull", "")]));
    node.kill()?;
    announced.context("fed-node's disk is full")
}

fn a_recording_without_fed_node_is_delivered_once_even_if_deleted(lab: &mut Lab) -> Result<()> {
    let (ann, bob) = parties(lab, 1)?;
    lab.hosts[1].node_mut()?.kill()?;
    let call = ann.connect(&bob.number)?;
    speak(&call, 75)?;
    call.rtp().press("#")?;
    dialogue(&call, &[("auth-thankyou", "")])?;
    let file = spooled(&lab.hosts[1], &bob).context("nothing was recorded")?;
    let recording = fs::read(&file)?;
    restore(lab)?;
    let t = Roles::new(lab, 1, 0);
    wait_collected(t.near, &bob)?;
    let first = stored(t.far, &bob, &["new"])?.remove(0);

    // As if fed-node had died before it deleted the recording. The next message makes it look at the spool.
    t.run(&format!("voicemail erase {} --all --yes", bob.id))?;
    fs::write(&file, recording)?;
    leave(&ann, &bob)?;
    wait_collected(t.near, &bob)?;
    assert_ne!(stored(t.far, &bob, &["new"])?[0]["id"], first["id"]);
    Ok(())
}

fn without_a_quorum_messages_are_heard_and_delivered_later(lab: &mut Lab) -> Result<()> {
    let (ann, bob) = parties(lab, 0)?;
    leave(&ann, &bob)?;
    stored(&lab.hosts[0], &bob, &["new"])?;
    isolate(lab, 0)?;
    leave(&ann, &bob)?;
    let menu = listen(&bob, &ann)?;
    menu.rtp().press("7")?;
    dialogue(&menu, &[("please-try-call-later", "")])?;
    spooled(&lab.hosts[0], &bob).context("the recording has left the spool")?;
    restore(lab)?;
    wait_collected(&lab.hosts[0], &bob)?;
    stored(&lab.hosts[1], &bob, &["new", "new"]).map(drop)
}

fn a_node_does_not_leave_while_it_records_a_message(lab: &mut Lab) -> Result<()> {
    let (ann, bob) = parties(lab, 1)?;
    let mut call = ann.connect(&bob.number)?;
    speak(&call, 75)?;
    let refusal = lab.hosts[1]
        .node()?
        .run(&["leave", "--yes"])
        .err()
        .context("it has left")?;
    crate::support::carrier::contains(&format!("{refusal:#}"), "1 voicemail message(s) are being recorded")?;
    call.hang_up()?;
    stored(&lab.hosts[0], &bob, &["new"]).map(drop)
}

fn messages_survive_the_server_that_recorded_them(lab: &mut Lab) -> Result<()> {
    for (near, far) in [(0, 1), (1, 0)] {
        let (ann, mut bob) = parties(lab, near)?;
        bob.server = lab.hosts[far].sip();
        leave(&ann, &bob)?;
        stored(&lab.hosts[far], &bob, &["new"])?;
        wait_collected(&lab.hosts[near], &bob)?;
        let _interrupted = ann.connect(&bob.number)?;
        eventually(DEADLINE, || {
            let file = spooled(&lab.hosts[near], &bob).context("no second recording")?;
            (fs::metadata(file)?.len() > 16_000)
                .then_some(())
                .context("less than a second is recorded")
        })?;
        kill_server(lab, near)?;
        stored(&lab.hosts[far], &bob, &["new"]).context("a second copy among the survivors")?;
        listen(&bob, &ann)?;
        restore(lab)?;
        stored(&lab.hosts[far], &bob, &["heard", "new"]).context("the interrupted message")?;
        listen(&bob, &ann).context("the interrupted message")?;
    }
    Ok(())
}
