//! The short call path: fed-node replaces the dialplan's switches with one extension for each number.

use anyhow::{Context, Result};
use fed_tests::lab::Lab;

use crate::runner::{Case, full, gate};
use crate::support::carrier::talk;
use crate::support::office::{hears, refused, wait_extension};
use crate::support::{DEADLINE, Roles, User, append_config};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).both(a_number_exists_from_its_addition_to_its_removal),
        full(&OFFICE).serial(calls_work_at_once_after_a_dialplan_reload),
        full(&OFFICE).once(local_calls_work_on_both_paths_while_fed_node_is_down),
        full(&OFFICE).once(the_short_path_returns_after_a_restart_of_asterisk),
    ]
}

/// Calls by number and by name.
fn reaches(caller: &User, callee: &User) -> Result<()> {
    for dialled in [&callee.number, &callee.id] {
        talk(caller.call(dialled)?, &caller.phone, &callee.phone)?;
    }
    Ok(())
}

fn a_number_exists_from_its_addition_to_its_removal(t: &Roles<'_>) -> Result<()> {
    let (ann, shadowed) = (t.user("ann", t.near, "")?, t.number());
    let dialplan = format!(
        "[customer](+)\ninclude => later{shadowed}\n\
         [later{shadowed}]\nexten => {shadowed},1,Playback(hello-world)\n same => n,Wait(60)\n"
    );
    append_config(t.lab, t.near, "extensions.conf", &dialplan)?;
    t.near.asterisk.cli("dialplan reload")?;
    t.near.wait_short_path(DEADLINE)?;
    hears(&ann, &shadowed, "hello-world")?;

    // The user has no phone, so 480 shows that the number exists.
    let bob = t.offline_user("bob", "")?;
    refused(&ann, &bob.number, 480)?;
    t.run(&format!("user set {} --number {shadowed}", bob.id))?;
    refused(&ann, &shadowed, 480)?;
    refused(&ann, &bob.number, 404)?;

    t.run(&format!("user remove {} --yes", bob.id))?;
    refused(&ann, &bob.id, 404)?;
    hears(&ann, &shadowed, "hello-world")
}

fn calls_work_at_once_after_a_dialplan_reload(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    t.near.asterisk.cli("dialplan reload")?;
    reaches(&ann, &bob).context("right after the reload")?;
    t.near.wait_short_path(DEADLINE)?;
    wait_extension(t, &bob.number)?;
    reaches(&ann, &bob)?;
    hears(&ann, "*79", "de-activated")
}

fn local_calls_work_on_both_paths_while_fed_node_is_down(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let pair = |host| anyhow::Ok((t.user("ann", host, "")?, t.user("bob", host, "")?));
    let (pairs, unknown) = ([pair(t.near)?, pair(t.far)?], t.number());
    wait_extension(t, &pairs[1].1.number)?;
    for (host, (ann, bob)) in lab.hosts.iter_mut().zip(&pairs) {
        host.wait_short_path(DEADLINE)?;
        host.node_mut()?.kill()?;
        let check = || reaches(ann, bob).and_then(|()| refused(ann, &unknown, 404));
        check().with_context(|| format!("by the extensions of {}", host.name))?;
        host.asterisk.cli("dialplan reload")?;
        check().with_context(|| format!("by the switches of {}", host.name))?;
    }
    Ok(())
}

fn the_short_path_returns_after_a_restart_of_asterisk(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (mut ann, bob) = (t.offline_user("ann", "")?, t.user("bob", t.near, "")?);
    lab.hosts[1].asterisk.kill()?;
    lab.hosts[1].restart_asterisk()?;
    let t = &Roles::new(lab, 0, 1);
    t.far.wait_short_path(DEADLINE)?;
    wait_extension(t, &bob.number)?;
    t.register(&mut ann, t.far)?;
    reaches(&ann, &bob)
}
