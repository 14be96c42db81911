//! Blocked callers.

use anyhow::{Result, ensure};

use crate::runner::{Case, at_edge, full, gate};
use crate::support::carrier::{Scripted, applied, contains, did, refused, talk};
use crate::support::office::{add, hears};
use crate::support::parties::dialogue;
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().far(the_federation_refuses_listed_and_withheld_outside_callers),
        gate(&OFFICE).serial(the_federation_refuses_listed_and_withheld_outside_callers),
        at_edge().both(a_user_blocks_a_caller_at_every_server),
        full(&OFFICE).both(a_user_blocks_a_caller_at_every_server),
    ]
}

fn the_federation_refuses_listed_and_withheld_outside_callers(t: &Roles<'_>) -> Result<()> {
    let (bob, line, list) = (
        t.user("bob", t.far, "--mailbox 1")?,
        Scripted::new(t, &[t.near], "--rewrite-inbound +49=0")?,
        t.name("list"),
    );
    let did = did(t, &format!("--to {}", bob.number))?;
    t.run(&format!(
        "blocklist add {list} --caller 1900. --caller +4940. --withheld true"
    ))?;
    applied(t)?;
    contains(
        &t.run(&format!("route {did} --from +19005550100 --explain"))?,
        "blocks 1900.",
    )?;
    let call = |number: &str, privacy: &str| {
        let from = format!("<sip:{number}@{}>;tag=1", line.phone.address().ip());
        line.phone
            .call_with(t.near.sip(), &did, &[("From", &from), ("Privacy", privacy)])
    };
    for (number, privacy) in [
        ("+19005550100", "none"),
        ("+4940123", "none"),
        ("anonymous", "none"),
        ("15550100", "id"),
    ] {
        refused(call(number, privacy)?, 403)?;
    }
    ensure!(bob.phone.invites() == 0, "a blocked caller rang");
    talk(call("15550100", "none")?, &line.phone, &bob.phone)?;

    t.run(&format!("blocklist set {list} --to mailbox:{}", bob.id))?;
    let mut diverted = call("19005550100", "none")?;
    diverted.wait_answer(DEADLINE)?;
    dialogue(&diverted, &[("vm-intro", "")])?;
    diverted.hang_up()?;
    t.run(&format!("blocklist remove {list} --yes")).map(drop)
}

fn a_user_blocks_a_caller_at_every_server(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "--mailbox 1")?,
        t.user("cat", t.third, "")?,
    );
    let (_, group) = add(t, "group", &format!("--member {} --member {}", bob.id, cat.id))?;
    hears(&bob, &format!("*30{}", ann.number), "activated")?;
    refused(ann.call(&bob.number)?, 403)?;
    talk(ann.call(&group)?, &ann.phone, &cat.phone)?;
    ensure!(bob.phone.invites() == 0, "a blocked caller rang");
    contains(
        &t.run(&format!("route {} --from {} --explain", bob.number, ann.id))?,
        "blocks",
    )?;
    talk(cat.call(&bob.number)?, &cat.phone, &bob.phone)?;
    hears(&bob, &format!("*31{}", ann.number), "de-activated")?;
    talk(ann.call(&bob.number)?, &ann.phone, &bob.phone).map(drop)
}
