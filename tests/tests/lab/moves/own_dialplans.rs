//! A customer's own dialplan, which knows nothing of the federation: `7alice` is `Dial(PJSIP/alice)`, 600 a queue with `member => PJSIP/alice`.

use anyhow::{Context, Result};
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Phone};
use fed_tests::{both_hear, eventually};

use super::{SOON, carols, mixed_alices};

/// The first call after a move may find the previous contact: the new registrar sends its 200 before any other server can know. As a phone that
/// its user has left does, the previous one rings unanswered, and the call has to be rerouted.
pub(crate) fn unmodified(lab: &mut Lab) -> Result<()> {
    let phones = mixed_alices(lab)?;
    let callers = carols(lab)?;
    for at in [0, 1, 2] {
        phones[..at].iter().for_each(|left| left.behave(Behaviour::Ring));
        lab.register(&phones[at], at)?;
        for (from, caller) in callers.iter().enumerate() {
            for dialled in ["7alice", "600"] {
                let what = || format!("{dialled} at {}, alice at {}", lab.hosts[from].name, lab.hosts[at].name);
                let mut call = caller.call(lab.hosts[from].sip(), dialled).with_context(what)?;
                let incoming = phones[at].incoming(SOON).with_context(what)?;
                call.wait_answer(SOON).with_context(what)?;
                both_hear(&call, caller, &incoming, &phones[at]).with_context(what)?;
                call.hang_up().with_context(what)?;
                incoming.wait_hang_up(SOON).with_context(what)?;
            }
        }
    }
    Ok(())
}

/// The call leaves with her 200 OK elsewhere, from the server whose Asterisk still has her old contact: the phone that she has left may ring for a
/// moment, the new one must.
pub(crate) fn at_the_server_she_left(lab: &mut Lab) -> Result<()> {
    const MOVES: usize = 48;
    let phones = mixed_alices(lab)?;
    let callers = carols(lab)?;
    lab.register(&phones[0], 0)?;
    phones.iter().for_each(|phone| phone.behave(Behaviour::Ring));
    let mut left_rang = 0;
    for turn in 1..=MOVES {
        let (from, at) = ((turn - 1) % lab.hosts.len(), turn % lab.hosts.len());
        for host in &lab.hosts {
            eventually(SOON, || host.expect_located("alice", &lab.hosts[from]))?;
        }
        let dialled = if turn % 6 == 0 { "600" } else { "7alice" };
        let before = phones[from].invites();
        phones[at].register(lab.hosts[at].sip())?;
        let mut call = callers[from].call(lab.hosts[from].sip(), dialled)?;
        let what = || {
            let (left, came) = (&lab.hosts[from].name, &lab.hosts[at].name);
            format!("turn {turn}: {dialled} at {left}, alice just at {came}")
        };
        phones[at].incoming(SOON).with_context(what)?.answer()?;
        call.wait_answer(SOON).with_context(what)?;
        call.hang_up().with_context(what)?;
        left_rang += usize::from(phones[from].invites() > before);
        phones.iter().for_each(Phone::forget_incoming);
    }
    phones.iter().for_each(|phone| phone.behave(Behaviour::Answer));
    println!("    {MOVES} calls, all answered at the new place; in {left_rang} the phone she had left rang as well");
    Ok(())
}
