//! Forwards: to the world outside, and to whoever moves while the first phone rings.

use anyhow::{Context, Result, ensure};
use fed_tests::both_hear;
use fed_tests::lab::{CONTEXT, Lab};
use fed_tests::phone::{Behaviour, Transport};

use super::{AT_ONCE, EndedBy, SOON, side_by_side, talk};

/// To the federation `7mobile` is a number of the world outside, which the lab's own dialplan knows how to dial.
pub(crate) fn outside(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "mobile", &[])?;
    let mobile = lab.registered("mobile", Transport::Udp, 1)?;
    lab.add_user(0, "away", &["--number", "2601", "--forward-always", "7mobile"])?;
    lab.add_user(0, "round", &["--number", "2602", "--forward-always", "662602"])?;
    let node = lab.hosts[0].node()?;
    node.run(&["setting", "set", "outside_context", CONTEXT])?;
    for from in 0..lab.hosts.len() {
        let user = format!("outward{from}");
        lab.add_user(0, &user, &[])?;
        let caller = lab.registered(&user, Transport::Udp, from)?;
        talk(lab, &caller, from, "2601", &mobile, EndedBy::Called)?;
        let mut call = caller.call(lab.hosts[from].sip(), "2601")?;
        let diversion = mobile.incoming(SOON)?.invite.header("Diversion").map(str::to_owned);
        ensure!(
            diversion.as_ref().is_some_and(|header| header.contains("2601")),
            "who forwards there is not told: {diversion:?}"
        );
        call.wait_answer(SOON)?;
        call.hang_up()?;
        // A number that leads back to whoever forwards there comes to an end.
        let refusal = caller.call(lab.hosts[from].sip(), "2602")?.wait_refusal(SOON)?;
        println!("    a circle by the world outside ended with {:?}", refusal.cause());
    }
    node.run(&["setting", "unset", "outside_context"])?;
    let caller = lab.phone_of("outward0", Transport::Udp)?;
    let refusal = caller.call(lab.hosts[0].sip(), "2601")?.wait_refusal(AT_ONCE)?;
    ensure!(refusal.cause() == Some(1), "{refusal:?}");
    Ok(())
}

/// Whoever the call is forwarded to registers elsewhere while the first phone rings: she was at the caller's own server, or nowhere. Or it is the
/// first phone that leaves.
pub(crate) fn forward_to_where_she_is(lab: &mut Lab) -> Result<()> {
    let mut calls = Vec::new();
    for from in 0..lab.hosts.len() {
        for (digit, was, leaves) in [(1, Some(from), false), (2, None, false), (3, Some(from), true)] {
            let number = format!("27{digit}{from}");
            let name = |role: &str| format!("{role}{number}");
            let (first, second) = (name("first"), name("second"));
            lab.add_user(0, &second, &["--number", &number])?;
            lab.add_user(0, &first, &["--ring-timeout", "2", "--forward-no-answer", &number])?;
            lab.add_user(0, &name("caller"), &[])?;
            let rings = lab.registered(&first, Transport::Udp, from)?;
            rings.behave(Behaviour::Ring);
            let left = was.map(|at| lab.registered(&second, Transport::Udp, at)).transpose()?;
            calls.push((
                lab.registered(&name("caller"), Transport::Udp, from)?,
                from,
                rings,
                second,
                left,
                leaves,
            ));
        }
    }
    let lab = &*lab;
    side_by_side(calls.iter().map(|(caller, from, rings, second, left, leaves)| {
        move || {
            let what = || format!("{} at {}", caller.id(), lab.hosts[*from].name);
            let mut call = caller.call(lab.hosts[*from].sip(), rings.id())?;
            rings.incoming(SOON).with_context(what)?;
            let there = (from + 1) % lab.hosts.len();
            let now = match left {
                Some(second) if *leaves => {
                    rings.unregister(lab.hosts[*from].sip())?;
                    second.clone()
                }
                _ => lab.registered(second, Transport::Udp, there)?,
            };
            call.wait_answer(SOON).with_context(what)?;
            both_hear(&call, caller, &now.incoming(SOON)?, &now).with_context(what)?;
            ensure!(rings.invites() == 1, "{}: the first phone rang again", what());
            ensure!(
                *leaves || left.as_ref().is_none_or(|left| left.invites() == 0),
                "{}: the phone that she has left rang",
                what()
            );
            call.hang_up()
        }
    }))
}
